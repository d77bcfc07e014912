"""Names of hosts, checked without looking them up."""

import pytest

from zkpy.base.hosts import check_host, join_address


@pytest.mark.parametrize(
    "host",
    ["zk1", "zk-0.zk.svc.cluster.local.", "my_container", "10.0.0.1", "::1", "fe80::1%eth0"]
    + ["bücher.example", "a" * 63],
)
def test_a_name_that_may_resolve_passes(host):
    assert check_host(host) == host


@pytest.mark.parametrize(
    ("host", "why"),
    [
        ("zk-0..svc", "a part between its dots is empty"),
        (".svc", "a part between its dots is empty"),
        (".", "a part between its dots is empty"),
        ("{{ host }}", 'no name has "{" in it'),
        ("$HOST", 'no name has "$" in it'),
        ("http://zk1", 'no name has ":" in it'),
        ("a" * 64 + ".example", "63 between two dots"),
        (".".join(["a" * 60] * 5), "253 characters at most"),
        ("256.1.1.1", "is not an IPv4 address"),
        ("ü" * 60, "is not a host name"),
    ],
)
def test_a_name_that_cannot_resolve_is_refused_with_the_reason(host, why):
    with pytest.raises(ValueError, match="is not a") as refused:
        check_host(host)
    assert why in str(refused.value)


def test_an_ipv6_address_before_a_port_has_brackets():
    assert join_address("::1", 2181) == "[::1]:2181"
    assert join_address("127.0.0.1", 2181) == "127.0.0.1:2181"

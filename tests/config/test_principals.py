"""The names of Kerberos principals in ACLs, as ZooKeeper makes them."""

import pytest

from zkpy.config.principals import Names, NoName, parse_rules

HADOOP = r"""
    RULE:[2:$1@$0](hbase@.*EXAMPLE\.COM)s/.*/db/
    RULE:[1:$1.$0](.*\.OTHER)s/\.OTHER//
    RULE:[2:$1-$2](nn-.*)s/n/N/g
    DEFAULT
"""


@pytest.mark.parametrize(
    ("principal", "host", "realm", "name"),
    [
        ("ann@EXAMPLE.COM", True, True, "ann@EXAMPLE.COM"),
        ("ann@EXAMPLE.COM", True, False, "ann"),
        ("kafka/b1.example.com@EXAMPLE.COM", True, True, "kafka/b1.example.com@EXAMPLE.COM"),
        ("kafka/b1.example.com@EXAMPLE.COM", False, True, "kafka@EXAMPLE.COM"),
        ("kafka/b1.example.com@EXAMPLE.COM", False, False, "kafka"),
        ("hbase/m1@EXAMPLE.COM", False, False, "db"),
        ("eve@OTHER", True, False, "eve"),
        ("nn/one@EXAMPLE.COM", False, False, "NN-oNe"),
    ],
)
def test_a_principal_has_the_name_that_zookeeper_gives_it(principal, host, realm, name):
    assert Names("EXAMPLE.COM", host, realm, parse_rules(HADOOP)).find(principal) == name


@pytest.mark.parametrize("principal", ["eve@OTHER", "a/b/c@EXAMPLE.COM", "ann", "@EXAMPLE.COM", ""])
def test_without_a_rule_a_principal_has_no_name(principal):
    """Else a user of another realm would pass for one of this."""
    with pytest.raises(NoName):
        Names("EXAMPLE.COM").find(principal)


def test_a_rule_may_not_make_a_name_with_a_host_or_realm():
    with pytest.raises(NoName, match="makes"):
        Names("R", rules=parse_rules("RULE:[1:$1@$0]")).find("ann@R")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("DEFAULT RULE:1", "must be rules like"),
        ("RULE:[1:$2]", r"\$0 to \$2"),
        ("RULE:[3:$1]", "one part or two"),
        ("RULE:[1:$1]([a)", "valid regular expressions"),
    ],
)
def test_a_wrong_rule_is_explained(text, why):
    with pytest.raises(ValueError, match=why):
        parse_rules(text)

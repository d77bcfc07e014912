"""The port for etcd's clients."""

from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, keys_of, listen, section
from zkpy.base.hosts import ANY_ADDRESS
from zkpy.base.membership import ClientAddress
from zkpy.config.given import Given

LOOPBACK: Final = "127.0.0.1"


@section()
@attrs.frozen
class Etcd:
    address: ClientAddress | None = listen("etcdPort", "etcdAddress", "", LOOPBACK)
    """The port and the address on which the server listens for etcd's clients, with gRPC and JSON.
    Without a port, etcd's API is off. The default address admits only this machine, because any
    client may write until you switch etcd's users on. With `etcdTls`, the default is all addresses.
    See docs/reference/etcd.md."""
    tls: bool = key("etcdTls", config_values.flag, "false")
    """If true, `etcdPort` accepts only TLS, with the certificates that the keys `ssl.*` name."""


def read_etcd(given: Given) -> Etcd:
    etcd = given.read(Etcd)
    if etcd.address is None:
        given.set_idle([each.name for each in keys_of(Etcd)], " without etcdPort")
        return Etcd()
    if etcd.tls and "etcdAddress" not in given.lines:
        return attrs.evolve(etcd, address=attrs.evolve(etcd.address, host=ANY_ADDRESS))
    return etcd

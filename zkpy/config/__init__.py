"""zoo.cfg and command line -> one frozen `Config`.

In: the text of a zoo.cfg (a Java properties file, with the keys of ZooKeeper 3.9), settings
from the command line, `myid`, and the files that `dynamicConfigFile` and, for `zkpy serve`,
`java.security.auth.login.config` name.
Out: a `Config`, valid as a whole, with `Limits` filled and a list of warnings for the log.

Every key of ZooKeeper 3.9 is known.  Either it has an effect, or a warning says why it has none.
`-D zookeeper.snapCount=5000` and a line `snapCount=5000` mean the same, and the command line wins
over the file.

Warnings contain no values, and errors none of secrets.

    text.py            files and standard input -> text
    properties.py      text -> settings
    given.py           settings -> the value of each, with its place
    ignored.py         the keys that have no effect, and why
    config.py          the keys that have one, but for those of the next five and `zkpy.base.limits`
    tls.py             TLS with clients, and between members
    access.py          authentication and ACLs
    members_access.py  authentication between members
    http.py            the admin server, metrics, Consul's port
    etcd.py            the port for etcd's clients
    log.py             the level and the form of the log
    urls.py            lists of URLs
    one_certificate.py the keys `tls.*`, which secure all ports
    tokens.py          the file that ties Consul's tokens to users
    member_lines.py    server, group and weight lines
    ports.py           whether two uses have one port
    reach.py           whether a client of the admin server could connect to the other ports
    build.py           settings -> Config
    files.py           the files of a server, and options -> Config
    images.py          the variables of ZooKeeper's container images -> settings
    volumes.py         the data directory in a container
    member_directory.py  the place of the data in a directory of `zkpy etcd`
    etcd_flags.py      etcd's flags and variables
    etcd_file.py       etcd's YAML file
    etcd_settings.py   those flags -> Config
    etcd_members.py    the flags that name members -> server lines
    principals.py      Kerberos principals -> names in ACLs
    jaas.py            JAAS files: sections, login modules, options
    sasl.py            the users in a JAAS file
    logins.py          the logins of members in it
"""

from zkpy.base.hosts import ANY_ADDRESS
from zkpy.base.membership import ClientAddress, PeerAddress, ServerSpec, parse_server
from zkpy.config.build import parse
from zkpy.config.config import Config
from zkpy.config.files import CLIENT_PORT, load, read_myid, standalone
from zkpy.config.http import ADMIN_PORT, LOOPBACK
from zkpy.config.properties import Setting, option_setting, read_properties

__all__ = [
    "ADMIN_PORT",
    "ANY_ADDRESS",
    "CLIENT_PORT",
    "LOOPBACK",
    "ClientAddress",
    "Config",
    "PeerAddress",
    "ServerSpec",
    "Setting",
    "load",
    "option_setting",
    "parse",
    "parse_server",
    "read_myid",
    "read_properties",
    "standalone",
]

"""What the commands say when a server refuses a request."""

from typing import Final

from kazoo.exceptions import (
    AuthFailedError,
    BadArgumentsError,
    BadVersionError,
    ConnectionLoss,
    EphemeralOnLocalSessionError,
    InvalidACLError,
    KazooException,
    NewConfigNoQuorumError,
    NoAuthError,
    NoChildrenForEphemeralsError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
    NotReadOnlyCallError,
    NoWatcherError,
    QuotaExceededError,
    ReconfigDisabledError,
    ReconfigInProcessError,
    SessionClosedRequireSaslError,
    SessionExpiredError,
    SystemZookeeperError,
    ThrottledOpError,
    UnimplementedError,
)

from zkpy.cli.client.link import NotConnected
from zkpy.cli.formatting import quote_data


class NoParentError(NoNodeError):  # type: ignore[misc]  # kazoo has no types
    """A znode cannot be created, since the one above it is missing."""


class UnreadableError(NoAuthError):  # type: ignore[misc]  # kazoo has no types
    """A listing is complete, except for the children of the znodes at `paths`."""

    def __init__(self, paths: list[str]) -> None:
        super().__init__()
        self.paths = paths


_OF_ZNODE: Final[dict[type[Exception], str]] = {
    NoNodeError: "no such znode",
    NoParentError: "its parent does not exist; create that first",
    NodeExistsError: "the znode exists",
    NotEmptyError: "the znode has children; deleteall deletes them too",
    NoWatcherError: "no such watch",
    BadVersionError: "version mismatch",
    NoAuthError: "the ACL does not permit this; authenticate with addauth or --auth",
    InvalidACLError: "the server refused the ACL",
    BadArgumentsError: "the server refused an argument; its log may say why",
    NoChildrenForEphemeralsError: "an ephemeral znode cannot have children",
    EphemeralOnLocalSessionError: "a local session cannot create an ephemeral znode",
    QuotaExceededError: "the quota is exceeded",
    UnimplementedError: "the server does not support this request "
    "(a time to live needs extendedTypesEnabled=true in its zoo.cfg)",
}
"""The messages for errors that concern the path that a command names."""
_OF_SERVER: Final[dict[type[Exception], str]] = {
    AuthFailedError: "authentication failed, and the server closed the connection",
    NotReadOnlyCallError: "the server is read-only: it has no connection to a quorum",
    NewConfigNoQuorumError: "no quorum of the new voters is connected and synchronised",
    ReconfigDisabledError: "reconfig is disabled: set reconfigEnabled=true in the servers' zoo.cfg",
    ReconfigInProcessError: "another reconfig is in progress; try again later",
    SessionClosedRequireSaslError: "this server requires authentication (--auth SCHEME:AUTH)",
    SessionExpiredError: "the session expired; its ephemeral znodes are gone",
    SystemZookeeperError: "the server refuses writes, probably because its disk is nearly full; "
    "see its log, and try again later",
    ThrottledOpError: "the server refuses writes at the moment; try again later",
    ConnectionLoss: "connection lost; the command may have been carried out",
}


def explain(why: KazooException, path: str | None = None) -> str:
    """The reason in one line; `path` is the znode that the command named."""
    if isinstance(why, NotConnected):
        return str(why)
    if isinstance(why, UnreadableError):
        return "\n".join(f"{quote_data(each)}: {_OF_ZNODE[NoAuthError]}" for each in why.paths)
    if (said := _OF_ZNODE.get(type(why))) is not None:
        return said if path is None else f"{path}: {said}"
    return _OF_SERVER.get(type(why)) or f"{type(why).__name__} {why}".strip()

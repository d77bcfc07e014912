"""Runs a block of code again and again, each time with a fault at another of its requests.

    for run in zookeeper.faults():
        with run:
            take_the_lock(run.client())
            assert run.safe_client().exists("/lock")

The first run has no fault.  The others have one each: before or after the first request of
`run.client()`, before or after the second, and so on, the connection is lost, or the session ends.
So a block of five requests runs 21 times.  `run.meanwhile(rival)` names what another client does
between the loss and the new connection.

What the block raises or asserts comes out with a note that names the fault.  Each run has a chroot
of its own, so that it finds no znodes of others.
"""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Protocol

from zkpy.testing.proxy import Fault, FaultProxy, Link, When

if TYPE_CHECKING:
    from kazoo.client import KazooClient


class ZooKeeper(Protocol):
    """What a run needs of a server or an ensemble."""

    chroot: str

    @property
    def entrance(self) -> tuple[str, int]: ...

    def client(self, hosts: str = "", **options: Any) -> "KazooClient": ...

    def own_chroot(self, name: str) -> contextlib.AbstractContextManager[object]: ...


KINDS: Final = (
    ("the connection was lost", None, When.BEFORE),
    ("the connection was lost", None, When.AFTER),
    ("the session ended", Link.expire, When.BEFORE),
    ("the session ended", Link.expire, When.AFTER),
)


class Run:
    """One run of the block, to be used as `with run:`."""

    def __init__(self, zookeeper: ZooKeeper, what: str, fault: Fault | None) -> None:
        self._rival: Callable[[], object] | None = None
        self._rival_failure: BaseException | None = None
        self._zookeeper = zookeeper
        self._what = what
        self._fault = fault
        self._stack = contextlib.ExitStack()
        self._proxy: FaultProxy | None = None
        self._chroot = ""
        self.requests = 0
        """How many requests were made through `hosts`; known at the end."""

    @property
    def hosts(self) -> str:
        """The address at which the fault happens, for a program that connects by itself."""
        return f"{self._entered().hosts}{self._chroot}"

    def _entered(self) -> FaultProxy:
        if self._proxy is None:
            raise RuntimeError("write `with run:` around the code that uses the run")
        return self._proxy

    def client(self, **options: Any) -> "KazooClient":
        """A client that meets the fault.  `options` are those of KazooClient."""
        return self._zookeeper.client(self.hosts, **options)

    def safe_client(self, **options: Any) -> "KazooClient":
        """A client without faults that sees the same znodes."""
        return self._zookeeper.client(**options)

    def meanwhile(self, rival: Callable[[], object]) -> None:
        """Call `rival` at the fault, in another thread.  It uses a `safe_client`.  The client that
        meets the fault hears nothing, and cannot connect again, until `rival` has returned.

        An error of `rival` is raised at the end of the block.  A later call replaces the rival."""
        self._rival = rival

    @contextlib.contextmanager
    def without_faults(self) -> Iterator[None]:
        """A block whose requests meet no fault and cause no runs, for preparations and checks."""
        proxy = self._entered()
        before, proxy.counts = proxy.counts, False
        try:
            yield
        finally:
            proxy.counts = before

    def _strike(self, do: Callable[[Link], None] | None, link: Link) -> None:
        """The connection is cut after the rival, so a call that fails at once finds it finished."""
        with link.proxy.doors_shut():
            link.proxy.stall()
            try:
                if do is not None:
                    do(link)
                if self._rival is not None:
                    self._rival()
            except BaseException as failure:  # pytest's own failures are no Exception
                self._rival_failure = failure
            finally:
                link.cut()
                link.proxy.flow()

    @property
    def met(self) -> bool:
        """Whether there was a request at which the fault could happen."""
        return self._fault is None or self._fault.seen is not None

    def __str__(self) -> str:
        if self._fault is None:
            return "without a fault"
        seen = self._fault.seen
        request = f"request {self._fault.at}"
        if seen is not None:
            path = seen.path.removeprefix(self._chroot)
            request += f" ({seen.operation} {path})" if path else f" ({seen.operation})"
        return f"{self._what} {self._fault.when.value} {request}"

    def __enter__(self) -> "Run":
        with contextlib.ExitStack() as stack:
            stack.enter_context(self._zookeeper.own_chroot("run"))
            self._chroot = self._zookeeper.chroot
            host, port = self._zookeeper.entrance
            self._proxy = stack.enter_context(FaultProxy(port, host))
            # kazoo asks for a chroot when it starts.  Without this one, which is the test's own,
            # the program under test would make no such request.
            self._proxy.uncounted = ("exists", self._chroot)
            if self._fault is not None:
                self._fault.do = partial(self._strike, self._fault.do)
                self._proxy.arm(self._fault)
            self._stack = stack.pop_all()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        failure: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        assert self._proxy is not None
        self.requests = len(self._proxy.seen)
        note = f"in the run in which {self}" if self._fault else f"{self}"
        if failure is not None:
            failure.add_note(note)
        self._stack.close()
        if self._rival_failure is not None:
            self._rival_failure.add_note(f"raised by the rival, {note}")
            raise self._rival_failure


def runs(zookeeper: ZooKeeper, most: int) -> Iterator[Run]:
    plain = Run(zookeeper, "", None)
    yield plain
    if not plain.requests:
        raise RuntimeError(
            "the block made no request that could fail: write `with run:` around it, and let the "
            "code under test use run.client() or run.hosts"
        )
    for at in range(1, most + 1):
        for what, do, when in KINDS:
            run = Run(zookeeper, what, Fault(at, when, do=do))
            yield run
            if not run.met:
                return
    raise RuntimeError(f"the block makes more than {most} requests: test a part, or raise `most`")

"""Recognises servers of other ensembles, and reports them to the operator.

A member with data recognises them by their cluster id.  A member without data has no cluster id
yet, and recognises them by etcd's `--initial-cluster-token`.
"""

from zkpy.wire.peer import NO_CLUSTER, NO_TOKEN, Notification
from zkpy.zab.member import Member
from zkpy.zab.reports import Report, Reports
from zkpy.zab.standing import FOUNDERS, SETTLED


class OtherEnsembles:
    def __init__(self, local: Member) -> None:
        self._local = local
        self._other_tokens: set[int] = set()
        """Members whose last datagram was ignored for its token."""
        self._other_ids: dict[int, bytes] = {}
        """Server -> cluster id of another ensemble that was reported to the operator."""

    # --- tokens

    def has_other_token(self, datagram: Notification) -> bool:
        """A member without data must not found or join a cluster that it is not meant for.  Once
        it has data, the cluster id or the origin keeps it apart."""
        local = self._local
        own = local.options.token
        if datagram.token == own or NO_TOKEN in (datagram.token, own) or local.origin:
            return False
        return local.standing in FOUNDERS or local.cluster_id == NO_CLUSTER

    def alarm_about_token(self, sid: int) -> None:
        if sid not in self._other_tokens:
            self._other_tokens.add(sid)
            self._local.outbox.raise_alarm(_describe_token(sid))

    def forget_token(self, sid: int) -> None:
        self._other_tokens.discard(sid)

    def explain_tokens(self) -> str | None:
        """Name the members that this one ignores for their token."""
        return "; ".join(_describe_token(sid) for sid in sorted(self._other_tokens)) or None

    # --- cluster ids

    def _has_other_id(self, report: Report) -> bool:
        """Whether that member belongs to another ensemble: neither will ever join the other."""
        own = self._local.cluster_id
        both = self._local.standing in SETTLED and report.standing in SETTLED
        return both and NO_CLUSTER not in (own, report.cluster_id) and own != report.cluster_id

    def alarm_if_other_id(self, sid: int, report: Report) -> None:
        """Report a server once: it sends again and again, and may share its number with a member of
        this ensemble."""
        if self._has_other_id(report) and self._other_ids.get(sid) != report.cluster_id:
            self._other_ids[sid] = report.cluster_id
            self._local.outbox.raise_alarm(
                f"{self._describe_id(sid, report.cluster_id)}, so the two cannot work together. "
                "Check that dataDir is right on both. If one of them has no data to keep, start it "
                "with an empty directory, and it joins the other"
            )

    def forget_id(self, sid: int) -> None:
        self._other_ids.pop(sid, None)

    def explain_ids(self, reports: Reports) -> str | None:
        """Name the members of other ensembles that answer at present."""
        texts = [
            self._describe_id(sid, report.cluster_id)
            for sid, report in sorted(reports.by_sender.items())
            if self._has_other_id(report)
        ]
        return "; ".join(texts) or None

    def _describe_id(self, sid: int, cluster_id: bytes) -> str:
        return (
            f"server {sid} belongs to another ensemble "
            f"(cluster id {cluster_id.hex()}, this server's is {self._local.cluster_id.hex()})"
        )


def _describe_token(sid: int) -> str:
    return (
        f"server {sid} has another --initial-cluster-token, so it belongs to another cluster, and "
        "this server does not join it"
    )

"""Keys of ZooKeeper 3.9 that have no effect here, and what the warning says of each."""

from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

import attrs

from zkpy.base.config_keys import KEYS
from zkpy.config.properties import Setting


@attrs.frozen
class Ignored:
    """A key without an effect."""

    why: str
    harmless: str | None = None
    """The values that ask for what zkpy does anyway: they bring no warning."""


AUDIT: Final = "the audit log has one format"
CLIENT: Final = "it concerns ZooKeeper's Java client"
JAVA: Final = "it concerns only ZooKeeper's Java server"
TIMED: Final = "zkpy derives this time from tickTime"

_REASONS: Final = {
    "a client's certificate is not compared with its host name": """
        ssl.clientHostnameVerification=false
    """,
    "a handshake between members may take 2 s": "ssl.quorum.handshakeDetectionTimeoutMillis",
    "only clients compare a certificate with a host name": """
        ssl.hostnameVerification=true ssl.hostnameVerification=false
    """,
    "names in certificates are compared without a DNS lookup": """
        ssl.allowReverseDnsLookup=false ssl.quorum.allowReverseDnsLookup=false
    """,
    "TLS is done by OpenSSL, and Java classes cannot be loaded": """
        ssl.authProvider=x509 ssl.context.supplier.class ssl.sslProvider
        ssl.quorum.context.supplier.class
    """,
    "`zkpy restore` restores a backup while the server is stopped": "admin.restore.enabled=false",
    "the admin server sends at most two backups at a time": "admin.rateLimiterIntervalInMS",
    "it names the servers for ZooKeeper's Java client": "server.principal server.realm",
    "a user has only the rights that ACLs give it": "letAnySaslUserDoX",
    "ZooKeeper ignores it too; set sessionRequireClientSASLAuth=true to require a login": """
        requireClientAuthScheme
    """,
    CLIENT: "clientCnxnSocket client.secure",
    "the leader checks ACLs": "enableEagerACLCheck=false",
    "the address of a client is that of its connection": """
        IPAuthenticationProvider.usexforwardedfor=false
    """,
    "every write is on disk before it is answered": "forceSync=true",
    "writes that arrive together are saved together": """
        flushDelay=0 maxBatchSize maxWriteQueuePollTime
    """,
    "preAllocSize is the size of a log file": "txnLogSizeLimitInKb=-1",
    "snapshots have a format of their own and are not compressed": "snapshot.compression.method",
    "a snapshot always holds its zxid": "serializeLastProcessedZxid.enabled=true",
    "a missing snapshot is always noticed": """
        snapshot.trust.empty=false
    """,
    "the digest of the tree is always kept and compared": "digest.enabled=true",
    "the end of a session is always replayed exactly": "closeSessionTxn.enabled=true",
    "the log that a leader keeps in memory for its followers is limited in bytes": "commitLogCount",
    "the leader synchronises any number of members at a time": """
        leader.maxConcurrentDiffSyncs leader.maxConcurrentSnapSyncs maxConcurrentDiffSyncs
        maxConcurrentSnapSyncs
    """,
    "observers keep a log and snapshots, as voters do": """
        observer.syncEnabled=true syncEnabled=true
    """,
    "observers connect to the leader": "observerMasterPort observerMaster.sizeLimit",
    "there is no oracle: an ensemble of two voters needs both": "oraclePath",
    "initLimit also limits the time to connect to the leader": "connectToLearnerMasterLimit",
    TIMED: """
        cnxTimeout fastleader.maxNotificationInterval fastleader.minNotificationInterval
        leader.maxTimeToWaitForEpoch maxTimeToWaitForEpoch quorumCnxnTimeoutMs
    """,
    "a server whose port is taken does not start": "electionPortBindRetry",
    "members find dead links by their pings": "tcpKeepAlive=false",
    "jute.maxbuffer limits the size of requests": "largeRequestMaxBytes largeRequestThreshold=-1",
    "under load the server reads less from clients, and drops no request": """
        requestStaleConnectionCheck=true requestStaleLatencyCheck=false
        requestThrottleDropStale=true requestThrottleStallTime request_stale_connection_check=true
        request_stale_latency_check=false request_throttle_drop_stale=true
        request_throttle_stall_time throttledOpWaitTime=0 throttled_op_wait_time=0
    """,
    "TTL znodes have one format": "emulate353TTLNodes=false",
    "znodes are stored in the form of their replies, so they need no cache": """
        maxGetChildrenResponseCacheSize maxResponseCacheSize
    """,
    JAVA: """
        advancedFlowControlEnabled bitHashCacheSize configuration controllerPort fips-mode
        follower.nodelay follower.skipLearnerRequestToNextProcessor forceSnapshotSync
        forward_learner_requests_to_commit_processor_disabled intBufferStartingSizeBytes
        jaasLoginRenew=3600000 kinit
        leader.ackLoggingFrequency leader.closeSocketAsync leader.nodelay
        leaderConnectDelayDuringRetryMs learner.asyncSending learner.closeSocketAsync log.dir
        log.file maxInProcessingDeadWatchers quorum.cnxn.threads.size=20 request.timeout
        request_throttler.shutdownTimeout requireKerberosConfig root.logger console.threshold
        serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory snapshotSizeFactor
        watchManagerName watcherCleanIntervalInSeconds watcherCleanThreadsNum watcherCleanThreshold
    """,
}
"""Reason -> keys, each with the value that brings no warning, if there is one (or two)."""


def _ignored() -> dict[str, Ignored]:
    found: dict[str, Ignored] = {}
    for why, keys in _REASONS.items():
        for key, _, harmless in (each.partition("=") for each in keys.split()):
            also = found.get(key)
            values = f"{also.harmless} {harmless}" if also is not None else harmless
            found[key] = Ignored(why, values or None)
    return found


IGNORED: Final = _ignored()

IGNORED_FAMILIES: Final = {
    "admin.": JAVA,
    "audit.": AUDIT,
    "authProvider": "Java classes cannot be loaded",
    "connection": "every new connection takes one token",
    "metricsProvider.": JAVA,
    "multiAddress.": "a member tries all addresses of another member",
    "observer.": TIMED,
    "pathStats.": "there are no metrics by path",
    "sasl.": CLIENT,
    "ssl.": "ZooKeeper 3.9 has no such key",
} | dict.fromkeys(
    """
    commitProcessor. com.sun. file. java. javax. jdk. jmx. jvm. log4j logback messageTracker.
    netty. nio. org. sun. user.
    """.split(),
    JAVA,
)
"""Beginning of a key -> reason, for keys that are in neither `KEYS` nor `IGNORED`."""

PROTECTION: Final = (
    "admin.forceHttps",
    "admin.needClientAuth",
    "audit.enable",
    "com.sun.net.ssl.checkRevocation",
    "com.sun.security.enableCRLDP",
    "jdk.certpath.disabledAlgorithms",
    "jdk.tls.disabledAlgorithms",
    "jdk.tls.server.",
    "requireClientAuthScheme",
    "ssl.authProvider",
    "ssl.clientHostnameVerification",
    "ssl.context.supplier.class",
    "ssl.crl",
    "ssl.quorum.clientHostnameVerification",
    "ssl.quorum.context.supplier.class",
    "ssl.quorum.crl",
    "ssl.quorum.hostnameVerification",
)
"""Keys that ask for protection: the warning says in capitals that it is missing."""
LOUD: Final = ": THE PROTECTION IT ASKS FOR IS NOT IN FORCE"

_LIKENESS: Final = 0.85
"""How similar two keys must be (difflib): one or two wrong letters in a short key."""


def meant_by(key: str, known: Iterable[str]) -> str | None:
    """The known lower-case key that `key` resembles most; None if there is none."""
    return next(iter(get_close_matches(key.lower(), known, 1, _LIKENESS)), None)


def ignored(key: str) -> Ignored | None:
    """Why a known key has no effect; None for all other keys."""
    for family, why in IGNORED_FAMILIES.items():
        if key.startswith(family):
            return IGNORED.get(key, Ignored(why))
    return IGNORED.get(key)


def _plain(value: str) -> str:
    """The value in lower case, with yes as true and no as false."""
    low = value.lower()
    return {"yes": "true", "no": "false"}.get(low, low)


def judge(setting: Setting) -> str | None:
    """The warning for a key that is not in `KEYS`; None if its value is harmless."""
    key = setting.key
    found = ignored(key)
    if found is None:
        known = {each.lower(): each for each in (*KEYS, *IGNORED)}
        slip = meant_by(key, known)
        meant = f" (did you mean {known[slip]}?)" if slip else ""
        return setting.warning(f"is not a known key, and has no effect{meant}")
    if _plain(setting.value) in map(_plain, (found.harmless or "").split()):
        return None
    loud = LOUD if key.startswith(PROTECTION) else ""
    return setting.warning(f"has no effect: {found.why}{loud}")

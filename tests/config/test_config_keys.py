"""Every key of a ZooKeeper 3.9 zoo.cfg is known: it has an effect, or a warning says why not."""

import re

import attrs
import pytest

from zkpy.base.config_keys import KEYS
from zkpy.base.errors import ConfigError
from zkpy.config import ignored, parse, read_properties
from zkpy.config.given import MEMBER

GUIDE = """
tickTime dataDir dataLogDir clientPort clientPortAddress secureClientPort secureClientPortAddress
initLimit syncLimit connectToLearnerMasterLimit minSessionTimeout maxSessionTimeout maxClientCnxns
maxCnxns clientPortListenBacklog db.autocreate datadir.autocreate

server.1 group.1 weight.1 peerType standaloneEnabled reconfigEnabled dynamicConfigFile
observerMasterPort syncEnabled cnxTimeout electionAlg electionPortBindRetry quorumListenOnAllIPs
leaderServes localSessionsEnabled localSessionsUpgradingEnabled oraclePath

snapCount snapSizeLimitInKb txnLogSizeLimitInKb commitLogCount preAllocSize forceSync
fsync.warningthresholdms flushDelay maxWriteQueuePollTime maxBatchSize autopurge.snapRetainCount
autopurge.purgeInterval snapshot.compression.method snapshot.trust.empty digest.enabled
serializeLastProcessedZxid.enabled closeSessionTxn.enabled

jute.maxbuffer jute.maxbuffer.extrasize globalOutstandingLimit requestThrottleLimit
request_throttle_max_requests requestThrottleStallTime requestThrottleDropStale connectionMaxTokens
connection_throttle_tokens connectionTokenFillTime connectionTokenFillCount
connection_throttle_weight_enabled connection_throttle_global_session_weight
connection_throttle_renew_session_weight connection_throttle_local_session_weight enforceQuota
maxResponseCacheSize maxGetChildrenResponseCacheSize leader.maxConcurrentSnapSyncs
leader.maxConcurrentDiffSyncs maxConcurrentDiffSyncs readonlymode.enabled extendedTypesEnabled
enableEagerACLCheck throttled_op_wait_time largeRequestThreshold largeRequestMaxBytes skipACL

admin.enableServer admin.serverAddress admin.serverPort admin.idleTimeout admin.commandURL
admin.portUnification admin.forceHttps admin.needClientAuth admin.snapshot.enabled
admin.restore.enabled admin.rateLimiterIntervalInMS metricsProvider.className
metricsProvider.httpHost metricsProvider.httpPort metricsProvider.exportJvmInfo audit.enable
4lw.commands.whitelist

ssl.keyStore.location ssl.keyStore.password ssl.trustStore.location ssl.quorum.keyStore.location
ssl.quorum.trustStore.location ssl.hostnameVerification ssl.quorum.hostnameVerification
ssl.clientAuth ssl.quorum.clientAuth ssl.crl ssl.ocsp ssl.protocol ssl.ciphersuites
client.certReload sslQuorumReloadCertFiles sslQuorum portUnification client.portUnification
fips-mode authProvider.1 java.security.auth.login.config quorum.auth.enableSasl
quorum.auth.learnerRequireSasl quorum.auth.serverRequireSasl quorum.cnxn.threads.size
IPAuthenticationProvider.usexforwardedfor DigestAuthenticationProvider.superDigest
X509AuthenticationProvider.superUser superUser enforce.auth.enabled enforce.auth.schemes
sessionRequireClientSASLAuth ensembleAuthName znode.container.checkIntervalMs
""".split()
"""The keys of the administrator's guide, area by area."""


@pytest.mark.parametrize("key", GUIDE)
def test_a_key_of_the_guide_is_known(key):
    known = key in KEYS or ignored.ignored(key) is not None or MEMBER.fullmatch(key)
    assert known


WITHOUT_EFFECT = [key for key in GUIDE if ignored.ignored(key) and key not in KEYS]


@pytest.mark.parametrize("key", WITHOUT_EFFECT)
def test_a_key_without_effect_is_named_with_file_line_and_reason(key):
    text = f"dataDir=/data\nclientPort=2181\n{key}=something"
    (said,) = parse(read_properties(text, "zoo.cfg"), "zoo.cfg").warnings
    assert said.startswith(f"zoo.cfg:3: {key} has no effect: ")
    assert said.rpartition("no effect: ")[2]


MAY_BE_EMPTY = ("4lw.commands.whitelist", "ssl.keyStore.password")
"""An empty list of words still allows `srvr`, and a password may be empty."""
VALUED = [key for key in GUIDE if key in KEYS and key not in MAY_BE_EMPTY]


@pytest.mark.parametrize("key", VALUED)
def test_a_value_that_cannot_be_right_is_refused_with_file_line_and_remedy(key):
    text = f"dataDir=/data\nclientPort=2181\n{key}="
    with pytest.raises(ConfigError, match=f"^zoo.cfg:3: {re.escape(key)}") as refused:
        parse(read_properties(text, "zoo.cfg"), "zoo.cfg")
    assert f"{key} must " in str(refused.value)


@pytest.mark.parametrize("key", [key for key, each in KEYS.items() if each.default])
def test_a_default_is_what_counts_without_the_key(key):
    """The page and `zkpy check` tell it."""
    text = "dataDir=/data\nclientPort=2181\n"
    without = parse(read_properties(text, "f"), "f")
    given = parse(read_properties(f"{text}{key}={KEYS[key].default}", "f"), "f")
    assert attrs.evolve(given, warnings=()) == attrs.evolve(without, warnings=())

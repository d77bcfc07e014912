"""zoo.cfg text and options -> Config: every key, every refusal, every warning."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests import os_messages
from zkpy.base.config_keys import KEYS
from zkpy.base.errors import ConfigError
from zkpy.base.limits import Limits
from zkpy.config import (
    ANY_ADDRESS,
    ClientAddress,
    PeerAddress,
    Setting,
    ignored,
    images,
    load,
    option_setting,
    parse,
    parse_server,
    read_properties,
    standalone,
)
from zkpy.config.http import PROMETHEUS, Catalog

ENSEMBLE_PROVIDER = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"
SASL_PROVIDER = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
BASE = "dataDir=/data\nclientPort=2181\n"


def read(text, server_id=None):
    return parse(read_properties(BASE + text, "zoo.cfg"), "zoo.cfg", server_id)


def refusal(text, server_id=None):
    with pytest.raises(ConfigError) as caught:
        read(text, server_id)
    return str(caught.value)


# --- the properties file --------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "key", "value"),
    [
        ("a=b", "a", "b"),
        ("a = b ", "a", "b"),
        ("a:b", "a", "b"),
        ("a b", "a", "b"),
        ("  a\t=\tb c", "a", "b c"),
        ("a==b", "a", "=b"),
        ("a", "a", ""),
        (r"a\=b=c", "a=b", "c"),
        (r"a=C:\\zk\\data", "a", r"C:\zk\data"),
        (r"a=\u0041\tb", "a", "A\tb"),
        ("a=b\\\n   c", "a", "bc"),
        ("a=b\\\n# no comment", "a", "b# no comment"),
        ("a=b # no comment either", "a", "b # no comment either"),
        ("zookeeper.a=b", "a", "b"),
    ],
)
def test_lines_as_java_reads_them(line, key, value):
    (setting,) = read_properties(line, "f")
    assert (setting.key, setting.value) == (key, value)


def test_comments_and_blank_lines_are_skipped_and_lines_counted():
    text = "\ufeff# one\r\n! two\r\n\r\n   # four\r\na=1\\\r\n  2\r\nb=3"
    assert read_properties(text, "f") == [Setting("a", "12", "f:5"), Setting("b", "3", "f:7")]


def test_line_without_key_is_refused():
    with pytest.raises(ConfigError, match=r"f:2: there is no key"):
        read_properties("a=b\n=c", "f")


@given(st.text())
def test_any_text_is_read_or_refused(text):
    said = "zoo.cfg"
    try:
        read(text)
    except ConfigError as refused:
        said = str(refused)
    assert said.startswith(("zoo.cfg", "/data/myid")), "the file that is wrong"


@given(
    st.dictionaries(
        st.text(min_size=1).filter(lambda key: not key.startswith("zookeeper.")),
        st.text().map(str.strip),
    )
)
def test_escaped_settings_come_back(settings):
    text = "".join(f"{escape(key)}={escape(value)}\n" for key, value in settings.items())
    assert {found.key: found.value for found in read_properties(text, "f")} == settings


def escape(text):
    """Every character as Java's own writer does with those beyond ASCII."""
    units = text.encode("utf-16-be", "surrogatepass")
    codes = [int.from_bytes(units[at : at + 2], "big") for at in range(0, len(units), 2)]
    return "".join(f"\\u{code:04x}" for code in codes)


# --- keys -----------------------------------------------------------------------------


def test_two_lines_are_enough_and_the_rest_has_defaults():
    found = read("")
    assert found.data_dir == found.log_dir == "/data"
    assert found.client == ClientAddress(ANY_ADDRESS, 2181)
    assert found.limits == Limits()
    assert found.four_letter_words == ("srvr",)
    assert found.autopurge
    assert (found.server_id, found.servers, found.warnings) == (None, (), ())


def test_keys_of_zookeeper_take_effect():
    found = read(
        """
        dataLogDir=/log
        clientPortAddress=10.0.0.1
        clientPortListenBacklog=50
        tickTime=1000
        initLimit=4
        syncLimit=2
        maxClientCnxns=0
        maxCnxns=9
        globalOutstandingLimit=77
        jute.maxbuffer=0x1fffff
        snapCount=5000
        preAllocSize=1024
        autopurge.snapRetainCount=5
        autopurge.purgeInterval=0
        4lw.commands.whitelist=stat, ruok
        fsync.warningthresholdms=20
        clientTcpKeepAlive=TRUE
        DigestAuthenticationProvider.superDigest=super:abc=
        DigestAuthenticationProvider.enabled=false
        DigestAuthenticationProvider.digestAlg=sha3-256
        extendedTypesEnabled=true
        enforceQuota=true
        readonlymode.enabled=true
        snapSizeLimitInKb=2048
        leaderServes=no
        localSessionsUpgradingEnabled=false
        datadir.autocreate=false
        db.autocreate=false
        electionAlg=3
        peerType=observer
        connection_throttle_tokens=100
        connection_throttle_fill_time=20
        connectionTokenFillCount=5
        nio.sessionlessCnxnTimeout=3000
        znode.container.checkIntervalMs=500
        znode.container.maxNeverUsedIntervalMs=900
        znode.container.maxPerMinute=8
        """
    )
    assert found.log_dir == "/log"
    assert found.client == ClientAddress("10.0.0.1", 2181)
    assert found.limits == Limits(
        tick_ms=1000,
        init_ticks=4,
        sync_ticks=2,
        session_timeout_min_ms=2000,
        session_timeout_max_ms=20000,
        frame_bytes_max=0x1FFFFF,
        entry_bytes_max=2 * 0x1FFFFF,
        connections_per_address_max=0,
        connections_max=9,
        outstanding_max=77,
        snap_entries=5000,
        snap_bytes=2048 * 1024,
        connect_tokens_max=100,
        connect_fill_ms=20,
        connect_fill_count=5,
        handshake_ms=3000,
        container_check_ms=500,
        container_never_used_ms=900,
        container_removals_max=8,
    )
    assert (found.listen_backlog, found.segment_bytes) == (50, 1024 * 1024)
    assert (found.autopurge, found.snapshots_retained) == (False, 5)
    assert found.four_letter_words == ("stat", "ruok", "srvr")
    assert (found.sync_warning_ms, found.tcp_keepalive) == (20, True)
    assert found.access.super_digest == "super:abc="
    assert (found.access.digest, found.access.digest_hash) == (False, "sha3_256")
    assert found.extended_types and found.enforce_quota
    assert found.read_only_mode
    assert not found.leader_serves
    assert found.observer
    assert not found.data_dir_autocreate
    assert not found.ensemble_autocreate
    said = [each for each in found.warnings if "while ZooKeeper ignores this line" not in each]
    assert [each.split(": ")[1] for each in said] == ["leaderServes has no effect"]


def test_a_value_of_0_is_a_session_timeout_like_others():
    limits = read("minSessionTimeout=0").limits
    assert (limits.session_timeout_min_ms, limits.session_timeout_max_ms) == (0, 40000)
    assert "must not be above the largest, 0 ms" in refusal("maxSessionTimeout=0")


@pytest.mark.parametrize(
    ("size", "frame"), [("30000000", 30_000_000), ("100000000", 48 << 20), ("0x7fffffff", 48 << 20)]
)
def test_any_buffer_that_zookeeper_takes_starts_the_server(size, frame):
    found = standalone("/data", options=[option_setting(f"jute.maxbuffer={size}")])
    assert (found.limits.frame_bytes_max, found.limits.entry_bytes_max) == (frame, 48 << 20)
    assert ["lowered" in each for each in found.warnings] == [True] * (frame != int(size, 0))


@pytest.mark.parametrize("lines", [(1, 0), (0, 1)])
def test_a_line_without_prefix_wins_as_in_zookeeper(lines):
    both = "snapCount=5", "zookeeper.snapCount=6"
    assert read("\n".join(both[at] for at in lines)).limits.snap_entries == 5


def test_the_only_server_needs_neither_its_line_nor_myid():
    text = "dataDir=/data\nserver.7=localhost:2888:3888;2182"
    found = parse(read_properties(text, "f"), "f")
    assert (found.client, found.servers) == (ClientAddress(ANY_ADDRESS, 2182), ())
    assert (found.server_id, found.is_ensemble, found.warnings) == (None, False, ())
    assert "/data/myid: no such file" in refusal(f"reconfigEnabled=true\n{ONE}")


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("/data # here", "a comment needs a line of its own"),
        ('"/data"', "write it without quotes"),
        ("\u201c/data\u201d", "write it without quotes"),
        ("/data ; here", "a comment needs a line of its own"),
        ("/data/<name>", "was a variable of a template not set?"),
        ("/data/%NAME%", "was a variable of a template not set?"),
        ("/data/@name@", "was a variable of a template not set?"),
        ("file:///data", "write a path, not a URL"),
        ("~/zookeeper", "~ is not replaced here: write the whole path"),
        ("/{{ cluster['name'] }}/data", "was a variable of a template not set?"),
        ("${DATA_DIR}", "was a variable of a template not set?"),
        ("C:/zookeeper", "this is a path of Windows"),
    ],
)
def test_a_mistyped_directory_is_refused_unless_it_exists(name, why, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    assert refusal(f"dataLogDir={name}") == (
        f"zoo.cfg:3: dataLogDir={name}: no such directory, and the server does not create it: {why}"
    )


def test_a_directory_of_a_strange_name_keeps_its_data(tmp_path):
    strange = tmp_path / "data # here"
    strange.mkdir()
    assert read(f"dataLogDir={strange}").log_dir == str(strange)


def test_a_comment_behind_a_number_is_named():
    assert refusal("tickTime=2000 # ms").endswith(
        ', not "2000 # ms": a comment needs a line of its own'
    )


def test_a_session_timeout_of_minus_1_is_the_default():
    limits = read("minSessionTimeout=-1\nmaxSessionTimeout=90000").limits
    assert (limits.session_timeout_min_ms, limits.session_timeout_max_ms) == (4000, 90000)


@pytest.mark.parametrize(
    ("text", "bound"),
    [
        ("requestThrottleLimit=9", 9),
        ("request_throttle_max_requests=9\nglobalOutstandingLimit=5", 5),
        ("requestThrottleLimit=0\nglobalOutstandingLimit=5", 5),
    ],
)
def test_the_smaller_limit_on_requests_counts(text, bound):
    assert read(text).limits.outstanding_max == bound


def test_a_server_without_a_zoo_cfg_answers_more_words():
    words = ("srvr", "ruok", "stat", "isro", "mntr", "envi", "conf")
    assert standalone("/d").four_letter_words == words
    only = [option_setting("4lw.commands.whitelist=dump")]
    assert standalone("/d", options=only).four_letter_words == ("dump", "srvr")


def test_extra_buffer_adds_to_the_largest_request():
    assert read("jute.maxbuffer.extrasize=5").limits.entry_bytes_max == 0xFFFFF + 5


def test_only_providers_that_zkpy_has_take_effect():
    found = read(f"authProvider.1={ENSEMBLE_PROVIDER}\nensembleAuthName= red,blue ")
    assert (found.access.ensemble, found.access.ensemble_names) == (True, ("red", "blue"))
    assert found.warnings == ()
    (said,) = read("authProvider.1=org.example.Provider").warnings
    assert "Java classes cannot be loaded" in said
    x509 = "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    assert read(x509).warnings == ()


def test_sasl_between_members_is_switched_on_in_zookeepers_order():
    enabled, learner, server = (
        f"quorum.auth.{each}=true\n"
        for each in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")
    )
    found = read(f"{enabled}{learner}{server}quorum.cnxn.threads.size=20\n{THREE}", 1)
    assert found.members_access.requires and found.warnings == ()
    for text, needed in ((learner, "enableSasl"), (f"{enabled}{server}", "learnerRequireSasl")):
        with pytest.raises(ConfigError, match=f"needs quorum.auth.{needed}=true"):
            read(f"{text}{THREE}", 1)
    stores = "ssl.quorum.keyStore.location=k.pem\nssl.quorum.trustStore.location=t.pem"
    unified = f"portUnification=true\n{stores}\n{THREE}"
    assert read(f"{enabled}{learner}{unified}", 1).takes_unsigned_votes
    assert not read(f"{enabled}{learner}{server}{unified}", 1).takes_unsigned_votes


def test_required_schemes_are_read_from_a_list():
    found = read("enforce.auth.enabled=true\nenforce.auth.schemes= digest , ip")
    assert (found.access.required_schemes, found.warnings) == (("digest", "ip"), ())


@pytest.mark.parametrize("line", ["", "enforce.auth.enabled=false\n"])
def test_schemes_have_no_effect_without_the_switch(line):
    assert read(f"{line}enforce.auth.schemes=x509").access.required_schemes == ()


@pytest.mark.parametrize(
    ("lines", "why"),
    [
        ("enforce.auth.enabled=true", "zoo.cfg:3: enforce.auth.enabled=true: needs enforce.auth"),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl",
            "zoo.cfg:4: enforce.auth.schemes=digest,sasl: clients cannot authenticate by sasl "
            "here, only by digest and ip",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n"
            "DigestAuthenticationProvider.enabled=false",
            "clients cannot authenticate by digest here, only by ip",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=x509",
            "clients cannot authenticate by x509 here, only by digest and ip",
        ),
    ],
)
def test_a_required_scheme_must_be_available(lines, why):
    assert why in refusal(lines)


def test_a_small_buffer_leaves_room_for_sessions():
    limits = read("jute.maxbuffer=100").limits
    assert (limits.frame_bytes_max, limits.entry_bytes_max) == (100, 2048)


@pytest.mark.parametrize(("text", "on"), [("0", False), ("1", True), ("24", True), ("10m", True)])
def test_purge_interval_switches_purging(text, on):
    assert read(f"autopurge.purgeInterval={text}").autopurge is on


@pytest.mark.parametrize("size", [0, -1])
def test_0_means_no_limit_on_the_log_between_snapshots(size):
    assert read(f"snapSizeLimitInKb={size}").limits.snap_bytes == 1 << 62


@pytest.mark.parametrize("key", ["localSessionsEnabled=true", "leaderServes=no"])
@pytest.mark.parametrize("reconfig", [False, True])
def test_one_server_line_is_an_ensemble_if_there_may_be_more(key, reconfig):
    text = f"{key}\nreconfigEnabled={str(reconfig).lower()}\n{ONE}"
    found = read(text, server_id=1)
    assert found.is_ensemble is reconfig
    assert [f"{key.partition('=')[0]} has no effect" in each for each in found.warnings] == (
        [] if reconfig else [True]
    )


def test_local_sessions_can_be_switched_on():
    text = f"localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=yes\n{THREE}"
    found = read(text, 1)
    assert (found.local_sessions, found.local_sessions_upgrading) == (True, True)
    assert found.warnings == ()


def test_listen_backlog_of_minus_one_is_the_default():
    assert read("clientPortListenBacklog=-1").listen_backlog == read("").listen_backlog


@pytest.mark.parametrize("text", ["::", "[::]", "*"])
def test_all_spellings_of_every_address_are_the_same(text):
    assert read(f"clientPortAddress={text}").client == ClientAddress(ANY_ADDRESS, 2181)


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("tickTime=fast", 'tickTime must be a whole number of milliseconds, 1 or more, not "fast"'),
        ("tickTime=1_000", "a whole number"),
        ("tickTime=0", '1 or more, not "0"'),
        ("clientPort=65536", "a whole number from 0 to 65535"),
        ("extendedTypesEnabled=perhaps", "must be true or false, not"),
        ("skipACL=perhaps", "must be yes or no, not"),
        ("DigestAuthenticationProvider.digestAlg=SHA-3", "one of SHA1, SHA-1, SHA, SHA-224"),
        ("electionAlg=1", "must be 3, not"),
        ("peerType=leader", "must be participant or observer"),
        ("autopurge.purgeInterval=often", "a whole number of hours"),
        ("dataLogDir=", "dataLogDir must not be empty"),
        ("minSessionTimeout=50000", "must not be above the largest, 40000 ms"),
        ("maxSessionTimeout=3000", "the smallest session timeout, 4000 ms"),
    ],
)
def test_bad_values_are_refused_with_line_key_and_remedy(line, complaint):
    said = refusal(line)
    assert said.startswith(f"zoo.cfg:3: {line.partition('=')[0]}")
    assert complaint in said


def test_errors_and_warnings_show_no_secret():
    said = refusal("DigestAuthenticationProvider.superDigest=")
    assert said == "zoo.cfg:3: DigestAuthenticationProvider.superDigest must not be empty"
    found = read("ssl.keyStore.password=sesame\nDigestAuthenticationProvider.superDigest=open")
    shown = repr(found) + "".join(found.warnings)
    assert "sesame" not in shown
    assert "open" not in shown
    assert found.given.lines["ssl.keyStore.password"].value == "sesame"


@pytest.mark.parametrize("missing", ["dataDir", "clientPort"])
def test_a_missing_key_is_named_with_a_line_that_may_be_a_slip(missing):
    lines = [line for line in BASE.splitlines() if not line.startswith(missing)]
    with pytest.raises(ConfigError, match=rf"^zoo.cfg: {missing} is not set: add a line like"):
        parse(read_properties("\n".join(lines), "zoo.cfg"), "zoo.cfg")
    other = BASE.replace(missing, missing.lower())
    with pytest.raises(ConfigError, match=rf"is not set \({missing.lower()} at zoo.cfg:\d is an"):
        parse(read_properties(other, "zoo.cfg"), "zoo.cfg")
    slip = missing[:2] + missing[3] + missing[2] + missing[4:]
    with pytest.raises(ConfigError, match=rf"is not set \({slip} at zoo.cfg:\d is another key"):
        parse(read_properties(BASE.replace(missing, slip), "zoo.cfg"), "zoo.cfg")


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("autopurge.purgeInterval=-1", lambda c: not c.autopurge),
        ("maxClientCnxns=-1", lambda c: c.limits.connections_per_address_max == 0),
        ("maxCnxns=-1", lambda c: c.limits.connections_max == 0),
        ("requestThrottleLimit=-1", lambda c: c.limits.outstanding_max == Limits().outstanding_max),
        (
            "znode.container.maxNeverUsedIntervalMs=-1",
            lambda c: not c.limits.container_never_used_ms,
        ),
        ("fsync.warningthresholdms=0", lambda c: c.sync_warning_ms == 1),
        ("initLimit=0", lambda c: c.limits.init_ticks == Limits().init_ticks),
        ("snapCount=-1", lambda c: c.limits.snap_entries == 2),
        ("globalOutstandingLimit=0", lambda c: c.limits.outstanding_max == 1),
        ("preAllocSize=1", lambda c: c.segment_bytes == 64 * 1024),
        ("enforceQuota=1", lambda c: not c.enforce_quota),
    ],
)
def test_strange_values_with_which_zookeeper_starts_are_accepted(line, value):
    assert value(read(line))


@pytest.mark.parametrize("key", ["initLimit", "syncLimit"])
def test_an_ensemble_needs_ticks(key):
    three = "".join(f"server.{n}=h{n}:2888:3888\n" for n in (1, 2, 3))
    assert f"zoo.cfg:6: {key} must be at least 1 (ticks)" in refusal(three + f"{key}=0", 1)


# --- TLS ------------------------------------------------------------------------------

SECURE = """
secureClientPort=2281
ssl.keyStore.location=/keys/server.p12
ssl.keyStore.password=sesame
ssl.trustStore.location=/keys/trust.jks
"""


def test_a_port_for_tls_beside_the_plain_one():
    found = read(SECURE)
    assert (found.client, found.secure) == (
        ClientAddress(ANY_ADDRESS, 2181),
        ClientAddress(ANY_ADDRESS, 2281),
    )
    assert found.tls is not None and found.tls.trust_store is not None
    assert (found.tls.key_store.kind, found.tls.trust_store.kind) == ("PKCS12", "JKS")
    assert (found.tls.client_auth, found.tls.key_store.password) == ("need", "sesame")
    assert found.warnings == ()


def test_with_a_port_for_tls_no_other_port_is_required():
    text = f"dataDir=/data{SECURE}secureClientPortAddress=10.0.0.1"
    found = parse(read_properties(text, "f"), "f")
    assert (found.client, found.secure) == (None, ClientAddress("10.0.0.1", 2281))


def test_one_port_may_accept_tls_and_plain_connections():
    found = read(SECURE.replace("secureClientPort=2281", "client.portUnification=true"))
    assert (found.secure, found.port_unification) == (None, True)
    assert found.tls is not None


def test_a_client_port_is_required():
    with pytest.raises(ConfigError, match="clientPort is not set"):
        parse(read_properties("dataDir=/data", "f"), "f")


def test_the_repr_of_a_setting_has_no_value():
    """Not only those of keys that are known to be secret."""
    assert repr(Setting("sasl.x", "sesame", "f:1")) == "Setting('f:1', 'sasl.x')"


def test_a_protection_that_is_switched_off_brings_no_warning():
    assert read("sessionRequireClientSASLAuth=0").warnings == ()


def test_no_repr_has_a_password():
    settings = read_properties(SECURE, "f")
    assert "sesame" not in repr(settings) + repr(read(SECURE))


def test_the_port_for_tls_may_not_be_the_quorum_port():
    text = f"dataDir=/data{SECURE}server.1=a:2281:3888;2181"
    with pytest.raises(ConfigError, match="secureClientPort=2281: 2281 is also the quorum port"):
        parse(read_properties(text, "f"), "f", 1)


def test_x509_can_only_be_required_with_client_certificates():
    lines = "enforce.auth.enabled=true\nenforce.auth.schemes=x509\n"
    assert read(SECURE + lines).access.required_schemes == ("x509",)
    assert "only by digest and ip" in refusal(SECURE + lines + "ssl.clientAuth=none")


BETWEEN = """
ssl.quorum.keyStore.location=/keys/zk1.pem
ssl.quorum.trustStore.location=/keys/trust.pem
server.1=a:2888:3888
server.2=b:2888:3888
"""


@pytest.mark.parametrize("line", ["sslQuorum=true", "portUnification=true"])
def test_two_switches_turn_on_tls_between_members(line):
    found = read(BETWEEN + line, 1)
    assert found.tls is None and found.members_tls is not None
    assert (found.ssl_quorum, found.members_unified) == ("ssl" in line, "port" in line)
    assert (found.members_tls.client_auth, found.members_tls.hostnames) == ("need", True)
    assert found.warnings == ()
    other = read(BETWEEN + line + "\nssl.quorum.hostnameVerification=false", 1)
    assert other.members_tls is not None and not other.members_tls.hostnames


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("sslQuorum=true", "sslQuorum=true: needs ssl.quorum.keyStore.location"),
        ("sslQuorum=true\nssl.quorum.keyStore.location=/k.pem", "needs ssl.quorum.trustStore"),
        ("ssl.quorum.clientAuth=none", "must be need, not"),
        ("ssl.quorum.ocsp=true", "must be false, not"),
        ("ssl.quorum.protocol=SSLv3", "must be TLSv1.2, TLSv1.3, or both"),
    ],
)
def test_incomplete_tls_between_members_is_refused(text, why):
    with pytest.raises(ConfigError) as refused:
        read(f"{text}\nserver.1=a:2888:3888\nserver.2=b:2888:3888", 1)
    assert why in str(refused.value)


# --- warnings -------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("admin.forceHttps=true", "or ssl.keyStore.location: THE PROTECTION IT ASKS FOR"),
        ("metricsProvider.ssl.keyStore.type=PEM", "without metricsProvider.httpsPort"),
        (
            "admin.restore.enabled=true",
            "`zkpy restore` restores a backup while the server is stopped",
        ),
        ("admin.serverAddress=0.0.0.0", "opens the admin server to other machines"),
        ("metricsProvider.className=a.b.C", "has no effect: a.b.C is unknown, unlike org"),
        ("metricsProvider.className=a.b.C", "a.b.C is unknown"),
        ("metricsProvider.httpPort=7001", "has no effect without metricsProvider.className="),
        ("forceSync=no", "forceSync has no effect: every write is on disk before it is answered"),
        (
            "server.realm=X",
            "server.realm has no effect: it names the servers for",
        ),
        ("nio.numWorkerThreads=4", "nio.numWorkerThreads has no effect: it concerns"),
        ("serverCnxnFactory=x", "serverCnxnFactory has no effect: it concerns"),
        ("sslQuorum=true", "sslQuorum has no effect: this server is alone"),
        ("portUnification=true", "portUnification has no effect: this server is alone"),
        ("ssl.quorum.keyStore.location=/k", "has no effect without sslQuorum=true or portUnific"),
        ("electionKeyFile=/k", "electionKeyFile has no effect: this server is alone"),
        ("ssl.clientHostnameVerification=true", "IT ASKS FOR IS NOT IN FORCE"),
        ("ssl.authProvider=mine", "TLS is done by OpenSSL, and Java classes cannot be loaded: THE"),
        ("ssl.sslProvider=OPENSSL", "TLS is done by OpenSSL, and Java classes cannot be loaded"),
        (
            "ssl.keyStore.location=/k",
            "without secureClientPort, client.portUnification=true or etcdTls=true",
        ),
        (
            "ssl.clientAuth=none",
            "without secureClientPort, client.portUnification=true or etcdTls=true",
        ),
        (
            "client.certReload=true",
            "without secureClientPort, client.portUnification=true or etcdTls=true",
        ),
        ("secureClientPortAddress=a", "secureClientPortAddress has no effect without secureClient"),
        ("X509AuthenticationProvider.superUser=CN=a", "no effect: no client shows a certificate"),
        ("quorum.auth.enableSasl=true", "has no effect: this server is alone"),
        ("quorum.auth.server.loginContext=Q", "did you mean quorum.auth.server.saslLoginContext?"),
        (
            "enforce.auth.schemes=digest",
            "without enforce.auth.enabled=true: THE PROTECTION IT ASKS",
        ),
        ("letAnySaslUserDoX=me", "a user has only the rights that ACLs give it"),
        (
            "snapcount=1",
            "snapcount is not a known key, and has no effect (did you mean snap",
        ),
        ("tickTmie=1", "tickTmie is not a known key, and has no effect (did you mean tickTime?)"),
        ("colour=red", "colour is not a known key, and has no effect"),
        ("localSessionsEnabled=true", "localSessionsEnabled has no effect: this server is alone"),
        ("leaderServes=no", "leaderServes has no effect: this server is alone"),
        ("localSessionsUpgradingEnabled=yes", "has no effect without localSessionsEnabled=true"),
        ("skipACL=yes", "skipACL is on: NO ACL PROTECTS ANYTHING"),
        ("skipACL=true", "skipACL is off: as in ZooKeeper, only yes switches it on"),
        ("admin.enableServer=no", "is off: ZooKeeper takes only false for that"),
        ("admin.enableServer=0", "is on: as in ZooKeeper, only false switches it off"),
        ("db.autocreate=yes", "db.autocreate is on: ZooKeeper takes only true for that"),
        ("audit.enable=yes", "is on: ZooKeeper takes only true for that"),
        ("requireClientAuthScheme=sasl", "set sessionRequireClientSASLAuth=true to require"),
        ("requireClientAuthScheme=sasl", "THE PROTECTION IT ASKS FOR IS NOT IN FORCE"),
        ('4lw.commands.whitelist="*"', 'allows nothing by "*": write srvr,ruok, or *'),
        ("jute.maxbuffer=5000", "ignores this line: it reads -Djute.maxbuffer"),
        ("connectionMaxTokens=5", "ignores this line: it reads connection_throttle_tokens"),
        ("zookeeper.snapCount=5", "zookeeper.snapCount takes effect here, while ZooKeeper ignores"),
        ("jute.maxbuffer.extrasize=99999999", "jute.maxbuffer.extrasize is lowered to 50331648"),
        ("leader.maxConcurrentSnapSyncs=2", "synchronises any number of members at a time"),
        ("connectionFreezeTime=1", "every new connection takes one token"),
        ("autopurge.snapRetainCount=1", "autopurge.snapRetainCount is raised to 3"),
        ("autopurge.snapRetainCount=-3", "autopurge.snapRetainCount is raised to 3"),
        ("snapCount=1", "snapCount is raised to 2"),
        ("globalOutstandingLimit=0", "globalOutstandingLimit is raised to 1"),
        ("preAllocSize=1", "preAllocSize is raised to 64"),
        ("enforceQuota=1", "enforceQuota is off: as in ZooKeeper, only true switches it on"),
    ],
)
def test_a_key_without_the_expected_effect_brings_one_warning(line, warning):
    (said,) = read(line).warnings
    assert said.startswith("zoo.cfg:3: ")
    assert warning in said


def test_warnings_of_missing_protection_come_last():
    warnings = read("admin.forceHttps=true\nenforceQuota=yes\ncolour=red").warnings
    assert [each.split()[1] for each in warnings] == ["enforceQuota", "colour", "admin.forceHttps"]


@pytest.mark.parametrize(
    "line",
    [
        "enforce.auth.enabled=1",
        "sessionRequireClientSASLAuth=1",
        "audit.enable=on",
        "ssl.crl=1",
        "ssl.quorum.hostnameVerification=On",
    ],
)
def test_a_protection_that_zookeeper_reads_as_off_is_refused(line):
    """On would lock out the clients of a ZooKeeper's user, off would let in strangers."""
    with pytest.raises(ConfigError, match="zoo.cfg:3: .* must be true or false, not .*: ZooKeeper"):
        read(line)


def test_yes_and_no_mean_what_they_say():
    config = read(
        f"enforceQuota=yes\ndb.autocreate=No\nleaderServes=false\nskipACL=true\n{THREE}", 1
    )
    assert config.enforce_quota
    assert not config.ensemble_autocreate
    assert not config.leader_serves
    assert not config.access.skip_acl, "it opens everything, so it has to be written exactly"


@pytest.mark.parametrize(
    "line",
    [
        "forceSync=yes",
        "sslQuorum=false",
        "forceSync=true",
        "ssl.hostnameVerification=true",
        "ssl.hostnameVerification=false",
        "ssl.clientHostnameVerification=false",
        "ssl.authProvider=x509",
        "skipACL=no",
        "admin.enableServer=false",
        "enforceQuota=no",
        "digest.enabled=yes",
        "tcpKeepAlive=no",
        "admin.serverPort=8081",
        "admin.serverAddress=::1",
        "admin.snapshot.enabled=false",
        "metricsProvider.exportJvmInfo=true",
        "metricsProvider.className=org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
        f"metricsProvider.className={PROMETHEUS}",
    ],
)
def test_a_key_that_asks_for_what_zkpy_does_brings_no_warning(line):
    assert read(line).warnings == ()


def test_unknown_keys_are_kept_as_properties():
    assert read("colour=red").given.lines["colour"].value == "red"


def test_a_relative_data_directory_brings_a_warning(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    found = parse(read_properties("dataDir=data\nclientPort=1", "f"), "f")
    assert found.data_dir == str(tmp_path / "data")
    assert "f:1: dataDir is a relative path" in found.warnings[0]
    assert parse(read_properties("dataDir=./data\nclientPort=1", "f"), "f").warnings == ()


def test_no_key_is_in_two_tables():
    assert not set(KEYS) & set(ignored.IGNORED)


def test_keys_of_the_administrators_guide_are_known():
    """A sample of each of its sections; unknown ones would be warned of as such."""
    keys = """
    advancedFlowControlEnabled audit.impl.class authProvider.sasl cnxTimeout
    commitLogCount commitProcessor.numWorkerThreads connectToLearnerMasterLimit
    connectionDropIncrease digest.enabled
    emulate353TTLNodes fastleader.maxNotificationInterval fips-mode flushDelay jvm.pause.monitor
    largeRequestThreshold leader.maxConcurrentSnapSyncs
    learner.asyncSending maxResponseCacheSize
    messageTracker.Enabled metricsProvider.workerShutdownTimeoutMs multiAddress.enabled
    netty.server.earlyDropSecureConnectionHandshakes nio.numSelectorThreads
    observer.reconnectDelayMs observerMasterPort oraclePath
    ssl.quorum.handshakeDetectionTimeoutMillis
    quorum.cnxn.threads.size
    request_throttler.shutdownTimeout requestThrottleStallTime ssl.clientHostnameVerification
    serializeLastProcessedZxid.enabled
    snapshot.compression.method snapshot.trust.empty
    syncEnabled tcpKeepAlive throttledOpWaitTime txnLogSizeLimitInKb watchManagerName
    """.split()
    found = read("".join(f"{key}=other\n" for key in keys))
    assert [said for said in found.warnings if "not a known key" in said] == []
    assert len(found.warnings) == len(keys)


def test_keys_of_the_admin_server_and_metrics_take_effect():
    admin = read("").admin
    assert (admin.address, admin.address.port_line) == (ClientAddress("127.0.0.1", 8080), "")
    assert (admin.path, admin.idle_ms, admin.metrics) == ("/commands", 30_000, None)
    admin = read(
        "admin.serverPort=81\nadmin.serverAddress=localhost\nadmin.commandURL=/zk/do/\n"
    ).admin
    assert (admin.address, admin.path) == (ClientAddress("localhost", 81), "/zk/do")
    assert admin.address.port_line == "zoo.cfg:3: admin.serverPort=81"
    assert admin.address.host_line == "zoo.cfg:4: admin.serverAddress=localhost"
    assert read("admin.enableServer=false\nadmin.serverPort=81").admin.address is None
    line = f"metricsProvider.className={PROMETHEUS}"
    metrics = read(line).admin.metrics
    assert (metrics, metrics.port_line) == (ClientAddress("0.0.0.0", 7000), f"zoo.cfg:3: {line}")
    metrics = read(f"{line}\nmetricsProvider.httpHost=::\nmetricsProvider.httpPort=9").admin.metrics
    assert metrics == ClientAddress("", 9)
    assert metrics.port_line == "zoo.cfg:5: metricsProvider.httpPort=9"


@pytest.mark.parametrize("path", ["commands", "/", "/a b", "/<x>", "/a//b", "/a?b"])
def test_a_wrong_path_for_the_admin_server_is_refused(path):
    with pytest.raises(ConfigError, match="zoo.cfg:3: admin.commandURL must be a path"):
        read(f"admin.commandURL={path}")


def test_the_admin_server_may_not_take_the_path_of_the_metrics():
    for path in ("/metrics", "/metrics/"):
        assert "must be another path" in refusal(f"admin.commandURL={path}")


@pytest.mark.parametrize("key", ["admin.serverAddress", "metricsProvider.httpHost"])
@pytest.mark.parametrize("host", ["x" * 300, f"{'x' * 64}.org", "a b", "a..b", "a/b", "1:2:3"])
def test_a_wrong_host_for_http_is_refused(key, host):
    assert refusal(f"{key}={host}").startswith(f"zoo.cfg:3: {key}=")


@pytest.mark.parametrize(
    ("host", "is_loopback"),
    [
        ("127.0.0.1", True),
        ("127.9.9.9", True),
        ("::1", True),
        ("[::1]", True),
        ("0:0:0:0:0:0:0:1", True),
        ("LocalHost", True),
        ("zk.localhost", True),
        ("127.evil.com", False),
        ("localhost.evil.com", False),
        ("10.0.0.7", False),
        ("::", False),
    ],
)
def test_opening_the_admin_server_to_others_brings_a_warning(host, is_loopback):
    warnings = read(f"admin.serverAddress={host}").warnings
    assert len(warnings) == (0 if is_loopback else 1)


METRICS = f"metricsProvider.className={PROMETHEUS}\n"
MEMBERS = "server.1=zk1:8080:1\nserver.2=zk2:3:4;2181\nserver.3=zk1:5:6;8082\n"


@pytest.mark.parametrize(
    ("text", "server_id", "use"),
    [
        ("clientPort=8080", None, "the client"),
        ("clientPort=8080\nclientPortAddress=127.0.0.1", None, "the client"),
        (METRICS + "metricsProvider.httpPort=8080", None, "the metrics"),
        ("quorumListenOnAllIPs=true\n" + MEMBERS, 1, "server.1's"),
        ("admin.serverAddress=zk1\n" + MEMBERS, 1, "server.1's"),
        ("server.1=localhost:1:2\nserver.2=localhost:3:4;8080", 1, "server.2's"),
        (MEMBERS, 2, None),
        ("clientPort=8080\nclientPortAddress=10.0.0.7", None, None),
    ],
)
def test_an_admin_port_that_no_line_names_gives_way(text, server_id, use):
    found = read(text, server_id)
    said = [each for each in found.warnings if "starting without the admin server" in each]
    if use is None:
        assert found.admin.address is not None and said == []
    else:
        assert found.admin.address is None
        assert said[0].startswith(
            f"zoo.cfg: starting without the admin server: 8080 is {use} port. Set admin.serverPort"
        )


@pytest.mark.parametrize(
    ("text", "server_id", "said"),
    [
        ("admin.serverPort=2181", None, "3: admin.serverPort=2181: 2181 is also the client port"),
        (
            "metricsProvider.httpPort=2181\n" + METRICS,
            None,
            "3: metricsProvider.httpPort=2181: 2181 is also the client port",
        ),
        (
            "clientPort=7000\n" + METRICS,
            None,
            f"4: {METRICS.strip()}: 7000 is also the client port",
        ),
        (
            "admin.serverPort=7000\n" + METRICS,
            None,
            "3: admin.serverPort=7000: 7000 is also the metrics port",
        ),
        (
            "admin.serverAddress=zk1\nadmin.serverPort=8082\n" + MEMBERS,
            1,
            "4: admin.serverPort=8082: 8082 is also server.3's port",
        ),
    ],
)
def test_a_named_port_for_http_must_have_no_other_use(text, server_id, said):
    assert refusal(text, server_id).startswith(f"zoo.cfg:{said}: choose")


def test_without_a_port_the_catalogs_other_keys_bring_a_warning():
    found = read("catalogDnsPort=8600\ncatalogPath=/a\n")
    assert found.catalog == Catalog()
    assert found.warnings == (
        "zoo.cfg:3: catalogDnsPort has no effect without consulPort",
        "zoo.cfg:4: catalogPath has no effect without consulPort",
    )


CONSUL = (
    "{0}Port=8500\n{0}Address=10.0.0.1\n{0}DnsPort=8600\n{0}Https=false\n{0}Path=/a\n"
    "{0}CheckNetworks=10.0.0.0/8\n{0}Datacenter=a\n{0}Datacenters=b=zk4:8500\n{0}TokenFile=/t\n"
)


def test_consuls_keys_have_two_names():
    present, former = CONSUL.format("consul"), CONSUL.format("catalog")
    assert len(present.split()) == len({key.name for key in KEYS.values() if key.former})
    for text in (former, present + former):
        assert read(text).catalog == read(present).catalog != Catalog()
        assert read(text).warnings == read(present).warnings == ()
    assert read("catalogPort=8500\nconsulDnsPort=8600").catalog.dns.port == 8600
    assert "did you mean consulPort?" in read("consulport=8500").warnings[0]


def test_two_names_of_a_key_must_agree():
    assert refusal("catalogPort=8500\nconsulPort=8501") == (
        "zoo.cfg:4: consulPort=8501: catalogPort is another name for this key, and has the value "
        "8500 (zoo.cfg:3): use only one of the two names"
    )


@pytest.mark.parametrize("name", ["ZOO_CONSUL_PORT", "ZOO_CATALOG_PORT", "ZOO_CFG_CONSUL_PORT"])
def test_variables_take_both_names(name):
    options = images.read_variables({name: "8500"}).settings
    assert standalone("/data", options=options).catalog.address.port == 8500


@pytest.mark.parametrize(
    ("more", "host"),
    [
        ("tickTime=2000", "127.0.0.1"),
        ("clientPortAddress=0.0.0.0", "0.0.0.0"),  # as in a container
        ("metricsProvider.httpHost=10.0.0.1", "10.0.0.1"),
    ],
)
def test_without_a_zoo_cfg_metrics_stay_on_loopback_like_clients(more, host):
    options = map(option_setting, (f"metricsProvider.className={PROMETHEUS}", more))
    assert standalone("/data", options=options).admin.metrics == ClientAddress(host, 7000)


@pytest.mark.parametrize(
    ("more", "host"),
    [
        ("tickTime=2000", "127.0.0.1"),
        ("clientPortAddress=0.0.0.0", ""),  # as in a container
        ("secureClientPortAddress=10.0.0.1", "10.0.0.1"),
    ],
)
def test_without_a_zoo_cfg_the_tls_port_stays_on_loopback_like_the_plain_one(more, host):
    stores = "ssl.keyStore.location=/own.pem", "ssl.trustStore.location=/ca.pem"
    options = map(option_setting, ("secureClientPort=2281", *stores, more))
    assert standalone("/data", options=options).secure == ClientAddress(host, 2281)


def test_port_0_never_clashes():
    found = read(f"clientPort=0\nadmin.serverPort=0\n{METRICS}metricsProvider.httpPort=0\n")
    assert found.admin.address is not None and found.admin.metrics is not None


# --- the ensemble ---------------------------------------------------------------------

ONE = "server.1=zk1:2888:3888;2181"
THREE = """
server.1=zk1:2888:3888;2181
server.2=zk2:2888:3888:participant;10.0.0.2:2182
server.3=[fd00::3]:2888:3888:observer
"""


def test_server_lines_are_parsed():
    found = read(THREE, 1)
    one, two, three = found.servers
    assert one.addresses == (PeerAddress("zk1", 2888, 3888),)
    assert one.client == ClientAddress(ANY_ADDRESS, 2181)
    assert two.client == ClientAddress("10.0.0.2", 2182)
    assert three.addresses == (PeerAddress("fd00::3", 2888, 3888),)
    assert (three.observer, three.client) == (True, None)
    assert two.text == "zk2:2888:3888:participant;10.0.0.2:2182"
    assert (found.server_id, found.observer) == (1, False)


def test_server_with_several_addresses():
    spec = parse_server(1, "a:1:2:observer|[::1]:3:4:OBSERVER;[::1]:5")
    assert spec.addresses == (PeerAddress("a", 1, 2), PeerAddress("::1", 3, 4))
    assert (spec.observer, spec.client) == (True, ClientAddress("::1", 5))


@pytest.mark.parametrize(
    "value",
    [
        "",
        "host",
        "host:1",
        "host:1:x",
        ":1:2",
        "host:1:70000",
        "host:1:2:king",
        "host:1:2:observer:5",
        "host:1:2;",
        "host:1:2;a:b:3",
        "a:1:2:observer|b:1:2:participant",
    ],
)
def test_bad_server_lines_are_refused(value):
    assert refusal(f"server.1={value}", 1).startswith("zoo.cfg:3: server.1")


@pytest.mark.parametrize(
    ("text", "server_id", "complaint"),
    [
        ("server.x=h:1:2", 1, "the key must be server.N with a whole number N"),
        ("server.256=h:1:2", 1, "server ids go from 0 to 255"),
        (THREE, None, "/data/myid: no such file"),
        (THREE, 4, "myid says that this is server 4, but no line begins with"),
        ("server.1=h:1:2:observer", 1, "all servers are observers"),
        ("server.1=h:1:2;2182", 1, "clientPort=2181: the line server.1 says *:2182"),
        ("server.1=h:1:2\ngroup.1=1:2", 1, "there is no server.2"),
        ("server.1=h:1:2\nweight.2=1", 1, "there is no server.2"),
        ("server.1=h:1:2\nweight.1=x", 1, "a whole number, 0 or more"),
        (
            THREE + "weight.1=0\nweight.2=0\nweight.3=0",
            1,
            "zoo.cfg:8: weight.2=0: no voter has a weight above 0",
        ),
        ("server.1=h:1:2\ngroup.1=x", 1, "must be server ids like 1:2:3"),
        (THREE + "group.1=1", 1, "no group line contains this server"),
        (THREE + "group.1=1:2\ngroup.2=2:3", 1, "server 2 is in two groups"),
    ],
)
def test_bad_ensembles_are_refused(text, server_id, complaint):
    assert complaint in refusal(text, server_id)


@pytest.mark.parametrize("host", ["0.0.0.0", "[::]", "*"])
def test_with_reconfig_a_server_line_must_name_a_machine(host):
    """It would be in the founding's configuration, by which the members look for each other."""
    lines = f"server.1={host}:2888:3888;2181\nserver.2=b:2888:3888;2181"
    assert read(lines, 1).servers[0].addresses[0].host == host.strip("[]")
    refused = refusal(f"reconfigEnabled=true\n{lines}", 1)
    assert refused.startswith(
        f"zoo.cfg:4: server.1={host}:2888:3888;2181: {host.strip('[]')} names"
    )
    assert "quorumListenOnAllIPs=true" in refused


def test_with_reconfig_a_line_without_client_address_brings_a_warning():
    lines = "server.1=a:2888:3888\nserver.2=b:2888:3888;2181\nserver.3=c:2888:3888:observer"
    assert read(lines, 1).warnings == ()
    warned = read(f"{lines}\nreconfigEnabled=true", 1).warnings
    assert [each.partition(" (")[0] for each in warned] == [
        "zoo.cfg:3: server.1 has no client address",
        "zoo.cfg:5: server.3 has no client address",
    ]


APART = "server.1=h:1:2;5\nserver.2=h:3:4;6"


@pytest.mark.parametrize(
    ("second", "taken"),
    [
        ("h:1:4;6", "h:1 (TCP)"),
        ("H:3:2;6", "h:2 (UDP)"),
        ("h:3:4;5", "h:5 (TCP)"),
        ("h:5:4;6", "h:5 (TCP)"),
        ("h:3:4|h:7:2;6", "h:2 (UDP)"),
        ("g:3:4;h:5", "h:5 (TCP)"),
    ],
)
def test_two_servers_at_one_address_are_refused(second, taken):
    assert read(f"clientPort=5\n{APART}", 1).servers[1].client == ClientAddress(ANY_ADDRESS, 6)
    text = f"clientPort=5\n{APART.partition('server.2')[0]}server.2={second}"
    assert refusal(text, 1) == (
        f"zoo.cfg:5: server.2={second}: {taken} belongs to server.1 (zoo.cfg:4): each server "
        "needs ports of its own"
    )


@pytest.mark.parametrize("second", ["g:1:2;5", "h:3:1;6", "0.0.0.0:1:2;6", "h:3:2181;6"])
def test_equal_ports_on_other_hosts_or_protocols_are_accepted(second):
    """Elsewhere, or the one TCP and the other UDP."""
    read(f"clientPort=5\nserver.1=h:1:2;5\nserver.2={second}", 1)


@pytest.mark.parametrize(
    ("more", "use"),
    [
        ("server.1=h:2181:3", "quorum"),
        ("server.1=h:3:2181", "election"),
        ("clientPortAddress=127.0.0.1\nserver.1=localhost:2181:3", "quorum"),
        ("clientPortAddress=10.0.0.1\nserver.1=0.0.0.0:2181:3", "quorum"),
        ("clientPortAddress=10.0.0.1\nquorumListenOnAllIPs=true\nserver.1=h:2181:3", "quorum"),
    ],
)
def test_the_client_port_may_not_be_a_port_for_members(more, use):
    assert refusal(more, 1) == (
        f"zoo.cfg:2: clientPort=2181: 2181 is also the {use} port of server.1: clients need "
        "another port"
    )


def test_the_client_port_in_the_server_line_may_not_be_the_quorum_port():
    assert refusal("server.1=h:2181:3;2181", 1).startswith(
        "zoo.cfg:3: server.1=h:2181:3;2181: 2181 is also the quorum port of server.1"
    )


def test_one_port_at_two_addresses_is_accepted():
    found = read("clientPortAddress=10.0.0.1\nserver.1=10.0.0.2:2181:3", 1)
    assert found.client == ClientAddress("10.0.0.1", 2181)


def test_groups_and_weights_are_parsed():
    found = read(THREE + "group.1=1:2\ngroup.2=3\nweight.1=2\nweight.3=0", 3)
    assert found.membership.groups == {1: 1, 2: 1, 3: 2}
    assert found.membership.weights == {1: 2, 3: 0}
    assert found.observer


def test_own_line_gives_the_client_port():
    text = "dataDir=/data\nserver.1=h:1:2;127.0.0.1:4000"
    found = parse(read_properties(text, "f"), "f", 1)
    assert found.client == ClientAddress("127.0.0.1", 4000)


def test_the_role_in_the_server_line_wins_over_peer_type():
    found = read("peerType=participant\nserver.1=a:1:2:observer\nserver.2=b:1:2", 1)
    assert found.observer
    assert found.warnings == ("zoo.cfg:3: peerType contradicts server.1, which wins",)


# --- files and options ----------------------------------------------------------------


@pytest.fixture
def zoo(tmp_path):
    (tmp_path / "data").mkdir()
    path = tmp_path / "zoo.cfg"
    path.write_text(f"dataDir={tmp_path / 'data'}\nclientPort=2181\n")
    return path


def test_load_reads_zoo_cfg_and_myid(zoo):
    (zoo.parent / "data" / "myid").write_text("7\n")
    found = load(str(zoo))
    assert (found.server_id, found.source) == (7, str(zoo))
    assert found.limits.tick_ms == 3000  # ZooKeeper's, where the file does not say


def test_a_myid_that_is_no_number_is_refused(zoo):
    (zoo.parent / "data" / "myid").write_text("seven")
    with pytest.raises(
        ConfigError, match=r'data/myid: must be a number from 0 to 255, not "seven"'
    ):
        load(str(zoo))


@pytest.mark.parametrize("servers", ["", "server.1=a:1:2\n"])
def test_a_myid_of_thousands_of_digits_is_one_line_for_the_operator(zoo, servers):
    (zoo.parent / "data" / "myid").write_text("9" * 5000)
    zoo.write_text(zoo.read_text() + servers)
    with pytest.raises(ConfigError, match=r"data/myid: must be a number from 0 to 255"):
        load(str(zoo))


@pytest.mark.parametrize("text", ["-1", "256", "+7"])
def test_a_server_alone_needs_no_myid_that_makes_sense(zoo, text):
    """ZooKeeper takes any number; members have to have one of theirs."""
    (zoo.parent / "data" / "myid").write_text(text)
    assert load(str(zoo)).server_id is None
    zoo.write_text(zoo.read_text() + "server.1=a:1:2\n")
    with pytest.raises(ConfigError, match=r"data/myid: must be a number from 0 to 255"):
        load(str(zoo))


def test_a_missing_zoo_cfg_is_named():
    with pytest.raises(
        ConfigError, match=rf"^/none/zoo.cfg: cannot read the file: {os_messages.ENOENT}"
    ):
        load("/none/zoo.cfg")


def test_a_comment_in_latin_1_is_accepted(zoo):
    zoo.write_bytes("# für uns\n".encode("latin-1") + zoo.read_bytes())
    found = load(str(zoo))
    assert (found.client, found.warnings) == (ClientAddress(ANY_ADDRESS, 2181), ())


def test_a_value_in_latin_1_is_read_as_java_reads_it_with_a_warning(zoo):
    zoo.write_bytes(zoo.read_bytes() + "dataLogDir=/größe\n".encode("latin-1"))
    found = load(str(zoo))
    assert found.log_dir == "/größe"
    assert found.warnings == (
        f"{zoo}:3: dataLogDir is not in UTF-8 and was read as Latin-1, as Java does: "
        "save the file as UTF-8",
    )


def test_a_value_in_another_code_page_is_refused_at_its_line(zoo):
    zoo.write_bytes(zoo.read_bytes() + "dataLogDir=“/data”\n".encode("cp1252"))
    with pytest.raises(ConfigError, match=r"zoo.cfg:3: the line is not in UTF-8: save the file"):
        load(str(zoo))


FORMS = {
    "a byte-order mark": lambda text: text.encode("utf-8-sig"),
    "Windows' line ends": lambda text: text.replace("\n", "\r\n").encode(),
    "an old Mac's line ends": lambda text: text.replace("\n", "\r").encode(),
    "UTF-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "big-endian UTF-16": lambda text: b"\xfe\xff" + text.encode("utf-16-be"),
}


@pytest.mark.parametrize("form", FORMS)
def test_all_files_may_be_saved_by_any_editor(zoo, form):
    save = FORMS[form]
    dynamic, data = zoo.with_name("members"), zoo.parent / "data"
    dynamic.write_bytes(save("server.7=a:1:2;2181\nserver.8=b:1:2\n"))
    (data / "myid").write_bytes(save("7\n"))
    zoo.write_bytes(save(zoo.read_text() + f"# für uns\ndynamicConfigFile={dynamic}\n"))
    found = load(str(zoo))
    assert (found.server_id, len(found.servers), found.warnings) == (7, 2, ())


@pytest.mark.parametrize(
    ("lines", "refused"),
    [
        ("clientPortAddress=zk-0..svc", True),
        ("admin.serverAddress=zk-0..svc", True),
        ("server.1=zk-0..svc:1:2\nserver.2=b:1:2\nserver.3=c:1:2", True),
        ("server.1=a:1:2\nserver.2=zk-0..svc:1:2\nserver.3=c:1:2", False),
    ],
)
def test_a_wrong_host_name_is_named_with_its_line(lines, refused):
    said = refusal(lines, 1) if refused else read(lines, 1).warnings[0]
    assert said.startswith("zoo.cfg:3: " if refused else "zoo.cfg:4: ")
    assert '"zk-0..svc" is not a host name: a part between its dots is empty' in said


def test_server_lines_come_from_the_dynamic_file(zoo):
    dynamic = zoo.with_name("zoo.cfg.dynamic.100000000")
    dynamic.write_text("server.1=a:1:2;2181\nversion=100000000\n")
    zoo.write_text(zoo.read_text() + f"dynamicConfigFile={dynamic}\n")
    (zoo.parent / "data" / "myid").write_text("1")
    assert load(str(zoo)).servers[0].server_id == 1
    dynamic.write_text("snapCount=1")
    with pytest.raises(ConfigError, match=r"dynamic.100000000:1: snapCount=1: only server.N"):
        load(str(zoo))
    zoo.write_text(zoo.read_text() + "server.1=a:1:2\n")
    with pytest.raises(
        ConfigError,
        match=r"zoo.cfg:4: .* this line belongs in",
    ):
        load(str(zoo))


def test_a_client_port_that_a_reconfig_changed_wins_over_the_file(zoo):
    """The server keeps the dynamic file up to date, and never writes zoo.cfg."""
    (zoo.parent / "data" / "myid").write_text("1")
    zoo.with_name("members").write_text("server.1=a:1:2;2182\n")
    zoo.write_text(zoo.read_text() + f"dynamicConfigFile={zoo.with_name('members')}\n")
    found = load(str(zoo))
    assert found.client == ClientAddress(ANY_ADDRESS, 2182)
    assert found.warnings == (
        f"{zoo.with_name('members')}:1: clients are served on *:2182, not on the port in {zoo}",
    )


def test_options_win_over_the_file(zoo):
    found = load(
        str(zoo), [option_setting("zookeeper.clientPort=9"), option_setting("snapCount=8")]
    )
    assert (found.client, found.limits.snap_entries) == (ClientAddress(ANY_ADDRESS, 9), 8)
    assert found.warnings == (f"-D: clientPort replaces the value at {zoo}:2",)


def test_an_option_without_a_value_has_an_empty_one_as_in_java():
    found = standalone("/data", options=[option_setting("com.sun.management.jmxremote")])
    assert found.given.lines["com.sun.management.jmxremote"].value == ""


@pytest.mark.parametrize("text", ["", "=value", "zookeeper.=x"])
def test_an_option_without_a_key_is_refused(text):
    with pytest.raises(ConfigError, match="write key=value"):
        option_setting(text)


def test_a_wrong_value_of_an_option_is_named():
    with pytest.raises(ConfigError, match=r"^-D: snapCount must be a whole number of transactions"):
        standalone("/data", options=[option_setting("snapCount=x")])


def test_a_server_without_a_zoo_cfg_listens_on_loopback(tmp_path):
    found = standalone(str(tmp_path / "new"), 4000)
    assert found.client == ClientAddress("127.0.0.1", 4000)
    assert found.data_dir == str(tmp_path / "new")
    assert (found.server_id, found.limits, found.warnings) == (None, Limits(), ())


def test_options_change_a_server_without_a_zoo_cfg(tmp_path):
    (tmp_path / "myid").write_text("3")
    options = [f"dataDir={tmp_path}", "clientPortAddress=0.0.0.0", "tickTime=500"]
    found = standalone("elsewhere", options=map(option_setting, options))
    assert found.data_dir == str(tmp_path)
    assert found.client == ClientAddress("0.0.0.0", 2181)
    assert (found.server_id, found.limits.tick_ms, found.warnings) == (3, 500, ())

"""JAAS files: what Java 17 reads, and where this reader is stricter; and the users in them."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkpy.base.errors import ConfigError
from zkpy.cli.serve import build_config
from zkpy.config import load
from zkpy.config.access import KerberosLogin
from zkpy.config.jaas import _Token, parse_jaas
from zkpy.config.sasl import DIGEST_MODULE, read_users

PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
KERBEROS = "com.sun.security.auth.module.Krb5LoginModule"


def options(text):
    """The options of the only login module in the section Server."""
    (module,) = parse_jaas(text, "jaas.conf")["Server"]
    assert module.name == DIGEST_MODULE
    return {key: option.value for key, option in module.options.items()}


def server(written):
    return f"Server {{ {DIGEST_MODULE} required {written}; }};"


def test_users_of_a_jaas_file_are_read():
    text = f"""
        // who may come in
        Server {{
            {DIGEST_MODULE} required
            user_super="adminsecret"
            user_bob="bobsecret";
        }};
        /* of no concern
           to the server */
        Client {{ {DIGEST_MODULE} required username="bob" password="bobsecret"; }};
    """
    assert options(text) == {"user_super": "adminsecret", "user_bob": "bobsecret"}
    assert list(parse_jaas(text, "jaas.conf")) == ["Server", "Client"]


@pytest.mark.parametrize("text", ["", " \n", "// only\n/* this */", "\ufeff"])
def test_a_file_of_comments_has_no_sections(text):
    assert parse_jaas(text, "jaas.conf") == {}


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("", {}),
        ("user_a=abc-d.e$f_g*h", {"user_a": "abc-d.e$f_g*h"}),
        ("user_a = \"x\"\n\nuser_b\r\n=\r\n'y'".replace("'", '"'), {"user_a": "x", "user_b": "y"}),
        ('"user_a@B"="x"', {"user_a@B": "x"}),
        (r'user_a="x\"y\\z\tq\101\60"', {"user_a": 'x"y\\z\tqA0'}),
        ('user_a="a$b{c} //d /*e*/ #;}="', {"user_a": "a$b{c} //d /*e*/ #;}="}),
        ('user_ä="ö日"', {"user_ä": "ö日"}),
        ('user_a="x" // c\n user_b="y" /* z */', {"user_a": "x", "user_b": "y"}),
        ('user_a=""', {"user_a": ""}),
        # White space is that of ASCII: anything else may be a part of a password.
        ("user_a=b\xa0c user_d=\u2003e", {"user_a": "b\xa0c", "user_d": "\u2003e"}),
    ],
)
def test_options_as_java_reads_them(written, expected):
    assert options(server(written)) == expected


def test_sections_and_flags():
    found = parse_jaas(f'"Server" {{ {DIGEST_MODULE} REQUIRED; A.B optional a=b; }}; B {{ }};', "f")
    assert [module.name for module in found["Server"]] == [DIGEST_MODULE, "A.B"]
    assert found["B"] == ()


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("# who\n" + server(""), "jaas.conf:1: comments begin with //, not with #"),
        (server("\nuser_a=123"), "jaas.conf:2: put this into double quotes"),
        (server("user_a=a@b"), "jaas.conf:1: put this into double quotes"),
        (server('user_a@B="x"'), "jaas.conf:1: put this into double quotes"),
        (server("user_a='x'"), "jaas.conf:1: put this into double quotes"),
        (server('user_a="x", user_b="y"'), "jaas.conf:1: put this into double quotes"),
        (server('user_a="x\ny"'), "jaas.conf:1: this string does not end on its line"),
        (server("user_a"), "jaas.conf:1: expected ="),
        (server('user_a="1"\nuser_a="2"'), "jaas.conf:2: user_a is given twice"),
        (server('\n/* user_a="1";\n}; //'), "jaas.conf:2: this comment is not closed"),
        ("/*/", "jaas.conf:1: this comment is not closed"),
        (server('user_a="1" / user_b="2"'), "jaas.conf:1: put this into double quotes"),
        (server("user_a=b\x85"), "jaas.conf:1: put this into double quotes"),
        (server("") + "\n" + server(""), "jaas.conf:2: the section Server is there twice"),
        (f'Server {{ {DIGEST_MODULE} user_a="1"; }};', "one of required, requisite"),
        (
            f'Server {{ {DIGEST_MODULE} required user_a="x" }};',
            "expected an option like key=",
        ),
        (f"Server {{ {DIGEST_MODULE} required; }}", "jaas.conf:1: the file ends, but ; is missing"),
        ("Server", "jaas.conf:1: the file ends, but { is missing"),
        ("{ };", "jaas.conf:1: expected the name of a section"),
    ],
)
def test_a_wrong_jaas_file_is_refused_with_its_line(text, why):
    with pytest.raises(ConfigError) as refused:
        parse_jaas(text, "jaas.conf")
    assert why in str(refused.value)


@pytest.mark.parametrize(
    "written", ['="hush-hush"', 'user_a="hush-hush', 'user_a "hush-hush"', 'user_a="hush-hush" =']
)
def test_an_error_shows_no_password(written):
    with pytest.raises(ConfigError) as refused:
        parse_jaas(server(written), "jaas.conf")
    assert "hush" not in str(refused.value)


@given(st.text(alphabet='aS{}=;"\\/* \n$1@é#', max_size=60))
def test_any_text_is_read_or_refused(text):
    with contextlib.suppress(ConfigError):
        assert isinstance(parse_jaas(text, "jaas.conf"), dict)


@given(st.text(st.characters(exclude_characters="\r\n", exclude_categories=["Cs"]), min_size=1))
def test_a_quoted_password_comes_back(password):
    quoted = password.replace("\\", "\\\\").replace('"', '\\"')
    assert options(server(f'user_a="{quoted}"')) == {"user_a": password}


# --- users ---------------------------------------------------------------------------


@pytest.fixture
def jaas(tmp_path):
    return write(tmp_path / "jaas.conf", server('user_super="adminsecret" user_bob="bobsecret"'))


def write(path, text, mode=0o600):
    path.write_text(text, encoding="utf-8")
    path.chmod(mode)
    return path


def config(jaas, *options):
    return without_file(jaas.parent, f"java.security.auth.login.config={jaas}", *options)


def without_file(directory, *options):
    return build_config(None, None, str(directory / "data"), options)


@pytest.mark.parametrize("prefix", ["", "zookeeper."])
def test_the_users_of_a_zoo_cfg(jaas, prefix):
    cfg = write(
        jaas.parent / "zoo.cfg",
        f"dataDir={jaas.parent}/data\nclientPort=2181\n{PROVIDER}\n"
        f"{prefix}java.security.auth.login.config={jaas}\n{prefix}superUser.1=bob\nsuperUser=super\n"
        f"{prefix}allowSaslFailedClients=true\ntickTime=2000",
    )
    found = build_config(str(cfg), None, None, ())
    assert found.access.sasl_users == {"super": "adminsecret", "bob": "bobsecret"}
    assert set(found.access.sasl_super_users) == {"bob", "super"}
    assert found.access.sasl and found.access.sasl_keeps_failed
    assert ["ZooKeeper ignores this line" in each for each in found.warnings] == (
        [True] * 3 if prefix else []
    )


def test_an_empty_jaas_file_is_accepted(jaas):
    """ZooKeeper needs such a file even without users; with the provider, users are expected."""
    found = config(write(jaas, "", 0o644))
    assert (found.access.sasl_users, found.warnings) == ({}, ())
    (said,) = config(jaas, PROVIDER, "superUser=bob").warnings
    assert said == f"{jaas}: no client can authenticate by SASL: the file is empty"


def test_a_provider_without_users_brings_a_warning(tmp_path):
    (said,) = without_file(tmp_path, PROVIDER).warnings
    assert "no client can authenticate by SASL" in said


@pytest.mark.parametrize(
    "option",
    ["superUser", "superUser.1", "SASLAuthenticationProvider.superPassword"],
)
def test_settings_for_users_without_a_file_bring_a_warning(tmp_path, option):
    (said,) = without_file(tmp_path, f"{option}=hush").warnings
    assert said == (
        f"the command line: {option} has no effect without java.security.auth.login.config"
    )


def test_allow_sasl_failed_clients_without_a_file_brings_a_warning(tmp_path):
    (said,) = without_file(tmp_path, "allowSaslFailedClients=true").warnings
    assert "allowSaslFailedClients has no effect without java.security" in said
    assert len(without_file(tmp_path, "allowSaslFailedClients=false", PROVIDER).warnings) == 1


def test_an_unknown_super_user_brings_a_warning(jaas):
    (said,) = config(jaas, PROVIDER, "superUser=bob", "superUser.2=hush").warnings
    assert said == f"the command line: superUser.2 has no effect: {jaas} has no such user"


def test_users_without_the_provider_bring_a_warning(jaas):
    (said,) = config(jaas).warnings
    assert "no ACL can name them" in said and PROVIDER in said


@pytest.mark.parametrize("missing", [False, True])
def test_only_serve_reads_the_jaas_file(jaas, missing):
    """The file is another user's, or given to the server by an option alone."""
    named = f"java.security.auth.login.config={jaas.parent}/nothing\n" if missing else ""
    text = f"dataDir={jaas.parent}/data\nclientPort=2181\n{PROVIDER}\n{named}"
    cfg = write(jaas.parent / "zoo.cfg", f"{text}sessionRequireClientSASLAuth=true\n")
    assert load(str(cfg)).access.required_schemes == ("sasl",)
    with pytest.raises(
        ConfigError, match="cannot read the file" if missing else "there are no users"
    ):
        build_config(str(cfg), None, None, ())


def test_the_section_can_be_chosen(jaas):
    write(jaas, f'Zk {{ {DIGEST_MODULE} required user_a="b"; }};')
    assert config(jaas, "sasl.serverconfig=Zk").access.sasl_users == {"a": "b"}
    (said,) = config(jaas, PROVIDER).warnings
    assert said == f"{jaas}: no section Server, only Zk: SASL is off"


def test_other_login_modules_are_refused(jaas):
    write(jaas, f'Server {{ {DIGEST_MODULE} required user_a="b";\n org.Ldap required x=true; }};')
    with pytest.raises(ConfigError, match=f"^{jaas}:2: org.Ldap: only {DIGEST_MODULE} and"):
        config(jaas)


SERVICE = "zookeeper/zk1@EXAMPLE.ORG"


def test_a_login_by_kerberos_names_the_servers_principal_and_keys(jaas):
    write(
        jaas,
        f"Server {{ {KERBEROS} required useKeyTab=true storeKey=true\n"
        f'keyTab="/etc/zk.keytab" principal="{SERVICE}"; }};',
    )
    found = config(jaas, PROVIDER, "superUser=ann")
    assert found.access.kerberos == KerberosLogin(SERVICE, "/etc/zk.keytab")
    assert found.access.sasl_users == {} and found.warnings == ()


@pytest.mark.parametrize(
    ("options", "why"),
    [
        (f'principal="{SERVICE}"', "needs the option keyTab"),
        ('keyTab="/k"', "needs the option principal"),
        ('keyTab="/k" principal="zookeeper"', "must look like zookeeper/HOST@REALM"),
        (f'keyTab="/k" principal="{SERVICE}"; {DIGEST_MODULE} required user_a="b"', "beside"),
    ],
)
def test_an_incomplete_login_by_kerberos_is_refused(jaas, options, why):
    write(jaas, f"Server {{ {KERBEROS} required {options}; }};")
    with pytest.raises(ConfigError, match=why):
        config(jaas)


@pytest.mark.parametrize("written", ['user_="x"', 'user_a=""'])
def test_a_user_without_name_or_password_is_refused(jaas, written):
    with pytest.raises(ConfigError, match="a user needs a name and a password"):
        config(write(jaas, server(written)))


def test_a_password_with_a_java_property_is_refused(jaas):
    """Nor judged where it is none: the client's section is its own business."""
    other = f'Client {{ {KERBEROS} required keyTab="${{user.home}}/k"; }};'
    found = config(write(jaas, server('user_a="b" x="${y}"') + other), PROVIDER)
    assert found.access.sasl_users == {"a": "b"}
    with pytest.raises(ConfigError, match=r"jaas.conf:1: user_a: \$\{\.\.\.\} is not replaced"):
        config(write(jaas, server('user_a="${user.dir}"')))


def test_a_warning_shows_no_piece_of_a_password(jaas):
    """Without quotes it ends early, and its rest is taken for an option."""
    found = config(write(jaas, server("user_bob=hun_ter pass=word")), PROVIDER)
    assert found.access.sasl_users == {"bob": "hun_ter"}
    assert found.warnings == (f"{jaas}:1: an option has no effect: only user_NAME does",)
    with pytest.raises(ConfigError, match=":1: an option is given twice"):
        config(write(jaas, server("user_bob=hun_ter pass=word pass=word")))


def test_a_user_in_two_modules_is_refused(jaas):
    module = f'{DIGEST_MODULE} required user_a="b"; '
    with pytest.raises(ConfigError, match="user_a is given twice"):
        config(write(jaas, f"Server {{ {module * 2} }};"))


def test_an_unreadable_jaas_file_is_named(jaas):
    with pytest.raises(ConfigError, match="cannot read the file"):
        config(jaas.parent / "nothing")
    with pytest.raises(ConfigError, match="must not contain a null character"):
        config(jaas.parent / "a\0b")
    jaas.write_bytes(b"\xff")
    with pytest.raises(ConfigError, match="jaas.conf:1: not UTF-8"):
        config(jaas)


def test_useless_options_and_open_permissions_bring_warnings(jaas):
    found = read_users(str(write(jaas, server('user_a="b" username=c'), 0o644)), "Server", None)
    assert found.warnings == [
        f"{jaas}:1: username has no effect: only user_NAME does",
        f"{jaas}: every user of this machine can read it: chmod 600 {jaas}",
    ]
    (said,) = read_users(str(write(jaas, server(""))), "Server", None).warnings
    assert "has no user" in said


def test_the_super_password_replaces_one_in_the_file(jaas):
    """The password alone creates no user, as in ZooKeeper 3.9.5."""
    key = "SASLAuthenticationProvider.superPassword"
    found = config(jaas, f"{key}=other")
    assert found.access.sasl_users == {"super": "other", "bob": "bobsecret"}
    found = config(write(jaas, server('user_bob="bobsecret"')), f"{key}=other")
    assert found.access.sasl_users == {"bob": "bobsecret"}
    assert [said for said in found.warnings if said.startswith(f"{key} has no effect")]


def test_sasl_can_be_required_of_all_clients(jaas):
    required = "sessionRequireClientSASLAuth=true"
    assert config(jaas, PROVIDER, required).access.required_schemes == ("sasl",)
    schemes = ("enforce.auth.enabled=true", "enforce.auth.schemes=sasl")
    assert config(jaas, PROVIDER, *schemes).access.required_schemes == ("sasl",)
    with pytest.raises(ConfigError, match=r"needs authProvider\.1="):
        config(jaas, required)
    with pytest.raises(ConfigError, match="there are no users"):
        config(write(jaas, ""), PROVIDER, required)


@pytest.mark.parametrize("text", ["", "A { };", "Server { };"])
def test_requiring_sasl_without_users_is_refused(jaas, text):
    """However often it is said; where there is another way there is a warning."""
    write(jaas, text)
    for schemes in ("sasl", "sasl,sasl"):
        with pytest.raises(ConfigError, match="there are no users"):
            config(jaas, PROVIDER, "enforce.auth.enabled=true", f"enforce.auth.schemes={schemes}")
    both = ("enforce.auth.enabled=true", "enforce.auth.schemes=sasl,digest")
    assert len(config(jaas, PROVIDER, *both).warnings) == 1


def test_passwords_are_not_shown(jaas):
    found = config(jaas, PROVIDER, "SASLAuthenticationProvider.superPassword=other-secret")
    users = read_users(str(jaas), "Server", "other-secret")
    module = parse_jaas(jaas.read_text(), "f")["Server"]
    token = _Token("text", "secret", "f:1")
    for shown in (repr(found), repr(users), repr(module), repr(token), *found.warnings):
        assert "secret" not in shown


@pytest.mark.parametrize(
    "key",
    [
        "SASLAuthenticationProvider.superPassword",
        "DigestAuthenticationProvider.superDigest",
    ],
)
def test_secrets_that_are_not_utf_8_are_refused(jaas, key):
    """Python decodes such bytes of a command line to surrogates.  If they were not refused here,
    they would end the start, or a later authentication, with an exception."""
    with pytest.raises(ConfigError) as refused:
        config(jaas, f"{key}=\udcff\udcfe")
    assert str(refused.value) == f"-D: {key} must be in UTF-8"


# --- members -----------------------------------------------------------------------------

MEMBERS = ("quorum.auth.enableSasl=true", "server.1=a:1:2", "server.2=b:1:2")
QUORUM = f"""
QuorumServer {{ {DIGEST_MODULE} required user_zk="a secret"; }};
QuorumLearner {{ {DIGEST_MODULE} required username="zk" password="a secret"; }};
"""


def members(jaas, text, *lines):
    write(jaas, text)
    return member(jaas.parent, f"java.security.auth.login.config={jaas}", *lines)


def member(directory, *lines):
    write(directory / "myid", "1")
    own = (f"dataDir={directory}", "clientPort=2181")
    cfg = write(directory / "zoo.cfg", "\n".join((*own, *MEMBERS, *lines)))
    return build_config(str(cfg), None, None, ())


def test_logins_of_members_are_read_from_sections_of_their_own(jaas):
    found = members(jaas, QUORUM)
    logins = found.members_access.logins
    assert (logins.users, logins.own) == ({"zk": "a secret"}, ("zk", "a secret"))
    assert found.warnings == () and not found.access.sasl_users and "a secret" not in repr(found)
    both = members(jaas, QUORUM + server('user_bob="b"'), PROVIDER)
    assert both.access.sasl_users == {"bob": "b"}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (server('user_a="b"'), "jaas.conf: no section QuorumServer, by which members authenticate"),
        (QUORUM.replace("QuorumLearner", "Learner"), "no section QuorumLearner.*QuorumServer, Le"),
        (QUORUM.replace("user_zk", "zk"), "no member can log in: add user_NAME"),
        (QUORUM.replace("password=", "word="), "needs the option password here"),
        (
            f"{QUORUM[: QUORUM.index('QuorumLearner')]}QuorumLearner {{ {KERBEROS} required; }};",
            "members need one and the same module in both sections",
        ),
    ],
    ids=["no section", "no learner", "no user", "no password", "two modules"],
)
def test_logins_that_cannot_work_end_the_start(jaas, text, why):
    with pytest.raises(ConfigError, match=why):
        members(jaas, text)


def test_logins_of_members_need_a_jaas_file(tmp_path):
    with pytest.raises(ConfigError, match=r"zoo.cfg:3: .*needs java.security.auth.login.config"):
        member(tmp_path)

"""Members authenticate each other by Kerberos, with the settings of ZooKeeper's guide."""

import time

import pytest

from tests.kerberos.kdc import REALM
from tests.server.processes import Members
from zkpy.config import parse_server
from zkpy.config.access import KerberosLogin
from zkpy.config.members_access import MembersAccess
from zkpy.config.principals import NoName
from zkpy.replica.zookeeper.digest_md5 import SaslError
from zkpy.server.members.addresses import Directory

pytestmark = pytest.mark.served
OWN = f"zkquorum/localhost@{REALM}"
ELSEWHERE = f"zkquorum/elsewhere@{REALM}"
STALE = f"zkquorum/stale@{REALM}"
TICKET_S = 3


@pytest.fixture(scope="module", autouse=True)
def keys(kdc):
    hosts = {each: each.partition("/")[2].partition("@")[0] for each in (OWN, ELSEWHERE, STALE)}
    return {each: kdc.make_keys(each, f"{host}.keytab") for each, host in hosts.items()}


def test_an_ensemble_goes_on_with_renewed_tickets(kdc, keys, tmp_path):
    """The first ones expire before the leader changes."""
    conf = (kdc.directory / "krb5.conf").read_text()
    limited = tmp_path / "krb5.conf"
    limited.write_text(conf.replace("[realms]", f"ticket_lifetime = {TICKET_S}s\n[realms]", 1))
    module = (
        "{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
        f'keyTab="{keys[OWN]}" useTicketCache=false debug=false principal="{OWN}"; }};\n'
    )
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(f"QuorumServer {module}QuorumLearner {module}")
    more = (
        "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n"
        "quorum.auth.serverRequireSasl=true\nquorum.cnxn.threads.size=20\n"
        "quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST\n"
        f"java.security.auth.login.config={jaas}\njava.security.krb5.conf={limited}\n"
    )
    ensemble = Members(tmp_path, 3, more=more)
    try:
        ensemble.start()
        expires = time.time() + TICKET_S
        client = ensemble.connect(ensemble.hosts)
        client.create("/a")
        while time.time() <= expires:
            time.sleep(0.1)
        leader = ensemble.find_leader()
        leader.end()
        leader.start()
        leader.until_serving()
        assert ensemble.connect(leader.hosts).exists("/a")
        warnings = [line for each in ensemble.all for line in each.lines if " log in" in line]
        assert warnings == []
    finally:
        ensemble.end()


class Pair:
    """Both ends of a login, in this process."""

    def __init__(self, accepting, own, service="zkquorum/_HOST"):
        from zkpy.server.members.tickets import Tickets

        self.tickets = Tickets(MembersAccess(service=service), (accepting, accepting))
        self.others = Tickets(MembersAccess(service=service), (accepting, own))
        hosts = {1: "localhost", 2: "localhost", 3: "elsewhere"}
        specs = [parse_server(n, f"{host}:{n}1:{n}2") for n, host in hosts.items()]
        self.directory = Directory(specs, 1, admits_joiners=True)

    async def log_in(self, host="localhost", claims=2):
        attempt, token = await self.others.begin(1, host)
        check = self.tickets.check(self.directory, claims)
        while not check.user:
            answer = check.respond(token)
            token = b"" if check.user else attempt.respond(answer)
        return check.key, attempt.finish(answer)


@pytest.fixture
def login(kdc, keys, monkeypatch):
    monkeypatch.setenv("KRB5_CONFIG", str(kdc.directory / "krb5.conf"))
    monkeypatch.setenv("KRB5RCACHETYPE", "none")
    return lambda principal: KerberosLogin(principal, str(keys[principal]))


async def test_both_ends_have_one_key(login):
    one, other = await Pair(login(OWN), login(OWN)).log_in()
    assert one == other and len(one) == 32


async def test_a_principal_stands_only_for_the_member_on_its_host(login):
    pair = Pair(login(OWN), login(ELSEWHERE))
    one, other = await pair.log_in(claims=3)
    assert one == other
    with pytest.raises(SaslError, match="add server.4 as an observer first"):
        await pair.log_in(claims=4)


@pytest.mark.parametrize(
    "principal", ["zkquorum/elsewhere@OTHER.ORG", f"HTTP/elsewhere@{REALM}", f"zkquorum@{REALM}"]
)
def test_another_realm_or_service_or_no_host_is_refused(login, principal):
    pair = Pair(login(OWN), login(OWN))
    with pytest.raises(NoName, match="is no member"):
        pair.tickets._find_member(pair.directory, 3, principal)


async def test_a_refused_member_is_told_of_with_the_cause(kdc, login):
    with pytest.raises(SaslError, match=f"{ELSEWHERE} is no member: the line server.2 names"):
        await Pair(login(OWN), login(ELSEWHERE)).log_in()
    with pytest.raises(SaslError, match="zkquorum/nowhere@.* not found in Kerberos database"):
        await Pair(login(OWN), login(OWN)).log_in("nowhere")
    kdc.run("kadmin.local", "-r", REALM, "cpw", "-randkey", STALE)
    with pytest.raises(SaslError, match="stale.keytab has old keys: export them again"):
        await Pair(login(OWN), login(STALE)).log_in()

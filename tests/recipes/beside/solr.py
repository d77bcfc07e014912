"""SolrCloud on three servers, while their leader and a node of Solr end."""

import contextlib
import json
import urllib.request
from urllib.error import URLError
from urllib.parse import urlencode

import pytest
from kazoo.client import KazooClient

from tests.maven import classpath
from tests.recipes.beside.programs import START_S, Java
from tests.recipes.faults import until
from zkpy.testing.realserver import HOST, RealEnsemble, free_ports

PROGRAM = "org.apache.solr:solr-core:9.10.1", "org.apache.solr:solr-test-framework:9.10.1"
SOLR_XML = """<solr><solrcloud>
  <str name="host">127.0.0.1</str><int name="hostPort">{port}</int>
  <str name="hostContext">solr</str><str name="zkHost">{hosts}</str>
</solrcloud></solr>"""
CONFIG = {
    "schema.xml": b"""<schema name="s" version="1.6">
  <fieldType name="string" class="solr.StrField"/>
  <fieldType name="long" class="solr.LongPointField" docValues="true"/>
  <field name="id" type="string" required="true"/><field name="_version_" type="long"/>
  <uniqueKey>id</uniqueKey>
</schema>""",
    "solrconfig.xml": b"""<config><luceneMatchVersion>9.12</luceneMatchVersion>
  <updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
  <requestHandler name="/select" class="solr.SearchHandler"/>
</config>""",
}


def ask(port, path, data=None, **query):
    """The answer to a request; None if there is none, or an error."""
    url = f"http://{HOST}:{port}/solr/{path}?{urlencode(query)}"
    body = data and json.dumps(data).encode()
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=START_S) as answer:
            return json.load(answer)
    except (URLError, ConnectionError):
        return None


def see_cluster(port):
    return ask(port, "admin/collections", action="CLUSTERSTATUS")["cluster"]


def find_leader(port):
    """The port of the node that leads the collection; a false value if there is none."""
    shards = see_cluster(port)["collections"]["c"]["shards"]
    replicas = shards["shard1"]["replicas"].values()
    leaders = [each for each in replicas if "leader" in each and each["state"] == "active"]
    return leaders and int(leaders[0]["node_name"].split(":")[1].removesuffix("_solr"))


@pytest.fixture
def ensemble(tmp_path):
    with RealEnsemble(tmp_path) as ensemble:
        client = KazooClient(ensemble.hosts)
        client.start()
        for name, text in CONFIG.items():
            client.create(f"/configs/c/{name}", text, makepath=True)
        client.stop()
        client.close()
        yield ensemble


@pytest.fixture
def nodes(ensemble, tmp_path):
    """Two nodes of Solr: their ports, and what stops each."""
    java = Java(classpath(*PROGRAM), tmp_path)
    source = __file__.replace("solr.py", "java/Solr.java")
    nodes = {port: contextlib.ExitStack() for port in free_ports(2)}
    with contextlib.ExitStack() as stack:
        for port, node in nodes.items():
            home = tmp_path / f"solr-{port}"
            home.mkdir()
            (home / "solr.xml").write_text(SOLR_XML.format(port=port, hosts=ensemble.hosts))
            stack.enter_context(node)
            node.enter_context(java.running(home.name, source, home, port))
        for port in nodes:
            until(lambda port=port: ask(port, "admin/info/system"), START_S)
        yield nodes


def test_solr_keeps_its_collection_when_servers_and_nodes_end(ensemble, nodes):
    first = next(iter(nodes))
    until(lambda: len(see_cluster(first)["live_nodes"]) == 2, START_S)
    options = {"numShards": 1, "replicationFactor": 2, "collection.configName": "c"}
    assert ask(first, "admin/collections", action="CREATE", name="c", **options)
    until(lambda: find_leader(first), START_S)
    assert ask(first, "c/update", [{"id": "1"}])

    ensemble.find_leader().kill()
    until(lambda: ask(first, "c/update", [{"id": "2"}]), START_S)

    led = find_leader(first)
    (other,) = nodes.keys() - {led}
    nodes[led].close()
    until(lambda: find_leader(other) == other, START_S)
    until(lambda: ask(other, "c/update", [{"id": "3"}], commit="true"), START_S)
    found = ask(other, "c/select", q="*:*", sort="id asc")
    assert [each["id"] for each in found["response"]["docs"]] == ["1", "2", "3"]

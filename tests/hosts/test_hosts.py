"""gunicorn, Celery, Django and FastAPI's TestClient run the programs of the guide to hosts."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from tests.hosts.conftest import need
from tests.pages import example
from tests.waiting import LIMIT_S
from zkpy.testing.realserver import HOST, free_ports

PATCH = example("docs/guides/programs/hosts.md", "monkey.patch_all()")
DJANGO = """
SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["sales.apps.SalesConfig"]
ROOT_URLCONF = "sales.urls"
"""
CELERY = """
broker_url = "filesystem://"
broker_transport_options = {
    "data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05
}
result_backend = "file://results"
worker_enable_remote_control = False
imports = ["failing"]
"""
FAILING = """
import coordination
from jobs import app
from zkpy.recipes.config import ConfigPublisher

@app.task
def conflict():
    publisher = ConfigPublisher(coordination.client, "/config/shop", coordination.Settings)
    publisher.publish(coordination.Settings(), expected=99)
"""
CALLER = """
import failing, jobs
from zkpy.recipes.config import ConfigPublisher, ConflictError
from coordination import Settings, client

def sell(count):
    return [each.get(60, interval=0.05) for each in [jobs.sell.delay() for _ in range(count)]]

sold = sell(6)
assert {each["rate"] for each in sold} == {2} and len({each["token"] for each in sold}) == 6, sold
client.start(60)
ConfigPublisher(client, "/config/shop", Settings).publish(Settings(3))
while {each["rate"] for each in sell(4)} != {3}:
    pass
why = failing.conflict.delay().get(60, interval=0.05, propagate=False)
assert (type(why), why.expected, why.found) == (ConflictError, 99, 2), repr(why)
"""


@contextlib.contextmanager
def gunicorn(site, *arguments, **variables):
    """Two workers.  Yields `get(path)`, which returns None unless the answer is a success."""
    (port,) = free_ports(1)
    options = ["--workers=2", f"--bind={HOST}:{port}", "--timeout=120"]
    process = site.start("gunicorn", *options, *arguments, **variables)

    def get(path):
        assert process.poll() is None, site.said()
        with contextlib.suppress(httpx.ConnectError):
            answer = http.get(path, headers={"Connection": "close"})
            return answer.json() if answer.is_success else None

    with httpx.Client(base_url=f"http://{HOST}:{port}", timeout=LIMIT_S, trust_env=False) as http:
        yield get
    site.stop(process)


def check_sales(site, get):
    site.until(lambda: get("/sell"))
    with ThreadPoolExecutor(8) as threads:
        sold = list(threads.map(get, ["/sell"] * 16))
        assert {each["rate"] for each in sold} == {2}
        assert len({each["token"] for each in sold}) == len(sold)
        site.publish(3)
        site.until(lambda: {each["rate"] for each in threads.map(get, ["/sell"] * 8)} == {3})


@pytest.mark.parametrize(
    ("worker", "options", "patch"),
    [
        ("sync", [], ""),
        ("sync", ["--preload"], ""),
        ("gevent", [], ""),
        ("gevent", ["--preload"], PATCH),
        ("gevent", ["--preload"], ""),
    ],
    ids=["sync", "sync preloaded", "gevent", "gevent preloaded", "gevent patched late"],
)
def test_gunicorn(worker, options, patch, site):
    config = (site.directory / "gunicorn.conf.py").read_text()
    site.write("gunicorn.conf.py", patch + config)
    with gunicorn(site, f"--worker-class={worker}", *options, "web:app") as get:
        check_sales(site, get)


@pytest.mark.parametrize("options", [[], ["--preload"]], ids=["plain", "preloaded"])
def test_gunicorn_with_uvicorn(options, site, client, root):
    def registered():
        return client.get_children(shops)

    shops = client.create(f"{root}/services/shop", makepath=True)
    site.write("gunicorn.conf.py", "")
    with gunicorn(site, "--worker-class=uvicorn_worker.UvicornWorker", *options, "shop:app") as get:
        site.until(lambda: len(registered()) == 2 and get("/rate") == 2)
        site.publish(3)
        site.until(lambda: all(get("/rate") == 3 for _ in range(8)))
        site.until(lambda: "applies rate=3.0" in site.said())
    assert registered() == []


def test_celery(site):
    for name, text in {"celeryconfig": CELERY, "failing": FAILING, "caller": CALLER}.items():
        site.write(f"{name}.py", text)
    for name in ("queue", "results"):
        (site.directory / name).mkdir()
    options = ["--pool=prefork", "--concurrency=2", "--prefetch-multiplier=0", "--loglevel=error"]
    worker = site.start("celery", "--app=jobs", "worker", *options)
    site.run("caller")
    worker.terminate()
    assert worker.wait(LIMIT_S) == 0
    assert site.said().count("Traceback") == 1, site.said()


@pytest.fixture
def django(site):
    need("django")
    site.write("settings.py", DJANGO)
    site.write("sales/__init__.py", "")
    return {"DJANGO_SETTINGS_MODULE": "settings"}


@pytest.mark.parametrize("processes", [1, 2])
def test_djangos_test_runner(processes, site, django):
    """The runner forks only if there are several classes."""
    again = "from sales import test_sales\nclass Again(test_sales.SalesTest): pass\n"
    site.write("sales/test_again.py", again)
    site.run("django", "test", "sales", f"--parallel={processes}", **django)
    assert "Ran 4 tests" in site.said()


def test_django_under_gunicorn(site, django):
    site.write("gunicorn.conf.py", "")
    program = "django.core.wsgi:get_wsgi_application()"
    with gunicorn(site, "--preload", "--threads=4", program, **django) as get:
        check_sales(site, get)


def test_fastapis_test_client_runs_the_lifespan_twice(site):
    site.run("pytest", "-q", "-p", "no:cacheprovider", "test_shop.py")
    assert "2 passed" in site.said()

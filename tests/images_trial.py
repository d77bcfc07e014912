"""Builds both images of the Containerfile with buildah, and runs them with podman and runc.

    scripts/prove images

No registry is asked for the base image: debootstrap makes it.  Images and volumes are in the
trial's own directory.  The containers run in namespaces that no other network reaches, so their
ports, mounts and firewall rules end with the trial.  That needs root.
"""

import json
import os
import shutil
import subprocess
import sys
import traceback
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from urllib.request import urlopen

from kazoo.client import KazooClient
from kazoo.exceptions import QuotaExceededError

from tests.pages import ROOT, commands
from tests.test_containers import CERTIFICATES, find_base, read_compose
from tests.waiting import LIMIT_S, PATIENT_ETCDCTL, until
from zkpy.testing.realserver import HOST, opens_session

PROGRAMS = "debootstrap buildah podman runc iptables ip ss etcdctl unshare nsenter".split()
PACKAGES = "debootstrap buildah podman runc netavark aardvark-dns iptables iproute2 etcd-client"
TARGETS = {"zkpy": (), "etcd": ("--target=etcd",)}
BUILD_S = 3600
MIB = 2**20
MEMORY_MIB, BOUND_MIB = 256, 64
VOLUMES = ("/bitnami/zookeeper", "/var/lib/zookeeper/data")
OPTIONAL_PORTS = {
    "ZOO_ETCD_PORT": 2379,
    "ZOO_ETCD_ADDRESS": "0.0.0.0",
    "ZOO_CONSUL_PORT": 8500,
    "ZOO_CONSUL_DNS_PORT": 8600,
    "ZOO_CONSUL_ADDRESS": "0.0.0.0",
    "ZOO_ENABLE_PROMETHEUS_METRICS": "yes",
}
STORAGE_CONF = """
[storage]
driver = "overlay"
graphroot = "{home}/storage"
runroot = "{home}/run"
"""
CONTAINERS_CONF = """
[containers]
log_driver = "k8s-file"
[engine]
runtime = "runc"  # crun refuses a machine that has both versions of cgroups
cgroup_manager = "cgroupfs"
events_logger = "none"
[network]
network_backend = "netavark"
network_config_dir = "{home}/networks"
"""
RUN = ("run", "--pull=never", "--cgroups=no-conmon", "--cgroup-parent=.")
"""A container's cgroup is made relative to the caller's, and is removed with the container."""


class Failed(Exception):
    """A program has ended with an error."""


def run(*command, limit_s=2 * LIMIT_S):
    done = subprocess.run(command, capture_output=True, text=True, timeout=limit_s, cwd=ROOT)
    if done.returncode:
        raise Failed(f"{command}\n{done.stdout}{done.stderr}".strip())
    return done.stdout.strip()


def tell(failure):
    """Print a failure, and return its last line for the scorecard."""
    traceback.print_exception(failure)
    return traceback.format_exception(failure)[-1].strip().splitlines()[-1]


# --- building


def find_missing():
    """Why the trial cannot run here; "" if it can."""
    if missing := [name for name in PROGRAMS if shutil.which(name) is None]:
        return f"not in PATH: {', '.join(missing)} (apt-get install {PACKAGES})"
    has_failed = subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode
    return "this user cannot make network namespaces" if has_failed else ""


def configure(home):
    """Write the settings of podman and buildah.  Returns how to begin a command that uses them."""
    files = {"CONTAINERS_CONF": CONTAINERS_CONF, "CONTAINERS_STORAGE_CONF": STORAGE_CONF}
    for name, text in files.items():
        (home / name).write_text(text.format(home=home))
    return ["env", *(f"{name}={home / name}" for name in files), "unshare", "--mount"]


def make_base(home, apart):
    (name, suite), root = find_base(), home / "debian"
    # As in Debian's own images, dpkg does not sync each file.
    (root / "etc/dpkg/dpkg.cfg.d").mkdir(parents=True)
    (root / "etc/dpkg/dpkg.cfg.d/quick").write_text("force-unsafe-io\n")
    run(*apart, "debootstrap", "--variant=minbase", suite, root, limit_s=BUILD_S)
    # pip trusts the package index by the same certificates as this machine.
    shutil.copy(CERTIFICATES, root / "trusted.pem")
    (root / "etc/pip.conf").write_text("[global]\ncert = /trusted.pem\n")
    container = run(*apart, "buildah", "from", "scratch")
    run(*apart, "buildah", "add", container, root, "/")
    run(*apart, "buildah", "commit", "--rm", container, name)


def build(apart, image):
    options = ("--isolation=chroot", "--layers", "--pull-never", "-f", "Containerfile", "-t", image)
    run(*apart, "buildah", "build", *options, *TARGETS[image], ".", limit_s=BUILD_S)


# --- containers


def podman(*words):
    return run("podman", *words)


def inspect(name, field):
    return json.loads(podman("inspect", f"--format={{{{json .{field}}}}}", name))


def start(name, *options, image="zkpy", variables=None):
    more = [f"--env={key}={value}" for key, value in (variables or {}).items()]
    podman(*RUN, "--detach", f"--name={name}", *more, *options, image)


def remove(*names):
    """Stop the containers with SIGTERM, and remove them.  Their named volumes stay."""
    podman("stop", f"--time={LIMIT_S}", *names)
    codes = {inspect(name, "State.ExitCode") for name in names}
    assert codes == {0}, f"exit codes after SIGTERM: {codes}"
    podman("rm", "--volumes", *names)


def choose_health_check(service):
    """podman needs systemd for a timer, so the trial asks for each check."""
    test = " ".join(service["healthcheck"]["test"])
    return f"--health-cmd={test}", "--health-interval=disable"


def is_healthy(name):
    return not subprocess.run(
        ["podman", "healthcheck", "run", name], capture_output=True
    ).returncode


def start_member(name, more=None):
    """As Compose would start the service of the manual."""
    service = read_compose()["services"][name]
    options = [f"--hostname={service['hostname']}", *choose_health_check(service)]
    options += [f"--volume={each}" for each in service["volumes"]]
    options += [f"--publish={each}" for each in service["ports"]]
    start(name, "--network=members", *options, variables=service["environment"] | (more or {}))
    return int(service["ports"][0].partition(":")[0])


@contextmanager
def connect(port=2181):
    until(lambda: opens_session(port))
    client = KazooClient(f"{HOST}:{port}", timeout=30)
    client.start(LIMIT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def read(path, port=2181):
    with connect(port) as client:
        client.sync(path)
        return client.get(path)[0]


def write(path, data, port=2181):
    with connect(port) as client:
        client.create(path, data)


def etcdctl(address, *words):
    variables = [f"{key}={value}" for key, value in PATIENT_ETCDCTL.items()]
    return run("env", *variables, "etcdctl", f"--endpoints={address}", *words)


def compare_ports(name):
    """The ports on which the container listens must be those that its image exposes."""
    inside = ("nsenter", "--net", f"--target={inspect(name, 'State.Pid')}")
    sockets = [line.split() for line in run(*inside, "ss", "-Hlntu").splitlines()]
    used = {f"{each[4].rpartition(':')[2]}/{each[0]}" for each in sockets}
    exposed = set(inspect(inspect(name, "Image"), "Config.ExposedPorts"))
    assert used == exposed, f"not exposed: {used - exposed}; not in use: {exposed - used}"
    return " ".join(sorted(used))


# --- the steps, each of which returns what it has seen


def try_compiled_core():
    version = podman(*RUN, "--rm", "zkpy", "zkpy", "--version")
    assert "(compiled)" in version, version
    return version


def try_one_server():
    _, (_, _, *options, image) = commands("docs/guides/operations/containers.md", "docker run")
    options += choose_health_check(read_compose()["services"]["zk1"])
    start("one", *options, image=image)
    until(lambda: is_healthy("one"))
    write("/kept", b"one")
    user = Path(f"/proc/{inspect('one', 'State.Pid')}").stat().st_uid
    assert user == 1000, f"the server runs as user {user}"
    remove("one")
    start("one", *options, image=image)
    assert read("/kept") == b"one"
    return "user 1000, healthy, exit code 0; a new container has the data"


def try_other_volumes():
    for number, place in enumerate(VOLUMES):
        options = ("--publish=2181:2181", f"--volume=other{number}:{place}")
        start("one", *options)
        write("/kept", place.encode())
        remove("one")
        start("one", *options)
        assert read("/kept") == place.encode()
        remove("one")
    return f"a new container has the data in {' and '.join(VOLUMES)}"


def try_three_members():
    first, *others = names = list(read_compose()["services"])
    ports = [start_member(first)]
    until(lambda: "not serving" in podman("exec", first, "sh", "-c", "zkpy status || true"))
    assert not is_healthy(first), "a member without a quorum counts as healthy"
    ports += map(start_member, others)
    until(lambda: all(map(is_healthy, names)))
    for name, port in zip(names, ports, strict=True):
        remove(name)
        write(f"/{name}", b"missed", next(each for each in ports if each != port))
        start_member(name)
        assert read(f"/{name}", port) == b"missed"
    return "healthy with a quorum only; each is replaced, and gets the write that it missed"


def try_all_ports():
    names = list(read_compose()["services"])
    for name in names:
        start_member(name, OPTIONAL_PORTS)
    until(lambda: all(map(is_healthy, names)))
    address = inspect(names[0], "NetworkSettings.Networks.members.IPAddress")
    assert etcdctl(f"{address}:2379", "put", "key", "value") == "OK"
    for place in ("8500/v1/status/leader", "7000/metrics"):
        urlopen(f"http://{address}:{place}", timeout=LIMIT_S).close()
    return compare_ports(names[0])


def try_etcd():
    ports = {"etcd1": 2379, "etcd2": 22379, "etcd3": 32379}

    def start_all():
        for name, port in ports.items():
            variables = {
                "ETCD_NAME": name,
                "ETCD_DATA_DIR": "/etcd-data",
                "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
                "ETCD_ADVERTISE_CLIENT_URLS": f"http://{name}:2379",
                "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380",
                "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"http://{name}:2380",
                "ETCD_INITIAL_CLUSTER": ",".join(f"{each}=http://{each}:2380" for each in ports),
            }
            options = ("--network=members", f"--publish={port}:2379", f"-v={name}:/etcd-data")
            start(name, *options, image="etcd", variables=variables)
        etcdctl(",".join(f"{HOST}:{port}" for port in ports.values()), "endpoint", "health")

    start_all()
    etcdctl(f"{HOST}:{ports['etcd1']}", "put", "key", "kept")
    remove(*ports)
    start_all()
    assert etcdctl(f"{HOST}:{ports['etcd3']}", "get", "key", "--print-value-only") == "kept"
    return f"three new containers have the data; EXPOSE has the ports {compare_ports('etcd1')}"


def try_memory_limit():
    options = (*LIMITED, "--publish=2181:2181", "--volume=full:/data")
    start("one", *options)
    with connect() as client:
        try:
            for stored in count():
                client.create(f"/{stored}", os.urandom(MIB // 2))
        except QuotaExceededError:
            assert BOUND_MIB - 2 <= stored / 2 <= BOUND_MIB, f"refused at {stored / 2} MiB"
    remove("one")
    start("one", *options)
    assert len(read(f"/{stored - 1}")) == MIB // 2
    return f"writes are refused at {stored / 2} MiB; a new container has the data"


LIMITED = (f"--memory={MEMORY_MIB}m", f"--memory-swap={MEMORY_MIB}m")
STEPS = {
    # Name -> the function, and options that the engine must support for it.
    "the core in the image": (try_compiled_core, ()),
    "one server with a volume and a published port": (try_one_server, ()),
    "volumes where other images have theirs": (try_other_volumes, ()),
    "the manual's three members": (try_three_members, ("--network=members",)),
    "EXPOSE has the ports of a member": (try_all_ports, ("--network=members",)),
    "the image for etcd, with etcdctl": (try_etcd, ("--network=members",)),
    f"a memory limit of {MEMORY_MIB} MiB": (try_memory_limit, LIMITED),
}


def run_step(step, options):
    """What the step has seen, and whether it passed.  If the engine cannot even run the base image
    with the step's options, the result is None."""
    try:
        podman(*RUN, "--rm", *options, find_base()[0], "true")
    except Failed as failure:
        return f"skipped: {tell(failure)}", None
    try:
        return step(), True
    except Exception as failure:
        for name in podman("ps", "--all", "--format={{.Names}}").split():
            subprocess.run(["podman", "logs", "--names", "--tail=40", name])
        return tell(failure), False
    finally:
        podman("rm", "--all", "--force", "--time=0")
        podman("volume", "prune", "--force")


def run_steps(report):
    for place in ("/run", "/dev/shm"):  # for the engine's state and locks
        run("mount", "-t", "tmpfs", "none", place)
    run("ip", "link", "set", "lo", "up")
    podman("network", "create", "--subnet=192.0.2.0/24", "members")
    report.write_text(json.dumps({name: run_step(*each) for name, each in STEPS.items()}))


def run_in_namespaces(home, apart):
    """The shell is process 1: it collects the engine's daemons, and none of them outlives it."""
    namespaces = ("--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit', "sh")
    inside = (sys.executable, "-m", "tests.images_trial", home / "report.json")
    direct = {key: value for key, value in os.environ.items() if not key.lower().endswith("_proxy")}
    subprocess.run([*apart, *namespaces, *inside], env=direct, cwd=ROOT, check=True)
    return json.loads(inside[-1].read_text())


def run_trial(home):
    """Name of a step -> what it has seen, and whether it passed; None if it could not run."""
    built = "both images are built"
    if missing := find_missing():
        return dict.fromkeys([built, *STEPS], (f"skipped: {missing}", None))
    apart = configure(home)
    try:
        make_base(home, apart)
    except Failed as failure:
        return dict.fromkeys([built, *STEPS], (f"skipped: no base image: {tell(failure)}", None))
    try:
        for image in TARGETS:
            build(apart, image)
    except Failed as failure:
        return {built: (tell(failure), False)} | dict.fromkeys(STEPS, ("skipped: no image", None))
    return {built: (f"on {find_base()[1]}", True)} | run_in_namespaces(home, apart)


if __name__ == "__main__":
    run_steps(Path(sys.argv[1]))

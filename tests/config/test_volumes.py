"""Where the data of a container goes, and the warning if that is no volume."""

import os

import pytest

from zkpy.config.etcd_flags import read_flags
from zkpy.config.etcd_settings import load_flags
from zkpy.config.volumes import warn_of_place


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def load(flags="", mounts=(), **variables):
        monkeypatch.setattr(os.path, "ismount", lambda path: str(path) in ("/", *mounts))
        return warn_of_place(load_flags(read_flags(flags.split(), variables)), variables)

    return load


def test_bitnamis_volume_gets_the_data_unless_there_is_data_elsewhere(load, tmp_path):
    config = load(mounts=["/bitnami/etcd"], ZKPY_IN_CONTAINER="1")
    assert (config.data_dir, config.warnings) == ("/bitnami/etcd/data", ())
    assert load("--data-dir=/other", ["/bitnami/etcd"]).data_dir == "/other"
    (tmp_path / "default.etcd").mkdir()
    (tmp_path / "default.etcd/identity").touch()
    config = load(mounts=["/bitnami/etcd"])
    assert config.warnings == (
        f"no --data-dir is given, so the data is in {tmp_path}/default.etcd",
    )


def test_a_directory_outside_all_volumes_of_a_container_gets_a_warning(load):
    flags = "--data-dir=/volume/data --wal-dir=/log"
    assert load(flags).warnings == ()
    (warning,) = load(flags, ["/volume"], ZKPY_IN_CONTAINER="1").warnings
    assert "/log is in no volume" in warning

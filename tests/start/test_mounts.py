"""Disks that are in /etc/fstab and not mounted."""

import os

import pytest

from zkpy.start.mounts import find_unmounted


@pytest.mark.parametrize(
    ("line", "is_missing"),
    [
        ("LABEL=zk {point} ext4 defaults 0 2", True),
        ("LABEL=zk {point}/ ext4 defaults,nofail", True),
        ("LABEL=zk {point} ext4 noauto,user 0 0", False),
        ("# LABEL=zk {point} ext4 defaults 0 2", False),
        ("LABEL=zk {point}-2 ext4 defaults 0 2", False),
        ("UUID=1 none swap sw 0 0", False),
        ("tmpfs /proc proc defaults 0 0", False),
        ("nonsense", False),
        ("LABEL=zk {point}", True),
    ],
)
def test_a_disk_is_missing_if_fstab_has_it_and_it_is_not_mounted(tmp_path, line, is_missing):
    point, fstab = tmp_path / "a disk", tmp_path / "fstab"
    point.mkdir()
    fstab.write_text("UUID=0 / ext4 defaults 0 1\n" + line.format(point=f"{tmp_path}/a\\040disk"))
    found = find_unmounted(f"{point}/zkpy/data", str(fstab))
    assert found == (str(point) if is_missing else None)


def test_a_machine_may_have_no_fstab(tmp_path):
    assert find_unmounted(str(tmp_path), str(tmp_path / "nothing")) is None


def test_a_disk_below_a_mounted_one_counts(tmp_path, monkeypatch):
    monkeypatch.setattr(os.path, "ismount", lambda path: path in ("/", str(tmp_path)))
    fstab = tmp_path / "fstab"
    fstab.write_text(f"a / ext4\nb {tmp_path} ext4\nc {tmp_path}/logs ext4\n")
    assert find_unmounted(f"{tmp_path}/logs/zkpy", str(fstab)) == f"{tmp_path}/logs"
    assert find_unmounted(f"{tmp_path}/data", str(fstab)) is None

"""Where a server in a container keeps its data if no setting says so."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import attrs

from zkpy.config.config import Config
from zkpy.config.files import has_data

FOR_ZOOKEEPER: Final = {
    "/bitnami/zookeeper": "/bitnami/zookeeper/data",
    "/var/lib/zookeeper": "/var/lib/zookeeper/data",
    "/var/lib/zookeeper/data": "/var/lib/zookeeper/data",
    "/bitnami/zookeeper/data": "/bitnami/zookeeper/data",
    "/bitnami": "/bitnami/zookeeper/data",
}
"""Where people mount the volume of Bitnami's or Confluent's image -> its data directory."""
FOR_ETCD: Final = dict.fromkeys(
    ("/bitnami/etcd", "/bitnami/etcd/data", "/bitnami"), "/bitnami/etcd/data"
)
BY_DEFAULT: Final = "the default of --data-dir"
"""The place of the setting `dataDir` if etcd's flags name none, and there is no volume."""


def find_data_dir(environment: Mapping[str, str]) -> str | None:
    """zkpy's image names its data directory in `ZKPY_DATA_DIR`."""
    usual = environment.get("ZKPY_DATA_DIR")
    return prefer_volume(FOR_ZOOKEEPER, usual) if usual else None


def prefer_volume(volumes: Mapping[str, str], usual: str) -> str:
    """A volume at the place of another image wins, or else the data would be lost with the
    container.  But a server does not leave its data for an empty volume."""
    mounted = next((each for point, each in volumes.items() if os.path.ismount(point)), usual)
    return usual if has_data(usual) and not has_data(mounted) else mounted


def warn_of_place(config: Config, environment: Mapping[str, str]) -> Config:
    """Add a warning if the data is easily lost.  zkpy's images set `ZKPY_IN_CONTAINER`."""
    warnings = [
        f"the data directory {each} is in no volume, so the data is lost with this container"
        for each in dict.fromkeys((config.data_dir, config.log_dir))
        if environment.get("ZKPY_IN_CONTAINER") and not _is_in_volume(Path(each).resolve())
    ]
    if not warnings and config.given.lines["dataDir"].where == BY_DEFAULT:
        warnings = [f"no --data-dir is given, so the data is in {config.data_dir}"]
    return attrs.evolve(config, warnings=(*config.warnings, *warnings))


def _is_in_volume(path: Path) -> bool:
    return any(map(os.path.ismount, [path, *path.parents][:-1]))

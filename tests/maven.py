"""Java libraries that tests need, which Maven downloads once."""

import os
import shutil
import subprocess
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "zkpy" / "jars"
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>zkpy</groupId><artifactId>beside</artifactId><version>1</version>
<dependencies>{}</dependencies></project>"""
DEPENDENCY = """<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>
</dependency>"""


def classpath(*coordinates):
    """The jars of GROUP:ARTIFACT:VERSION and their dependencies."""
    if not shutil.which("java") or not shutil.which("mvn"):
        raise RuntimeError("java and mvn are needed (on Debian: apt-get install maven)")
    place = CACHE / "+".join(each.replace(":", "_") for each in coordinates)
    if not place.exists():
        download(place, coordinates)
    return f"{place}/*"


def download(place, coordinates):
    part = place.with_name(f"{place.name}.part")
    shutil.rmtree(part, ignore_errors=True)
    part.mkdir(parents=True)
    wanted = "".join(DEPENDENCY.format(*each.split(":")) for each in coordinates)
    (part / "pom.xml").write_text(POM.format(wanted))
    command = ["mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={part}"]
    subprocess.run(command, cwd=part, check=True)
    part.rename(place)

"""Compares a first preview of examples/notes with a first deployment: `python -m tests.bench.previews`.

Both build one changed line on the same new host, and they take turns. The preview also restores its seed's database.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import tempfile
import time
from pathlib import Path

from tests.support import deploying, stand_ins
from tests.support.labkit import ROOT
from tests.support.new_hosts import new_lab
from tests.support.routers import routers

CASES = {
    "first deployment": ("SITE={0}.test swarm -p {0} deploy", "swarm -p {0} down --forget --yes"),
    "first preview": ("swarm deploy --preview {0}", "swarm preview rm {0}"),
}
SET_UP = """printf 'DB_PASSWORD=first-value\\n' > .env
HOME=$XDG_CONFIG_HOME swarm backup on --yes
swarm deploy
swarm volume backup notes_data
swarm preview set notes --domain preview.test --seed notes
swarm -p notes-previews env set DB_PASSWORD=first-value"""


def measure_cases(project: deploying.RemoteProject, rounds: int) -> dict[str, list[float]]:
    """Return the seconds of each case in each round."""
    seconds: dict[str, list[float]] = {case: [] for case in CASES}
    for number in range(rounds):
        for case in sorted(CASES, reverse=bool(number % 2)):
            create, remove = (line.format(f"round{number}") for line in CASES[case])
            project.type(f"echo '# {case} {number}' >> app/web.py")
            began = time.monotonic()
            project.type(create)
            seconds[case].append(time.monotonic() - began)
            project.type(remove)
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    with new_lab(count=1) as lab, tempfile.TemporaryDirectory() as home:
        [first] = lab
        first.docker(f"swarm init --advertise-addr {first.address}")
        stand_ins.load(lab.home, first.name)
        folder = shutil.copytree(ROOT / "examples" / "notes", Path(home, "notes"))
        project = deploying.RemoteProject(first, folder, deploying.laptop(lab, Path(home), first))
        with routers(first, lab):
            project.type(SET_UP)
            seconds = measure_cases(project, rounds)
    for case, values in seconds.items():
        print(f"{case}: median {statistics.median(values):.1f} s, from {min(values):.1f} to {max(values):.1f} s")
    deployment, preview = map(statistics.median, seconds.values())
    print(f"ratio: {preview / deployment:.2f}")


if __name__ == "__main__":
    main()

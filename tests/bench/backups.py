"""Times a project's backup beside bare restic, and a deployment with and without its backup.

    python -m tests.bench.backups [--gigabytes 5] [--rounds 3] [--part backup|deploy]

PostgreSQL runs on one host, and a writer of files on another. Both write during each backup.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from tests.support import deploying, postgres, stand_ins
from tests.support.labkit import ROOT
from tests.support.new_hosts import new_lab
from tests.support.routers import routers

FILE = """
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD: secret}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready --host 127.0.0.1, interval: 30s, start_interval: 1s, start_period: 1m}
    deploy: {placement: {constraints: [node.hostname==host1]}}
  app:
    image: postgres:15
    user: "0"
    init: true
    restart: always
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret}
    entrypoint: [sh, -c]
    command: ["while sleep 0.2; do date > /files/$$((n += 1)); echo 'insert into log default values;'; done | psql"]
    volumes: [files:/files, {type: tmpfs, target: /var/lib/postgresql/data}]
    deploy: {placement: {constraints: [node.hostname==host2]}}
    depends_on: {db: {condition: service_healthy}}
volumes: {data: {}, files: {}}
"""
ROWS = 524_288  # in a gigabyte, with four on each page
INSERT = "insert into orders select repeat(md5(it::text), 60) from generate_series(1, {}) as it"
RESTIC = "RESTIC_PASSWORD=bare RESTIC_REPOSITORY=/var/lib/docker/bare restic --quiet"
BARE = f"{RESTIC} backup /var/lib/docker/volumes/shop_data/_data"


def time_call(function, *arguments, **options):
    began = time.monotonic()
    function(*arguments, **options)
    return time.monotonic() - began


def measure_pause(lab, since):
    """Return the longest pause of any container since a time."""
    pauses = []
    for host in lab:
        period = f"--since {since} --until {time.time()} -f event=pause -f event=unpause"
        stamps = [int(line) / 1e9 for line in host.engine(f"events {period} --format {{{{.TimeNano}}}}").lines]
        pauses.append(max(stamps) - min(stamps))
    return max(pauses)


def measure_backups(lab, shop, gigabytes, rounds):
    first, seconds = lab.host("host1"), defaultdict(list)

    def query(*statements):
        shop.type("swarm exec -T db psql -q " + " ".join(f'-c "{it}"' for it in statements))

    shop.write("compose.yaml", FILE)
    shop.type("swarm deploy")
    query("create table log (id serial)", "create unlogged table orders (note text)")
    query(INSERT.format(int(gigabytes * ROWS)), "vacuum freeze", "checkpoint")
    seconds["first backup"].append(time_call(shop.type, "swarm backup create"))
    seconds["first bare restic"].append(time_call(first.exec, f"{RESTIC} init && {BARE}", timeout=3600))
    for _round in range(rounds):
        query("create table if not exists news (note text)", INSERT.format(100).replace("orders", "news"), "checkpoint")
        began = time.time()
        seconds["backup"].append(time_call(shop.type, "swarm backup create"))
        seconds["pause"].append(measure_pause(lab, began))
        seconds["bare restic"].append(time_call(first.exec, BARE, timeout=3600))
    shop.type("swarm down --yes")
    return seconds


def measure_deployments(notes, rounds):
    cases, seconds = {"deployment": "swarm deploy", "without a backup": "swarm deploy --no-backup"}, defaultdict(list)
    notes.type("printf 'DB_PASSWORD=first-value\\n' > .env; swarm deploy; swarm backup create")
    for number in range(rounds):
        for case in sorted(cases, reverse=bool(number % 2)):
            notes.type(f"echo '# {case} {number}' >> app/web.py")
            seconds[case].append(time_call(notes.type, cases[case]))
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gigabytes", type=float, default=5)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--part", choices=("backup", "deploy"))
    options, seconds = parser.parse_args(), {}
    with new_lab(count=2) as lab, tempfile.TemporaryDirectory() as home:
        first = deploying.project_cluster(lab)
        variables = deploying.laptop(lab, Path(home), first) | {"HOME": home}
        shop = deploying.RemoteProject(first, Path(home, "shop"), variables)
        shop.type("swarm backup on --yes")
        if options.part != "deploy":
            postgres.build(first, Path(home, "image"))
            seconds |= measure_backups(lab, shop, options.gigabytes, options.rounds)
        if options.part != "backup":
            for host in lab:
                stand_ins.load(lab.home, host.name)
            folder = shutil.copytree(ROOT / "examples" / "notes", Path(home, "notes"))
            with routers(first, lab):
                seconds |= measure_deployments(deploying.RemoteProject(first, folder, variables), options.rounds)
    medians = {case: statistics.median(values) for case, values in seconds.items()}
    for case, values in seconds.items():
        print(f"{case}: median {medians[case]:.2f} s, from {min(values):.2f} to {max(values):.2f} s")
    for own, peer in (("backup", "bare restic"), ("deployment", "without a backup")):
        if own in medians:
            print(f"{own} / {peer}: {medians[own] / medians[peer]:.2f}")


if __name__ == "__main__":
    main()

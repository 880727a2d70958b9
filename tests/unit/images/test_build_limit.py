"""The limit of builds, against a folder with the files of /proc and of both cgroup versions."""

import pytest

from swarm_agent.images import build_limit
from swarm_agent.images.build_limit import MIB, SLICE, BuildLimit, NoLimit, automatic_limit, cgroup_parent
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.image import build_labels
from swarm_agent.system.background import end
from tests.support.waiting import until

V1 = {"limit": f"memory/{SLICE}/memory.limit_in_bytes", "cpu": f"cpu/{SLICE}/cpu.shares"}
V2 = {"limit": f"{SLICE}/memory.max", "cpu": f"{SLICE}/cpu.weight", "marker": "cgroup.controllers"}


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture
async def host(tmp_path, monkeypatch):
    """`host(files)` gives the limit on a host with 2000 MiB, half of it available, whose systemd writes these files."""
    tasks = set()
    write(tmp_path / "proc/meminfo", f"MemTotal:  {2000 * 1024} kB\nMemAvailable:  {1000 * 1024} kB\n")

    def make(files):
        async def systemctl(*arguments):
            for size in (it.removeprefix("MemoryMax=") for it in arguments if it.startswith("MemoryMax=")):
                for name in files.values():
                    write(tmp_path / "sys/fs/cgroup" / name, f"{size}\n")

        monkeypatch.setattr(build_limit, "_systemctl", systemctl)
        write(tmp_path / "sys/fs/cgroup" / files.get("marker", "other"), "")
        return BuildLimit(tasks, tmp_path)

    yield make
    await end(*tasks)


@pytest.mark.parametrize(
    ("total", "available", "held", "limit"),
    [(8000, 5000, 0, 4200), (1000, 400, 0, 272), (1000, 100, 300, 272), (1000, 50, 0, 64)],
)
def test_builds_get_what_is_available_less_a_reserve(total, available, held, limit):
    assert automatic_limit(total * MIB, available * MIB, held * MIB) == limit * MIB


def test_each_cgroup_driver_gets_its_own_spelling():
    assert (cgroup_parent("systemd"), cgroup_parent("cgroupfs")) == ("swarmbuild.slice", "/swarmbuild.slice")


@pytest.mark.parametrize(
    ("files", "stat", "counter"),
    [
        (V1, "total_cache 999\ntotal_rss {}\ntotal_shmem 0\n", ("memory.failcnt", "3\n")),
        (V2, "anon {}\nfile 999\nshmem 0\n", ("memory.events", "low 0\nmax 70\noom 4\noom_kill 3\n")),
    ],
)
async def test_a_second_build_counts_the_first_and_steps_are_the_first_to_be_killed(
    host, tmp_path, files, stat, counter
):
    limit, folder = host(files), (tmp_path / "sys/fs/cgroup" / files["limit"]).parent
    await limit.apply(None)
    assert (limit.memory(), limit.shortages()) == (800 * MIB, 0)
    write(folder / "memory.stat", stat.format(100 * MIB))
    write(folder / counter[0], counter[1])
    write(score := tmp_path / "proc/7/oom_score_adj", "-500")
    write(folder / "buildkit/step/cgroup.procs", "6\n7\n")
    await limit.apply(None)
    assert (limit.memory(), limit.shortages()) == (900 * MIB, 3)
    await until(lambda: score.read_text() == "1000")


@pytest.mark.parametrize(("missing", "cause"), [("limit", "memory controller"), ("cpu", "cpu controller")])
async def test_a_limit_that_the_kernel_lacks_is_not_claimed(host, missing, cause):
    with pytest.raises(NoLimit, match=cause):
        await host({key: name for key, name in V2.items() if key != missing}).apply(MIB)


async def test_a_build_at_its_limit_fails_instead_of_swapping(host, monkeypatch):
    limit, systemctl, settings = host(V2), build_limit._systemctl, []

    async def recording(*arguments):
        settings.extend(arguments)
        await systemctl(*arguments)

    monkeypatch.setattr(build_limit, "_systemctl", recording)
    await limit.apply(MIB)
    assert "MemorySwapMax=0" in settings


async def test_a_host_without_systemd_has_no_limit(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(NoLimit, match="run systemctl"):
        await BuildLimit(set(), tmp_path).apply(MIB)


def test_the_label_is_a_size_or_unlimited():
    for value in ("2g", "unlimited"):
        build_labels.check({build_labels.MEMORY: value}, {})
    with pytest.raises(InvalidArgument, match=f"{build_labels.MEMORY}: 'much'"):
        build_labels.check({build_labels.MEMORY: "much"}, {})

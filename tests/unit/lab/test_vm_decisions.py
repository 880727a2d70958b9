"""The decisions of the lab's VM driver: which VMs to recreate, ports and addresses, and which process is a VM's."""

from __future__ import annotations

import os
import socket
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from ansible_collections.swarm.lab.plugins.module_utils import vm_image, vms
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError
from ansible_collections.swarm.lab.plugins.module_utils.image import Recipe
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

SETTINGS = vms.Settings("10.77.0.0/24", 16220, 1024, "/cache/vm-1", "AAAA", ("host1", "host2"))


def line(settings: vms.Settings = SETTINGS, name: str = "host1") -> str:
    return " ".join(vms.command_line(settings, name, Path("/fleet") / name, vm_image.EMULATION))


def test_up_to_date_running_vms_are_not_changed() -> None:
    assert vms.decide({"host1": "a"}, {"host1": "a"}, ["host1"]) == vms.Plan()


def test_the_plan_starts_stopped_recreates_changed_and_removes_surplus_vms() -> None:
    wanted = {"host1": "a", "host2": "b", "host4": "d"}
    present = {"host1": "a", "host2": "old", "host3": "c"}
    plan = vms.decide(wanted, present, ["host2", "host3"])
    assert plan == vms.Plan(create=("host2", "host4"), start=("host1",), remove=("host2", "host3"))
    assert plan.actions == [
        "removed host2", "removed host3", "created host2", "created host4", "started host1",
    ]  # fmt: skip


def test_a_vm_counts_as_hung_only_when_its_log_stops_growing() -> None:
    silence = vms.Silence(limit=400, since=0)
    assert not any(silence.too_long(length=now, now=now) for now in range(300, 3000, 300))
    assert not silence.too_long(length=2700, now=3100)
    assert silence.too_long(length=2700, now=3101)


def test_a_boot_fails_with_its_log_when_the_kernel_keeps_reporting_a_blocked_task(tmp_path, monkeypatch) -> None:
    fleet, report = vms.Fleet(tmp_path), "[ {0}.4] INFO: task mount:141 blocked for more than {0} seconds.\n"
    log = fleet.of("host1") / "serial.log"
    log.parent.mkdir()
    log.write_text("Begin: Mounting root file system\n" + report.format(120))
    waits = []

    def wait(seconds):
        waits.append(seconds)
        log.write_text(log.read_text() + report.format(241))

    monkeypatch.setattr(vms, "pid_of", lambda _folder: 1)
    monkeypatch.setattr(vms.time, "sleep", wait)
    with pytest.raises(vms.LabError, match=r"(?s)hangs in its boot: task mount:141 .* 241 .*Mounting root"):
        vms._wait_ready(fleet, SETTINGS, "host1", vms.EMULATION)
    assert len(waits) == 1


def test_guests_expose_only_ssh_and_reach_only_each_other() -> None:
    door, wire = (word for word in line().split() if word.startswith(("user,", "socket,")))
    assert "restrict=on" in door and "hostfwd=tcp:127.0.0.1:16221-:22" in door
    assert wire == "socket,id=wire,mcast=230.63.92.1:16220,localaddr=127.0.0.1"
    other = next(word for word in line(name="host2").split() if word.startswith("socket,"))
    assert other == wire
    macs = {word for name in SETTINGS.names for word in line(name=name).split() if "mac=" in word}
    assert len(macs) == 2


def test_the_kernel_command_line_has_names_and_addresses() -> None:
    assert "lab.name=host2 lab.address=10.77.0.12/24" in line(name="host2")
    assert "lab.hosts=host1:10.77.0.11,host2:10.77.0.12" in line()


def test_a_vm_is_recreated_when_its_settings_change() -> None:
    def mark(settings: vms.Settings) -> str:
        return vms.mark(settings, "host1", Path("/fleet/host1"))

    assert mark(SETTINGS) == mark(replace(SETTINGS))
    for changed in (replace(SETTINGS, memory=512), replace(SETTINGS, image="/cache/vm-2"), replace(SETTINGS, key="B")):
        assert mark(changed) != mark(SETTINGS)


def test_a_pid_file_counts_only_for_a_qemu_of_that_folder(tmp_path: Path) -> None:
    assert vms.pid_of(tmp_path) is None
    (tmp_path / "pid").write_text(f"{os.getpid()}\n")
    assert vms.pid_of(tmp_path) is None
    (tmp_path / "pid").write_text("not a number")
    assert vms.pid_of(tmp_path) is None
    program = tmp_path / vms.QEMU
    program.symlink_to("/bin/sleep")
    process = subprocess.Popen([str(program), "60"])
    try:
        (tmp_path / "pid").write_text(str(process.pid))
        assert vms.pid_of(tmp_path) is None  # a QEMU process, but not started for this folder
    finally:
        process.kill()
        process.wait()


def test_a_fleet_keeps_its_ports_unless_another_program_uses_them(tmp_path: Path) -> None:
    fleet, image = vms.Fleet(tmp_path / "fleet"), vm_image.VmImage(tmp_path / "vm-1")
    fleet.directory.mkdir()
    first = vms.settle(fleet, image, 3, 1024, "")
    fleet.save(first)
    assert vms.settle(fleet, image, 3, 1024, "") == first
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as busy:
        busy.bind(("127.0.0.1", first.port + 2))
        busy.listen()
        moved = vms.settle(fleet, image, 3, 1024, "")
    assert moved.port != first.port and moved.subnet == first.subnet


def test_fleets_of_two_folders_differ(tmp_path: Path) -> None:
    image = vm_image.VmImage(tmp_path / "vm-1")
    subnets = {vms.settle(vms.Fleet(tmp_path / name), image, 3, 1024, "").subnet for name in "abcd"}
    assert len(subnets) > 1  # a subnet is a hash of the path, so two can be equal by chance


@pytest.mark.parametrize("count", [0, 17])
def test_a_count_out_of_range_is_refused(tmp_path: Path, count: int) -> None:
    with pytest.raises(LabError, match="1 to 16"):
        vms.settle(vms.Fleet(tmp_path), vm_image.VmImage(tmp_path), count, 1024, "")


def test_power_is_refused_for_an_unknown_vm(tmp_path: Path) -> None:
    fleet = vms.Fleet(tmp_path)
    fleet.save(SETTINGS)
    with pytest.raises(LabError, match=r"'host9'.*host1, host2"):
        vms.power(fleet, ["host9"], on=False)


def test_removing_the_container_lab_keeps_the_vm_files(tmp_path: Path) -> None:
    home = Home(tmp_path)
    home.directory.mkdir()
    (home.directory / "state.json").write_text("{}")
    fleet = vms.Fleet(home.directory / "vms")
    fleet.directory.mkdir()
    fleet.save(SETTINGS)
    home.forget(keep="")
    assert fleet.load() == SETTINGS and not (home.directory / "state.json").exists()


def test_a_recipe_includes_the_packages_and_files_of_both_folders(tmp_path: Path) -> None:
    base, source = tmp_path / "base", tmp_path / "source"
    for folder, package in ((base, "python3"), (source, "linux-image-cloud-amd64")):
        folder.mkdir()
        (folder / "packages").write_text(f"# why\n{package}\n")
    recipe = Recipe(source, "20.10", base=base)
    assert recipe.packages() == ["linux-image-cloud-amd64", "python3"]
    before = recipe.fingerprint
    (base / "packages").write_text("python3\ncurl\n")
    assert recipe.fingerprint != before


def test_a_trial_boot_without_output_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    silent = tmp_path / "silent"
    silent.write_text("#!/bin/sh\nexec sleep 600\n")
    silent.chmod(0o755)
    monkeypatch.setattr(vm_image, "QEMU", str(silent))
    assert not vm_image.boots(vm_image.VmImage(tmp_path), vm_image.HARDWARE, 0.2)
    silent.write_text("#!/bin/sh\necho '[0.000000] Linux version 6.1'\nexec sleep 600\n")
    assert vm_image.boots(vm_image.VmImage(tmp_path), vm_image.HARDWARE, 30)


@pytest.mark.parametrize(("flag", "expected"), [("vmx", "kvm"), ("svm", "kvm"), ("hypervisor", "tcg")])
def test_only_a_processor_with_virtualisation_gets_a_trial_boot(tmp_path, monkeypatch, flag, expected):
    processors, device, qemu = tmp_path / "cpuinfo", tmp_path / "kvm", tmp_path / "qemu"
    processors.write_text(f"flags\t\t: fpu {flag} sse2\n")
    device.touch()
    qemu.write_text(f"#!/bin/sh\ntouch {tmp_path}/tried\necho 'Linux version 6.1'\nexec sleep 600\n")
    qemu.chmod(0o755)
    monkeypatch.setattr(vm_image, "_PROCESSORS", processors)
    monkeypatch.setattr(vm_image, "_KVM", device)
    monkeypatch.setattr(vm_image, "QEMU", str(qemu))
    assert vm_image.accelerator(vm_image.VmImage(tmp_path)).name == expected
    assert (tmp_path / "tried").exists() == (expected == "kvm")


def test_an_emulated_kernel_avoids_cmpxchg16b() -> None:
    assert " clearcpuid=cx16 " in line()

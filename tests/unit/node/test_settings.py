"""The settings file: defaults when it is missing, and clear errors for invalid content."""

import dataclasses
import subprocess
import sys
from pathlib import Path

import pytest

from swarm_agent.identity.settings import RULES, Settings, SettingsError, load


def test_no_file_means_defaults(tmp_path):
    assert load(tmp_path / "missing.toml") == Settings()


def test_values_replace_defaults(tmp_path):
    file = tmp_path / "agent.toml"
    file.write_text('socket = "/tmp/x.sock"\ngossip_port = 8000\n')
    assert load(file) == Settings(socket=Path("/tmp/x.sock"), gossip_port=8000)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("socket = 3", r"socket .* str\b.* 3"),
        ("gosip_port = 1", r"unknown .*'gosip_port'"),
        ("=", "agent.toml"),
        ("gossip_port = true", r"gossip_port .* int\b.* True"),
        ('balancer = "nft"', r"balancer .*auto, ipvs, iptables.*'nft'"),
        ("log_levl = 'info'", r"'log_levl'.* log_level\?"),
        ('log_level = "verbose"', r"log_level .*debug, info, warning, error, critical.*'verbose'"),
        ('socket = ""', r"\bsocket .*path.*''"),
        (f'socket = "/{"x" * 107}"', r"\bsocket .*107 bytes"),
        ('socket = "/run/docker.sock"', r"\bsocket .*engine_socket .*/run/docker\.sock"),
        ('socket_group = "a\\nb"', r"socket_group .* group"),
        ('engine_socket = "unix:///run/docker.sock"', r"engine_socket .*without unix://"),
        ('state_dir = ""', r"state_dir .*folder"),
        ('run_dir = "/run/\\u0000"', r"run_dir .*folder"),
        ("gossip_port = 0", r"gossip_port .*65535.* 0"),
        ("management_port = 65536", r"management_port .*65535.* 65536"),
        ("management_port = 7946", r"gossip_port .*management_port .*7946"),
        ("dns_port = -1", r"dns_port .*65535.* -1"),
        ('metrics_addr = "9323"', r"metrics_addr .*HOST:PORT.*'9323'"),
        ("unused_image_days = -1", r"unused_image_days .* days.* -1"),
    ],
)
def test_invalid_settings_are_reported(tmp_path, text, complaint):
    file = tmp_path / "agent.toml"
    file.write_text(text)
    with pytest.raises(SettingsError, match=complaint):
        load(file)


def test_an_unreadable_file_is_an_error_that_names_it(tmp_path) -> None:
    (tmp_path / "latin1.toml").write_bytes(b"# caf\xe9\n")
    for path, reason in ((tmp_path, "Is a directory"), (tmp_path / "latin1.toml", "utf-8")):
        with pytest.raises(SettingsError, match=f"{path}: .*{reason}"):
            load(path)


def test_every_setting_has_a_rule_that_accepts_its_default():
    defaults = dataclasses.asdict(Settings())
    assert RULES.keys() == defaults.keys()
    for key, value in defaults.items():
        assert RULES[key][0](str(value) if isinstance(value, Path) else value), key


@pytest.mark.parametrize(
    ("text", "options", "code", "said"),
    [
        ('log_level = "WARN"', ["--check"], 0, ""),
        ('log_level = "verbose"', [], 1, "'verbose'"),
        ('socket = "{folder}/agent.toml/docker.sock"', [], 1, "cannot listen at"),
    ],
)
def test_the_program_says_one_line_about_a_bad_setting(tmp_path, text, options, code, said):
    file = tmp_path / "agent.toml"
    file.write_text(text.format(folder=tmp_path))
    command = [sys.executable, "-c", "from swarm_agent.daemon import main; main()", "--config", str(file), *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code and said in done.stderr and done.stderr.count("\n") == code, done.stderr

"""The options of `swarm host reboot`."""

import pytest

from swarm_cli.main import parser


def test_costs_are_accepted_with_commas_and_one_by_one():
    options = parser("host").parse_args(
        ["host", "reboot", "--all", "--accept", "service,manager", "--accept", "volume"]
    )
    assert options.accept == ["service", "manager", "volume"]


def test_an_unknown_cost_is_named(capsys):
    with pytest.raises(SystemExit):
        parser("host").parse_args(["host", "reboot", "--all", "--accept", "service,disk"])
    error = capsys.readouterr().err
    assert "--accept: 'disk'" in error and "volume, data, service" in error

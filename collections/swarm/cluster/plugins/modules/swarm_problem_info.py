#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads the cluster's problems."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_problem_info
short_description: Read the cluster's problems, or fail if it has any
description:
  - Returns the problems that C(swarm status) and the web page show. It runs on a manager.
  - It fails if the problems are unknown, for example on a worker.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  fail_on:
    description:
      - Fail if there is a problem of this severity or worse, as C(swarm status --check) does.
    type: str
    choices: [never, warning, error]
    default: never
seealso:
  - module: swarm.cluster.swarm_ready
"""

EXAMPLES = r"""
- name: Stop unless the cluster is free of errors
  swarm.cluster.swarm_problem_info:
    fail_on: error
"""

RETURN = r"""
problems:
  description:
    - The problems, errors first. C(severity) is V(warning) or V(error). C(name) is the host, service, volume or route.
  type: list
  elements: dict
  returned: unless the problems are unknown
  sample:
    - kind: engine
      name: host2
      severity: error
      text: the engine of host2 does not answer
      reason: a request to it does not end; host2 gets no new tasks
advice:
  description: What is worth doing although nothing fails. O(fail_on) ignores it.
  type: list
  elements: dict
  returned: unless the problems are unknown
  sample:
    - kind: balance
      text: "the cluster is lopsided: host1 runs 59 of 80 tasks, host2 runs 0"
      remedy: "`swarm rebalance` would leave at most 27 on each host"
hosts_checked:
  description: Whether the hosts check their engines, disks, clocks and links. It is always true.
  type: bool
  returned: unless the problems are unknown
"""

from typing import Any

from ..module_utils.declare import Declaration
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.operations.diagnosis import is_error, read_advice, read_problems
from ..module_utils.swarm_module import SwarmModule


def gather(reader: Declaration) -> dict[str, Any]:
    """The module's result. Raises ClientError."""
    found = read_problems(reader.client)
    if found.unknown:
        raise ClientError(found.unknown)
    problems = [problem(it["kind"], it["name"], it["text"], it["reason"], is_error(it)) for it in found.problems]
    return {"problems": problems, "advice": read_advice(reader.client), "hosts_checked": True}


def problem(kind: str, name: str, text: str, reason: str, is_error: bool) -> dict[str, str]:
    return {"kind": kind, "name": name, "text": text, "reason": reason, "severity": "error" if is_error else "warning"}


def main() -> None:
    fail_on = {"type": "str", "choices": ["never", "warning", "error"], "default": "never"}
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, "fail_on": fail_on})
    try:
        result = gather(Declaration(module))
    except ClientError as error:
        module.fail_json(msg=f"the cluster's problems are unknown: {error}")
    severities = {"never": (), "error": ("error",), "warning": ("error", "warning")}[module.params["fail_on"]]
    failing = [it for it in result["problems"] if it["severity"] in severities]
    if failing:
        texts = "; ".join(": ".join(filter(None, (it["name"], it["text"]))) for it in failing)
        module.fail_json(msg=f"the cluster has problems: {texts}", **result)
    module.exit_json(changed=False, **result)


if __name__ == "__main__":
    main()

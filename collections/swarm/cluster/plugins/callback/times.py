# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Prints how long each task took at the end of a run."""

from __future__ import annotations

DOCUMENTATION = r"""
name: times
type: aggregate
short_description: Show how long each task took
description:
  - Prints the total duration, the number of tasks that ran on hosts, and the slowest tasks at the end of a run. Tasks
    with the same name are added together.
  - Turn it on with C(callbacks_enabled = swarm.cluster.times) in C(ansible.cfg), or for one run with
    C(ANSIBLE_CALLBACKS_ENABLED=swarm.cluster.times).
version_added: 0.2.0
author:
  - swarm.cluster contributors (@swarm-cluster)
options:
  show:
    description: Number of tasks to show, slowest first. V(0) shows all tasks.
    type: int
    default: 10
    env:
      - name: SWARM_TIMES_SHOW
    ini:
      - section: callback_swarm_times
        key: show
"""

from ansible.plugins.callback import CallbackBase
from ansible_collections.swarm.cluster.plugins.module_utils.stopwatch import Stopwatch


class CallbackModule(CallbackBase):
    """The callback plugin's entry point."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "swarm.cluster.times"
    CALLBACK_NEEDS_ENABLED = True

    def __init__(self):
        super().__init__()
        self.watch = Stopwatch()

    def v2_playbook_on_task_start(self, task, is_conditional):
        """Start timing a task."""
        self.watch.start(task.get_name().strip())

    def v2_playbook_on_handler_task_start(self, task):
        """Start timing a handler."""
        self.watch.start(task.get_name().strip())

    def v2_playbook_on_stats(self, stats):
        """Print the times."""
        self._display.banner("TIMES")
        for line in self.watch.lines(self.get_option("show")):
            self._display.display(line)

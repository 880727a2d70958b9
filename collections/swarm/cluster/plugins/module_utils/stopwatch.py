# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Sums elapsed time by task name, for the `times` callback."""

from __future__ import annotations

import time


class Stopwatch:
    """Measures each task from its start to the start of the next one. `clock` returns seconds."""

    def __init__(self, clock=time.monotonic):
        self.clock = clock
        self.begun = clock()
        self.totals = {}
        self.counts = {}
        self._running = None

    def start(self, name):
        """Stop timing the previous task and start timing this one."""
        self.stop()
        self._running = name, self.clock()

    def stop(self):
        """Stop timing the current task."""
        if self._running:
            name, since = self._running
            self.totals[name] = self.totals.get(name, 0.0) + self.clock() - since
            self.counts[name] = self.counts.get(name, 0) + 1
        self._running = None

    def lines(self, show):
        """Format the total, then the `show` slowest tasks (all if 0), slowest first."""
        self.stop()
        longest = sorted(self.totals.items(), key=lambda item: (-item[1], item[0]))
        shown = longest[:show] if show else longest
        head = f"{self.clock() - self.begun:.1f} s in all, {sum(self.counts.values())} tasks"
        return [head] + [
            f"{seconds:7.1f} s  {name}" + (f" ({self.counts[name]} times)" if self.counts[name] > 1 else "")
            for name, seconds in shown
        ]

"""A host's real usage history under clocks that a test moves."""

import time

from msgspec.structs import replace

from swarm_agent.model import levels
from swarm_agent.model.objects import AgentDescription
from swarm_agent.model.stack.usage import DAY, HOUR, MINUTE, HostUsage, SubjectKind, Totals, UsageSubject
from swarm_agent.usage.history import BUDGET, UsageHistory

MIB = 1 << 20
START = 1_800_000_000 // DAY * DAY


def service(name, stack="shop"):
    return UsageSubject(SubjectKind.SERVICE, stack, f"{stack}_{name}" if stack else name)


def hold(size, seconds=MINUTE, **figures):
    return Totals(-seconds, 0, seconds, peak=size, used=size // 1024 * seconds)._replace(**figures)


def with_agent(node):
    agent = AgentDescription(feature_level=levels.CURRENT)
    return replace(node, description=replace(node.description, agent=agent))


class MeasuredHost:
    """`now` is the true time, and `error` what the host's wall clock adds to it."""

    def __init__(self, path, now=START, budget=BUDGET):
        self.path, self.now, self.error, self.budget = path, now, 0, budget
        self.present = HostUsage()
        self.boot()

    def boot(self):
        booted = self.now
        self.history = UsageHistory(self.path, self.budget, lambda: self.now - booted, lambda: self.now + self.error)

    def run(self, seconds, measured, every=MINUTE):
        """Add the minute that `measured` describes, or that it returns for a time, once in each interval."""
        for number in range(seconds // every):
            self.now += every
            self.history.add(measured(self.now) if callable(measured) else measured)
            if number % 8 == 7:
                self.history.save()
        self.history.save()

    def run_month(self, measured, days=32):
        """Write each step that a month leaves on disk, without the readings in between."""
        self.run((days - 3) * DAY, measured, HOUR)
        self.run(3 * DAY - 8 * HOUR, measured, 5 * MINUTE)
        self.run(8 * HOUR, measured)

    async def answer(self, question):
        return self.answer_now(question)

    def answer_now(self, question):
        series = self.history.read(question.window, question.now, question.selects) if question.window else []
        return replace(self.present, series=series)


def host_with_past(path, seconds):
    return MeasuredHost(path, int(time.time()) - seconds)

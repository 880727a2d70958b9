"""A host runs its checks in rounds and reports the faults that last."""

import asyncio

from swarm_agent.model.objects import Fault
from swarm_agent.node.checks.runner import HostChecks
from tests.sim import virtual_time

BROKEN = Fault(check="engine", detail="no answer")


class Subject:
    """Something to check, with the reports that its host has published."""

    def __init__(self, **options):
        self.findings, self.error, self.calls, self.reports = [], None, 0, []
        self.answers = asyncio.Event()
        self.answers.set()
        self.checks = HostChecks(self.reports.append)
        self.checks.add("engine", self.test, hung=lambda: BROKEN, **options)

    async def test(self):
        self.calls += 1
        await self.answers.wait()
        if self.error:
            raise self.error
        return self.findings

    async def faults_after(self, seconds):
        await asyncio.sleep(seconds)
        return [(fault.detail, fault.lasting) for fault in self.reports[-1].faults]


def simulate(scenario, **options):
    async def main():
        subject = Subject(**options)
        running = asyncio.create_task(subject.checks.run())
        await asyncio.sleep(0.1)
        try:
            await scenario(subject)
        finally:
            running.cancel()

    virtual_time.run(main())


def test_a_check_is_pending_until_it_has_passed():
    async def scenario(subject):
        assert subject.reports[-1].pending == ["engine"]
        assert await subject.faults_after(5) == []
        assert subject.reports[-1].pending == []

    simulate(scenario)


def test_a_test_that_hangs_is_a_fault_within_25_seconds_and_is_not_started_again():
    async def scenario(subject):
        subject.answers.clear()
        assert await subject.faults_after(20) == []
        assert await subject.faults_after(5) == [("no answer", False)]
        assert await subject.faults_after(20) == [("no answer", True)]
        assert subject.calls == 2
        subject.answers.set()
        assert await subject.faults_after(10) == []

    simulate(scenario, every=2)


def test_brief_failures_are_no_fault():
    async def scenario(subject):
        for _ in range(10):
            subject.findings = [BROKEN]
            await asyncio.sleep(10)
            subject.findings = []
            await asyncio.sleep(5)
        assert not any(report.faults for report in subject.reports)

    simulate(scenario)


def test_one_good_result_does_not_end_a_fault():
    async def scenario(subject):
        subject.findings = [BROKEN]
        await asyncio.sleep(20)
        subject.findings = []
        assert await subject.faults_after(5)
        subject.findings = [BROKEN]
        assert await subject.faults_after(5) and await subject.faults_after(5)

    simulate(scenario)


def test_an_agent_that_was_itself_stopped_blames_nothing():
    async def scenario(subject):
        subject.answers.clear()
        await asyncio.sleep(5)
        asyncio.get_running_loop()._virtual.now += 600
        await asyncio.sleep(0.1)
        subject.answers.set()
        await asyncio.sleep(30)
        assert not any(report.faults for report in subject.reports)

    simulate(scenario)


def test_a_test_that_cannot_run_has_not_passed():
    async def scenario(subject):
        subject.error = PermissionError("not allowed")
        await asyncio.sleep(20)
        [fault] = subject.reports[-1].faults
        assert fault.untested and "not allowed" in fault.detail

    simulate(scenario)

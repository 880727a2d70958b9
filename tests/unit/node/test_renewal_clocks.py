"""A node keeps a certificate that the others accept, although a clock is wrong during its renewal."""

import datetime

import pytest

from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.identity.keys import NodeKeys
from swarm_agent.identity.renewal import Renewal
from swarm_agent.identity.state import StateFolder
from swarm_agent.model.errors import ClusterError
from swarm_agent.pki.authority import Authority, validity

from .test_certificates import HOUR, NOW, issued

DAY = 24 * HOUR


class Clocks:
    """A node whose certificate is due. `own` and `leaders` are the two clocks."""

    def __init__(self, folder, monkeypatch):
        self.own = self.leaders = NOW
        self.root = Authority.create(NOW - 100 * DAY)
        self.first = issued(self.root, at=NOW - 80 * DAY, life=90 * DAY)
        self.holder = CertificateStore(self.first, NodeKeys(StateFolder(folder)))
        self.renewal = Renewal(self.holder, self.issue, lambda: None)
        monkeypatch.setattr("swarm_agent.identity.renewal._now", lambda: self.own)

    async def issue(self, _root):
        return issued(self.root, at=self.leaders, life=90 * DAY)

    def issued_at(self) -> datetime.datetime:
        return validity(self.holder.current.cert)[0] + HOUR


@pytest.fixture
def clocks(tmp_path, monkeypatch):
    return Clocks(tmp_path, monkeypatch)


async def test_a_node_keeps_its_certificate_while_the_leader_is_ahead(clocks):
    clocks.leaders = NOW + 2 * DAY
    with pytest.raises(ClusterError, match=r"new certificate .*clock"):
        await clocks.renewal.reconcile()
    assert clocks.holder.current == clocks.first
    clocks.leaders = NOW
    await clocks.renewal.reconcile()
    assert clocks.issued_at() == NOW


async def test_a_node_that_was_ahead_too_asks_again_with_its_former_certificate(clocks):
    clocks.own = clocks.leaders = NOW + 2 * DAY
    await clocks.renewal.reconcile()
    clocks.own = clocks.leaders = NOW
    shown = []

    async def issue(root):
        shown.append(clocks.holder.current)
        return await clocks.issue(root)

    clocks.renewal._request = issue
    await clocks.renewal.reconcile()
    assert (shown, clocks.issued_at()) == ([clocks.first], NOW)


async def test_a_node_that_lags_for_good_still_renews(clocks):
    for hours in range(2):
        clocks.own, clocks.leaders = NOW + (hours - 3) * HOUR, NOW + hours * HOUR
        with pytest.raises(ClusterError):
            await clocks.renewal.reconcile()
    clocks.own, clocks.leaders = NOW - HOUR, NOW + 2 * HOUR
    await clocks.renewal.reconcile()
    assert clocks.issued_at() == NOW

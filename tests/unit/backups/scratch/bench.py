"""The leader's side of backups, with the loop for proofs."""

import random

from swarm_agent.manager.proofs import schedule
from swarm_agent.manager.proofs.loop import ProofLoop
from swarm_agent.manager.proofs.orders import orders_for
from swarm_agent.model.backup.proof_messages import ProofOrders
from swarm_agent.model.objects import Node
from tests.unit.backups.bench import V1, Bench, new_bench


class BothLoops:
    def __init__(self, *loops):
        self.loops = loops

    async def reconcile(self):
        for loop in self.loops:
            await loop.reconcile()


class ProofBench(Bench):
    @classmethod
    async def new(cls):

        return await new_bench(cls)

    def new_leader(self):
        super().new_leader()
        rng = random.Random(-self.store.view().index - 0.5)
        self.loop = BothLoops(self.loop, ProofLoop(self.store, self.reports, clock=lambda: self.now, rng=rng))

    async def verify(self, name="db", status=200, **request):
        return await self.call("POST", f"{V1}/volumes/{name}/proof", request, status)

    def proofs(self, name="db"):
        return schedule.health(self.store.view(), name, self.now)

    def proof_orders(self, host):
        view = self.store.view()
        return orders_for(view, view.get(Node, host)) or ProofOrders()

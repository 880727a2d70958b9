"""Other people's application, whose tag moves. Its digest spells its version, and it converts its data as it starts."""

from swarm_agent.images.registries import RegistryError, ResolvedTag
from tests.sim.answer_check_world import now

from .engines import compute_digest
from .project import PUBLISHED, Flaw, Version


class Publisher:
    """`versions`: what the tag has meant, without the withdrawn ones. `seen`: when the cluster first heard of each."""

    def __init__(self):
        self.versions, self.seen, self.is_down = [Version(0)], {}, False

    def publish(self, number, flaws):
        schema = number if Flaw.DROP in flaws else self.versions[-1].schema
        self.versions.append(Version(number, schema, flaws))

    async def resolve_tag(self, tag, known, *_login):
        """Stand in for the agent's client of registries."""
        if tag != PUBLISHED:
            return ResolvedTag(compute_digest(tag), [])
        if self.is_down:
            raise RegistryError("the registry limits the requests")
        version = self.versions[-1]
        self.seen.setdefault(version, now())
        return ResolvedTag(version.digest, None if version.digest == known else [])

"""The images that a project builds. Only the hosts have them, so they are lost with the last host that does."""

import hashlib
import itertools

from swarm_agent.model.image.image_copies import LOCAL, ImageReport, ObservedImage, key_of, stamp_of
from swarm_agent.model.image.images import BUILDS
from tests.sim.answer_check_world import now

BUILT = "sha256:b111d0"  # the start of each build's id
COPY_TIME = 2  # seconds for a spare copy


def is_built(name):
    return BUILT in name or name.startswith(BUILDS)


class Builder:
    """Stands in for the docker CLI. Each build has a new id, as a real one does."""

    def __init__(self):
        self._count = itertools.count()

    def build(self, host, tag):
        host.images.names[tag] = image = BUILT + hashlib.sha256(b"%d" % next(self._count)).hexdigest()[6:]
        host.images.ids.add(image)


class HostImages:
    """One host's built images. `names` has the id of each tag."""

    def __init__(self, world):
        self._world, self.names, self.ids = world, {}, set()
        self.orders = None
        self._ordered_at = {}  # of each spare

    def find(self, name):
        """Return the id that a name or a reference means here, or None."""
        image = name[name.index("sha256:") :] if "sha256:" in name else self.names.get(name)
        return image if image in self.ids else None

    def fetch(self, reference):
        """Return whether the host has a task's image, or gets it from another one."""
        image = reference.partition("@")[2]
        if is_built(reference) and any(it.powered and image in it.images.ids for it in self._world.hosts.values()):
            self.ids.add(image)
        return not is_built(reference) or image in self.ids

    def report(self):
        due = [it for it in self.orders.keep if now() - self._ordered_at.setdefault(it, now()) >= COPY_TIME]
        spares = frozenset(image for image in due if self.fetch(f"spare@{image}"))
        found = {key_of(it): ObservedImage(it, LOCAL, "amd64") for it in self.ids if key_of(it) in self.orders.needed}
        return ImageReport(stamp=stamp_of(self.orders.needed), found=found, spares=spares)

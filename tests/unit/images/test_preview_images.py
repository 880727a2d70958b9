"""Which images and names a host deletes after a preview's removal."""

from unittest.mock import AsyncMock

from swarm_agent.images.arrivals import BUILT, Arrival, Arrivals
from swarm_agent.images.cleanup import ImageCleaner, Retention
from swarm_agent.images.references import ImageInfo
from swarm_agent.model.image.image_copies import ImageOrders, key_of


async def test_only_the_builds_of_removed_previews_go_and_a_shared_image_only_loses_their_name(tmp_path):
    stacks = {"1": ["shop--gone"], "2": ["shop--live"], "3": ["shop--old", "shop"], "4": ["blog--ordinary"]}
    engine = AsyncMock(**{"get.return_value": []})
    arrivals, listed = Arrivals(tmp_path, engine), {}
    for image, names in stacks.items():
        arrivals.add(image, Arrival("", f"swarm-build/{names[0]}", 0, way=BUILT))
        listed[image] = ImageInfo(id=image, repo_tags=[f"swarm-build/{name}:x" for name in names])
    orders = ImageOrders(previewed=[key_of("swarm-build/shop")], previews=[key_of("swarm-build/shop--live")])
    rules = Retention((), 86400, is_abandoned=orders.is_abandoned)
    await ImageCleaner(engine, arrivals).sweep(listed, rules, 1, at_once=True)
    assert [call.args[1] for call in engine.ask.mock_calls] == ["/images/1", "/images/swarm-build/shop--old:x"]

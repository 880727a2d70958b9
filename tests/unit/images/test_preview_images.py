"""Which names a preview's images get on a host, and what the host deletes after the preview's removal."""

from unittest.mock import AsyncMock, Mock

from swarm_agent.images.arrivals import BUILT, Arrival, Arrivals
from swarm_agent.images.cleanup import ImageCleaner, Retention
from swarm_agent.images.references import ImageInfo
from swarm_agent.model.image.image_copies import ImageOrders, key_of
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.image.images import BuiltImages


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


def test_a_build_on_a_host_does_not_take_productions_image_name():
    builds = {"digest": {"arguments": [], "tags": ["shop-web"], "always": False, "bases": [], "folder": ""}}
    for preview, tagged in ((None, ["shop-web"]), ({"project": "shop"}, [])):
        client = Mock(**{"get.return_value": {"Id": "1", "RepoTags": []}})
        images = BuiltImages(client, Desired("shop--a", builds=builds, preview=preview), Options())
        images.build(lambda *_: "")
        images.await_note()
        repositories = [call.kwargs.get("repo") for call in client.post.call_args_list]
        assert [it for it in repositories if it not in (None, "swarm-build/shop--a")] == tagged

"""A request of an old client keeps its meaning in the version that the engine accepts."""

import json
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest

from swarm_agent.api.versions import raise_version


def test_only_the_version_changes():
    assert raise_version("/v1.30/images/json?filter=web", (1, 44)) == "/v1.44/images/json?filter=web"


@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        ({}, {"reference": {"web": True}}),
        ({"label": ["a"]}, {"reference": ["web"], "label": ["a"]}),
        ({"label": {"a": True}}, {"reference": {"web": True}, "label": {"a": True}}),
    ],
)
def test_the_oldest_filter_of_images_joins_the_others_in_their_form(given, wanted):
    target = raise_version(f"/v1.24/images/json?{urlencode({'filter': 'web', 'filters': json.dumps(given)})}", (1, 44))
    query = parse_qs(urlsplit(target).query)
    assert query.keys() == {"filters"} and json.loads(query["filters"][0]) == wanted

"""When a folder's image gets one more layer. test_builders.py loads such images into engines."""

import base64
import io
import json
import os

import pytest

from swarm_agent.model.specs import Mount
from swarm_agent.worker.content_listings import combine_listings
from swarm_agent.worker.merged_volume import MergedVolume
from swarm_agent.worker.trees import Tree
from swarm_client.compose.content import Content
from swarm_client.project.folder_layers import MOST_LAYERS, FolderLayer, parse_layers, plan_layer, write_layer

FILES, SIZES = {"a": "644:f1", "d": "755:d", "d/b": "644:f2"}, {"a": 1, "d/b": 100}
BASE = FolderLayer("base", FILES, 101)


def test_a_file_that_becomes_a_folder_begins_a_new_image():
    assert plan_layer([BASE], FILES | {"a": "755:d"}, SIZES) == ([], list(FILES))


def test_an_image_stays_below_twice_the_size_of_its_folder():
    assert plan_layer([BASE], {"a": "644:f1"}, {"a": 1}) == ([], ["a"])


def test_joined_layers_keep_the_new_time_of_a_file_that_was_changed_back():
    edits = [FolderLayer("edit", {"a": "644:f3"}, 1)] * (MOST_LAYERS - 1)
    assert plan_layer([BASE, *edits], FILES, SIZES) == ([BASE], ["a"])


def test_a_layer_lists_what_it_has_even_if_a_file_changes_meanwhile(tmp_path):
    (tmp_path / "page").write_text("hashed")
    content = Content.from_source(str(tmp_path), ["data/db"], [], 0)
    paths = sorted(content.listing)
    (tmp_path / "page").write_text("packed")
    diff_id = write_layer(layer := io.BytesIO(), content, paths, 0)
    base = {"Listings": base64.b64encode(layer.getvalue()), "Layers": [diff_id]}
    assert parse_layers(base)[0].files == Tree(tmp_path).listing() | {"data": "755:d", "data/db": "755:d"}
    assert parse_layers({**base, "Layers": [diff_id, "without a listing"]}) == parse_layers({}) == []


@pytest.mark.parametrize("make", [str, os.mkfifo, lambda path: path.symlink_to("0.json"), lambda path: path.touch()])
def test_a_host_needs_the_listing_of_each_layer(tmp_path, make):
    (tmp_path / "0.json").write_text('{"Files": {"d": "755:d", "gone": ""}}')
    make(tmp_path / "1.json")
    assert combine_listings(Tree(tmp_path), 1) == {"d": "755:d"}
    with pytest.raises(ValueError, match=r"no listing|truncated"):
        combine_listings(Tree(tmp_path), 2)


def test_a_wrong_listing_changes_no_file_of_a_volume(tmp_path):
    (volume := tmp_path / "volume").mkdir()
    (tmp_path / "page").write_text("text")
    with pytest.raises(OSError, match="does not have the file"):
        MergedVolume(volume).bring("web", Mount(), Tree(tmp_path), {"page": "644:f" + "0" * 32}, None)
    assert not any(volume.iterdir())


def test_an_absolute_path_in_a_listing_does_not_hang_the_client():
    assert plan_layer([BASE._replace(files=FILES | {"/a": "644:f1"})], FILES, SIZES) == ([], list(FILES))


def test_an_absolute_path_in_a_listing_does_not_hang_a_merge(tmp_path):
    with pytest.raises(OSError, match="does not have the file"):
        MergedVolume(tmp_path).bring("web", Mount(), Tree(tmp_path), {"/a": "755:d"}, None)


@pytest.mark.parametrize("path", [".swarm-files", "d/.swarm-files.new"])
def test_a_listing_leaves_out_the_agents_own_files_as_a_copy_does(tmp_path, path):
    (tmp_path / "0.json").write_text(json.dumps({"Files": {"d": "755:d", path: "644:f" + "0" * 32}}))
    assert combine_listings(Tree(tmp_path), 1) == {"d": "755:d"}

"""What a stack has written to the copy of a Compose project's folder."""

import subprocess

import pytest

from swarm_agent.api.originals import compare_trees
from swarm_agent.worker.trees import Tree


@pytest.mark.parametrize(
    ("script", "added", "changed"),
    [
        ("touch .swarm-files sub", [], []),
        ("mkdir new; touch new/a", ["new", "new/a"], []),
        ("echo ROW > sub/table", [], ["sub/table"]),
        ("mv sub/table sub/other", ["sub/other"], ["sub/table"]),
        ("rm link; mkdir link", [], ["link"]),
        ("cp ../project/* .", [], []),
        ("echo task > page", [], ["page"]),
    ],
)
def test_the_tasks_changes_are_told_from_their_additions_and_from_deployed_files(tmp_path, script, added, changed):
    prepare = """
        mkdir -p original/sub project; echo new | tee project/page > project/logo
        cd original; echo old > page; echo row > sub/table; ln -s sub link; touch -d yesterday page sub/table
        cp -a . ../copy; cd ../copy
    """
    subprocess.run(["sh", "-ec", prepare + script], cwd=tmp_path, check=True)
    listing = Tree(tmp_path / "project").listing()
    assert compare_trees(tmp_path / "original", tmp_path / "copy", listing) == (added, changed)

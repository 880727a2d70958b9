"""What a builder gets, and what only BuildKit may get. tests/lab/test_build_contexts.py compares real images."""

import base64
import json
import os
import subprocess
from pathlib import Path

import pytest

from swarm_client.compose.buildkit_needs import find_buildkit_need
from swarm_client.compose.nodes import ComposeError, Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.image.build_script import FILES, HEARTBEAT, write_build_script
from swarm_client.project.build_cli import RUN_SCRIPT, copy_context, export_docker_config, pack_context


@pytest.fixture
def translate(tmp_path):
    def translate_build(files, **keys):
        for name, text in {"app/Dockerfile": "FROM scratch\n", **files}.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_text(text)
            (tmp_path / name).chmod(0o644)
        request = Request([{"services": {"web": {"build": {"context": "app", **keys}}}}], str(tmp_path), "s")
        (build,) = translate_project(load_project(request, Findings())).builds.values()
        return build

    return translate_build


@pytest.mark.parametrize(
    ("files", "keys", "visible"),
    [
        ({"app/.dockerignore": "Dockerfile"}, {}, [".dockerignore"]),
        ({"app/.dockerignore": ".*"}, {}, ["Dockerfile"]),
        ({}, {"dockerfile_inline": "FROM scratch"}, ["Dockerfile"]),
        ({"outside": "FROM scratch"}, {"dockerfile": "../outside"}, ["Dockerfile"]),
    ],
)
def test_the_context_has_nothing_ignored_and_nothing_of_ours(translate, files, keys, visible):
    build = translate(files, **keys)
    with copy_context({"tags": ["web"]}, build, build.arguments, True) as (option, context):
        assert os.listdir(context) == visible
        assert Path(option.removeprefix("--file=")).read_text().startswith("FROM")


@pytest.mark.parametrize(
    ("files", "keys", "released_digest", "was_right"),
    [
        ({"app/.dockerignore": ".env"}, {}, "64d6db224f14554c", True),
        ({"app/.dockerignore": "Dockerfile"}, {}, "8eb862026b114d11", False),
        ({"app/.dockerignore": ".*"}, {}, "94e05f9448b7daaf", False),
        ({}, {"dockerfile_inline": "FROM scratch"}, "da7abe2f90b75d2f", False),
        ({"app/Dockerfile": "FROM a\nRUN <<E\nb\nE"}, {}, "3e1c40a32922dc33", False),
    ],
)
def test_only_the_right_images_of_earlier_releases_are_reused(translate, files, keys, released_digest, was_right):
    assert (translate(files, **keys).digest == released_digest) is was_right


@pytest.mark.parametrize("context", ["app", "https://git.test/app.git"])
def test_an_additional_folder_counts_without_its_ignored_files(translate, context):
    def digest(files):
        return translate(files, context=context, additional_contexts={"lib": "./lib"}).digest

    assert digest({"lib/.dockerignore": "*.log"}) == digest({"lib/a.log": "x"}) != digest({"lib/a.py": "x"})


@pytest.mark.parametrize("source", ["missing", "app/Dockerfile", "service:missing", "", None])
def test_an_additional_context_that_is_nothing_is_refused(translate, source):
    with pytest.raises(ComposeError, match=r"services\.web\.build"):
        translate({}, additional_contexts={"lib": source})


@pytest.mark.parametrize(
    ("text", "arguments", "need"),
    [
        ("FROM a\nRUN <<EOT\nb\nEOT", [], "the heredoc in line 2"),
        ("FROM a\r\nrun b \\\r\n# c\r\n && cat <<-'E' >f\r\nd\r\n\tE\r\n", [], "the heredoc in line 2"),
        ("ONBUILD COPY <<E /f\nE", [], "the heredoc in line 1"),
        ("# escape=`\nCOPY --from=a `\n --chmod=700 a b", [], "COPY --chmod in line 2"),
        ("RUN --mount=type=cache,target=/c b", [], "RUN --mount in line 1"),
        ("ADD --checksum=sha256:0 https://a.test/b /", [], "ADD --checksum in line 1"),
        ("ADD https://a.test/b.git#v1 /b", [], "ADD of a Git repository in line 1"),
        ("ARG TARGETARCH\nRUN get b-${TARGETARCH}", [], "TARGETARCH in line 2"),
        ("# syntax=localhost/other\nFROM a", [], "the Dockerfile's syntax line"),
        ("", ["--build-context=a=b"], "build.additional_contexts"),
        ("# syntax=docker/dockerfile:1\nFROM a\nCOPY --link --chown=1 a b\nRUN b --mount", [], ""),
        ("RUN echo $((1 << 2)) '<<E' <<<x\n# RUN <<E\n\\\n", [], ""),
        ("ARG TARGETOS=linux\nRUN b $TARGETOS $BUILDOS ${TARGETARCH:-amd64}", ["--build-arg=BUILDOS=linux"], ""),
        ("FROM a AS one\nFROM a\nRUN --mount=target=/c b", ["--target=one"], ""),
    ],
)
def test_what_needs_buildkit(text, arguments, need):
    assert find_buildkit_need(text, arguments).removesuffix(" of the Dockerfile") == need


def test_a_cli_from_a_snap_gets_a_folder_that_it_can_read(translate, tmp_path, monkeypatch):
    build = translate({"bin/snap": ""})
    (tmp_path / "bin/snap").chmod(0o755)
    (tmp_path / "bin/docker").symlink_to("snap")
    (tmp_path / "snap/docker/common").mkdir(parents=True)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setenv("HOME", str(tmp_path))
    with copy_context({"tags": ["web"]}, build, build.arguments, True) as (_option, context):
        assert Path(context).is_relative_to(tmp_path / "snap/docker/common")


def test_a_hosts_cli_gets_the_files_and_the_logins_for_one_build(translate, tmp_path, monkeypatch):
    auth = base64.b64encode(b"me:it's {secret}").decode()
    build = translate({"config.json": json.dumps({"auths": {"registry.test": {"auth": auth}}})})
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    cli = f"pwd; echo $DOCKER_CONFIG; cat {FILES}/context/Dockerfile $DOCKER_CONFIG/config.json; exit 7"
    script = write_build_script(["sh", "-c", cli], {}, docker_config=export_docker_config())
    with pack_context("web", build, script) as archive:
        done = subprocess.run(RUN_SCRIPT, stdin=archive, capture_output=True, text=True, check=False)
    *folders, dockerfile, config = done.stdout.replace(HEARTBEAT, "").splitlines()
    assert (done.returncode, dockerfile) == (7, "FROM scratch")
    assert json.loads(config)["auths"]["registry.test"]["auth"] == auth
    assert list(map(os.path.exists, folders)) == [False, False]

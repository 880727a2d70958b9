"""Records what a private engine says about images of each origin, and the errors that the product decides on.

    python -m tests.engine_answers.recorder                   the engine that LAB_ENGINE, LAB_STORE and so on choose
    python -m tests.engine_answers.recorder --upgrade FOLDER  that engine's images, as the engine in FOLDER sees them

An upgrade from the classic store also migrates the images to the containerd store. Digests and other values that differ
in each run are replaced, so a second recording equals the first.
"""

import argparse
import contextlib
import io
import json
import os
import re
import tarfile

from swarm_agent.system.unix_http import UnixConnection
from tests.engine_answers.recordings import FOLDER, REGISTRY, make_digest
from tests.support.engine_choice import choose_engine
from tests.support.loopback_registry import run_registry
from tests.support.private_engine import IMAGE, PrivateEngine

MIRROR = ("--registry-mirror", f"http://{REGISTRY}")  # stands in for Docker Hub
LOCKED, DOWN = "127.0.0.1:5001", "127.0.0.1:5002"
_FIELDS = ("Id", "RepoTags", "RepoDigests", "Identity")
_HEX = re.compile("[0-9a-f]{64}")


def name_recording(engine):
    major, minor = engine.docker("version", "--format={{.Server.Version}}").split(".")[:2]
    return f"{major}.{minor}-{engine.store}"


def ask(engine, method, path, body=None):
    """Return the status and the text of the engine's answer."""
    with contextlib.closing(UnixConnection(engine.socket, 120)) as connection:
        headers = {"Content-Type": "application/json"} if isinstance(body, str) else {}
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def change(engine, path, body=None):
    status, text = ask(engine, "POST", path, body)
    assert status < 300 and "errorDetail" not in text, text
    return text


def pack_file(name, text):
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as archive:
        (entry := tarfile.TarInfo(name)).size = len(text)
        archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def import_image(engine, name):
    change(engine, f"/images/create?fromSrc=-&repo={name}", pack_file("name", name))


def push_image(engine, name):
    """Return the digest."""
    import_image(engine, name)
    return re.search(r"sha256:\w+", engine.docker("push", name))[0]


def pull_image(engine, pushed, pulled="", *, by_digest=False):
    """Return the name that was pulled."""
    digest = push_image(engine, pushed)
    engine.docker("rmi", pushed)
    name = f"{pulled or pushed}@{digest}" if by_digest else pulled or pushed
    change(engine, f"/images/create?fromImage={name}")
    return name


def load_again(engine, name):
    engine.docker("save", "--output", archive := str(engine.folder / "saved.tar"), name)
    engine.docker("rmi", name)
    engine.docker("load", "--input", archive)
    return name


def make_images(engine):
    """Return the name of an image for each way in which an engine gets one."""
    names = {
        "pulled": pull_image(engine, f"{REGISTRY}/pulled:1"),
        "pulled by digest": pull_image(engine, f"{REGISTRY}/pinned:1", by_digest=True),
        "pulled from Docker Hub": pull_image(engine, f"{REGISTRY}/team/app:1", "team/app:1"),
        "pulled official": pull_image(engine, f"{REGISTRY}/library/app:1", "app:1"),
        "pulled, saved and loaded": load_again(engine, pull_image(engine, f"{REGISTRY}/saved:1")),
    }
    names |= {way: f"{REGISTRY}/{way}:1" for way in ("pushed", "retagged", "imported", "loaded", "committed", "built")}
    names["built with BuildKit"] = f"{REGISTRY}/buildkit:1"
    push_image(engine, names["pushed"])
    engine.docker("tag", pull_image(engine, f"{REGISTRY}/original:1"), names["retagged"])
    import_image(engine, names["imported"])
    import_image(engine, names["loaded"])
    load_again(engine, names["loaded"])
    base = pull_image(engine, f"{REGISTRY}/base:1")  # not recorded, because a migration skips an image with children
    engine.docker("commit", engine.docker("create", base, "true"), names["committed"])
    build_image(engine, names["built"], base, builder=1)
    build_image(engine, names["built with BuildKit"], base)
    names |= {"built, then a base": "own-base:1", "loaded, then a base": f"{REGISTRY}/loaded-base:1"}
    build_image(engine, names["built, then a base"], base)
    import_image(engine, names["loaded, then a base"])
    load_again(engine, names["loaded, then a base"])
    for number, way in enumerate(("built, then a base", "loaded, then a base")):
        build_image(engine, f"child:{number}", names[way])
    return names


def build_image(engine, name, base, builder=2):
    """Builder 2 is BuildKit."""
    context = pack_file("Dockerfile", f"FROM {base}\nCOPY Dockerfile /\n# {name}\n")
    change(engine, f"/build?t={name}&version={builder}", context)


def record_image(engine, name):
    inspected = json.loads(ask(engine, "GET", f"/images/{name}/json")[1])
    listed = {it["Id"]: it for it in json.loads(ask(engine, "GET", "/images/json?all=1")[1])}[inspected["Id"]]
    for build in inspected.get("Identity", {}).get("Build", ()):
        build.update(Ref="ref", CreatedAt="2026-01-01T00:00:00Z")
    answers = {"inspected": inspected, "listed": listed}
    kept = {kind: {field: it[field] for field in _FIELDS if field in it} for kind, it in answers.items()}
    text = json.dumps({"name": name, **kept})
    for number, digest in enumerate(dict.fromkeys(_HEX.findall(inspected["Id"] + text)), 1):
        text = text.replace(f"sha256:{digest}", make_digest(number))
    return json.loads(text, object_hook=_sort_names)


def _sort_names(answer):
    return answer | {field: sorted(answer[field]) for field in ("RepoTags", "RepoDigests") if answer.get(field)}


def record_errors(engine):
    """Return a status and a message for each case. A pull may report its error in the stream, after status 200."""
    engine.load_image()
    for verb, name in (("create", "stopped"), ("run", "running")):
        engine.docker(verb, *["--detach"] * (verb == "run"), "--name", name, "--network=none", "-v", "used:/v", IMAGE)
    requests = {
        "inspect a missing image": ("GET", "/images/missing:1/json"),
        "remove a missing image": ("DELETE", "/images/missing:1"),
        "inspect a missing container": ("GET", "/containers/missing/json"),
        "create with a used name": ("POST", "/containers/create?name=running", json.dumps({"Image": IMAGE})),
        "pause a stopped container": ("POST", "/containers/stopped/pause"),
        "unpause a running container": ("POST", "/containers/running/unpause"),
        "remove a used volume": ("DELETE", "/volumes/used"),
    }
    images = {"absent": f"{REGISTRY}/absent:1", "denied": f"{LOCKED}/app:1", "unreachable": f"{DOWN}/app:1"}
    for failure, name in images.items():
        requests[f"resolve {failure}"] = "GET", f"/distribution/{name}/json"
        requests[f"pull {failure}"] = "POST", f"/images/create?fromImage={name}"
    errors = {}
    for case, request in requests.items():
        status, text = ask(engine, *request)
        last = json.loads(text.splitlines()[-1])
        message = _HEX.sub("ID", last.get("message") or last["error"])
        errors[case] = [status, message.replace("[ID, ID]", "[ID]")]
    return errors


def describe_engine(engine, names):
    return {
        "api": engine.docker("version", "--format={{.Server.APIVersion}}"),
        "images": {way: record_image(engine, name) for way, name in names.items()},
    }


def record_engine(engine):
    """Start a new engine, and return its answers."""
    engine.start(*MIRROR)
    with run_registry(engine), run_registry(engine, 5001, needs_login=True):
        return describe_engine(engine, make_images(engine)) | {"errors": record_errors(engine)}


def record_upgrade(engine, folder):
    """Return the name and the answers of the engine in `folder`, after it has opened a new engine's data."""
    engine.start(*MIRROR)
    with run_registry(engine):
        names, before = make_images(engine), name_recording(engine)
    engine.remove_containers()
    engine.stop()
    engine._environment["PATH"] = f"{folder}{os.pathsep}{engine._environment['PATH']}"
    engine._environment["DOCKER_MIGRATE_SNAPSHOTTER_THRESHOLD"] = "1000M"
    engine.choice, engine.store = choose_engine("20.10"), "containerd"  # any flag for the store prevents the migration
    engine.start("--feature=containerd-migration")
    if "classic" in before:
        del names["pulled by digest"]  # the migration changes its digest, so the engine no longer finds that name
    return f"{name_recording(engine)}-from-{before}", describe_engine(engine, names)


def format_recording(recording):
    """Return JSON with one line for each image and each error."""
    parts = []
    for key, value in recording.items():
        if isinstance(value, dict):
            rows = ",\n".join(f"  {json.dumps(case)}: {json.dumps(answer)}" for case, answer in value.items())
            parts.append(f'"{key}": {{\n{rows}\n}}')
        else:
            parts.append(f'"{key}": {json.dumps(value)}')
    return "{\n" + ",\n".join(parts) + "\n}\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--upgrade", metavar="FOLDER", help="the folder with the dockerd of Docker 29 or later")
    folder = parser.parse_args().upgrade
    with contextlib.closing(PrivateEngine()) as engine:
        if folder:
            name, recording = record_upgrade(engine, folder)
        else:
            recording = record_engine(engine)
            name = name_recording(engine)
    (FOLDER / f"{name}.json").write_text(format_recording(recording))
    print(f"recorded {name}")


if __name__ == "__main__":
    main()

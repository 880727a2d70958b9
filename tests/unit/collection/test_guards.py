"""Two tables of changes to a deployed project. The harmless ones pass in silence, and the harmful ones stop.

A row commits edits of "SERVICE KEY…", of "/ TOP-LEVEL-KEY…" and of "./FILE". It edits "~/FILE" only in the clone.
"""

import copy
import io
import json

import pytest

from swarm_agent.manager.releases import errands
from swarm_agent.model.volume.volumes import Volume
from swarm_cli import questions

from .test_history import shop  # noqa: F401
from .test_other_machines import team  # noqa: F401
from .test_ownership import COMMIT, sh

# ruff: noqa: F811
GONE = object()
WEB = {
    "image": "web:1",
    "restart": "always",
    "command": "serve -w 2 ${EXTRA:-}",
    "environment": {"URL": "pg://app:${PW}@db", "BANNER": "${BANNER:-}", "MODE": "live", "LOG": "${LOG:-info}"},
    "env_file": ["defaults", "app.env", {"path": "extra.env", "required": False}],
    "secrets": ["key"],
    "volumes": ["./motd:/motd:ro", "./conf:/conf:ro"],
}
DB = {"image": "db:1", "restart": "always", "volumes": ["data:/data"], "environment": ["PW", "TZ=UTC"]}
DOCUMENT = {
    "name": "shop",
    "services": {"web": WEB, "db": DB},
    "volumes": {"data": None},
    "secrets": {"key": {"file": "key"}},
}
TRACKED = {
    "defaults": "A=1\nB=2\n",
    "motd": "hello",
    "conf/a": "a",
    "conf/b": "b",
    ".gitignore": "*.env\nkey\n.DS_Store\n*.override.*",
}
PRIVATE = {".env": "PW=hunter1\nBANNER=sale\n", "app.env": "TOKEN=hunter2\nSMTP=mail\n", "key": "hunter3"}
SERVICE = {"image": "other", "restart": "always"}

HARMLESS = {
    "a new tag": {"web image": "web:2"},
    "another image": {"web image": "valkey:8"},
    "a tag from a variable": {"web image": "web:${TAG:-2}"},
    "an edit beside an optional variable": {"web command": "serve -w 4 ${EXTRA:-}"},
    "a new optional variable in a command": {"web command": "serve ${FLAGS:-} -w 3 ${EXTRA:-}"},
    "a command as a list": {"web command": ["serve", "-w", "2"]},
    "the image's own command": {"web command": GONE},
    "an entrypoint": {"web entrypoint": "/start.sh"},
    "a new variable": {"web environment NEW": "1"},
    "a new optional variable": {"web environment NEW": "${NEW:-}"},
    "a variable that is only passed on": {"web environment NEW": None},
    "an empty value": {"web environment MODE": ""},
    "a removed variable": {"web environment MODE": GONE},
    "a removed variable of .env": {"web environment BANNER": GONE},
    "a renamed variable": {"web environment URL": GONE, "web environment DSN": "pg://app:${PW}@db"},
    "another default": {"web environment LOG": "${LOG:-warn}"},
    "an empty default": {"web environment LOG": "${LOG:-}"},
    "a value that becomes a default": {"web environment MODE": "${MODE:-fast}"},
    "a nested default": {"web environment URL": "${URL:-pg://app:${PW}@db/shop}"},
    "a suffix after a variable": {"web environment BANNER": "${BANNER:-}-eu"},
    "a parameter in a URL": {"web environment URL": "pg://app:${PW}@db?ssl=1"},
    "a second use of a password": {"web environment READ_URL": "pg://app:${PW}@db"},
    "an empty value in a tracked env file": {"./defaults": "A=\nB=2\n"},
    "a removed line of a tracked env file": {"./defaults": "A=1\n"},
    "an empty tracked env file": {"./defaults": ""},
    "a removed env file": {"web env_file": ["app.env"], "./defaults": GONE},
    "an edited file": {"./motd": "welcome"},
    "an empty file": {"./motd": ""},
    "an empty file in a folder": {"./conf/a": ""},
    "a removed file of a folder": {"./conf/b": GONE},
    "an emptied folder": {"./conf/a": GONE, "./conf/b": GONE, "./conf/.gitkeep": ""},
    "a moved file": {"./motd": GONE, "./etc/motd": "hello", "web volumes": ["./etc/motd:/motd:ro", "./conf:/conf:ro"]},
    "a removed mount": {"web volumes": ["./conf:/conf:ro"]},
    "a further volume": {"/ volumes logs": None, "db volumes": ["data:/data", "logs:/logs"]},
    "a tmpfs": {"web tmpfs": ["/tmp"]},
    "a health check": {"db healthcheck": {"test": "true", "interval": "${INTERVAL:-30s}"}},
    "a flag from the environment": {"web command": "serve -w ${WORKERS:-4} ${EXTRA:-}"},
    "blank settings for a proxy": {"web environment HTTP_PROXY": "", "web environment http_proxy": ""},
    "a dependency": {"web depends_on": ["db"]},
    "another restart policy": {"web restart": "unless-stopped"},
    "log rotation": {"web logging": {"driver": "json-file", "options": {"max-size": "10m"}}},
    "ulimits": {"db ulimits": {"nofile": {"soft": 4096, "hard": 4096}}},
    "a memory limit": {"web mem_limit": "512m"},
    "shared memory": {"db shm_size": "128m"},
    "a grace period": {"db stop_grace_period": "1m"},
    "fewer privileges": {"web user": "1000", "web read_only": True, "web cap_drop": ["ALL"]},
    "a port on the loopback address": {"db ports": ["127.0.0.1:5432:5432"]},
    "a port of a database": {"db ports": ["5432:5432"]},
    "an optional signing key": {"web environment ADMIN_TOKEN": "${ADMIN_TOKEN:-}", "web environment JWT_SECRET": ""},
    "a further network": {"/ networks": {"back": None}, "db networks": ["default", "back"]},
    "a new service": {"cache": SERVICE},
    "a worker with the same secrets": {"worker": {**SERVICE, "env_file": "app.env", "secrets": ["key"]}},
    "a trusted LAN": {"web environment TRUSTED": "192.168.1.0/24,172.31.0.0/16"},
    "all private ranges": {"./conf/a": "allow 172.16.0.0/12;\nallow 10.0.0.0/8;"},
    "a renamed secret": {"/ secrets": {"sign": {"file": "key"}}, "web secrets": ["sign"]},
}
WITHOUT_RESTART = {
    "a README": {"./README": "text"},
    "a comment in an env file": {"./defaults": "# why\nB=2\nA=1\n"},
    "variables as a mapping, in another order": {"db environment": {"TZ": "UTC", "PW": "${PW}"}},
    "a required variable": {"web environment URL": "pg://app:${PW:?}@db"},
    "a variable that moves to an env file": {"web environment MODE": GONE, "./defaults": "A=1\nB=2\nMODE=live"},
    "the long syntax": {"db volumes": [{"type": "volume", "source": "data", "target": "/data"}]},
    "mounts in another order": {"web volumes": WEB["volumes"][::-1]},
    "an extension": {"/ x-defaults": {"restart": "always"}},
    "a service in a profile": {"debug": {**SERVICE, "profiles": ["debug"]}},
    "more replicas": {"web deploy": {"replicas": 2}},
    "ignored files of a desktop": {"~/.DS_Store": "x", "~/conf/.DS_Store": "x"},
}
HARMFUL = {
    "an empty password": ({"~/.env": "PW=\nBANNER=sale"}, ["empty:PW"]),
    "a misspelt name in .env": ({"~/.env": "PW=hunter1\nBANER=sale"}, ["empty:BANNER"]),
    "no .env": ({"~/.env": GONE}, ["empty:BANNER", "empty:PW"]),
    "an empty key beside a wanted change": ({"~/.env": "PW=hunter1", "~/key": "\n"}, ["empty:BANNER", "empty:key"]),
    "an empty env file": ({"~/app.env": ""}, ["empty:app.env:SMTP", "empty:app.env:TOKEN"]),
    "an empty value in an env file": ({"~/app.env": "TOKEN=\nSMTP=mail"}, ["empty:app.env:TOKEN"]),
    "a tracked file that a script has truncated": ({"~/motd": ""}, ["empty:motd"]),
    "a value that moves to a variable that nobody has set": ({"web environment MODE": "${MODE}"}, ["empty:MODE"]),
    "a misspelt reference": ({"web environment URL": "pg://app:${WP}@db"}, ["empty:WP"]),
    "a signing key that nobody has set": ({"web environment SECRET_KEY": "${KEY}"}, ["empty:KEY"]),
    "a missing folder": ({"~/conf/a": GONE, "~/conf/b": GONE}, ["missing:./conf"]),
    "a renamed volume": ({"/ volumes": {"dbdata": None}, "db volumes": ["dbdata:/data"]}, ["new-volume:shop_dbdata"]),
    "a developer's values": ({"~/.env": "PW=dev\nBANNER=sale", "~/key": "dev"}, ["local:PW", "local:key"]),
    "a developer's key under a new name": (HARMLESS["a renamed secret"] | {"~/key": "dev"}, ["local:key"]),
    "a developer's override file": (
        {"~/compose.override.yaml": "services: {db: {user: dev}}"},
        ["local:compose.override.yaml"],
    ),
}
WARNED = {
    "a variable that trusts Compose": ({"web environment TRUSTED": "172.16.0.0/12"}, "subnet:web.TRUSTED"),
    "a file that trusts Compose": ({"./conf/a": "set_real_ip_from 172.18.0.0/16;"}, "subnet:web:/conf/a"),
    "a secret that trusts Compose": ({"~/key": "host all all 172.18.0.0/16"}, "subnet:web:/run/secrets/key"),
    "a service that has left the files": ({"db": GONE}, "not-applied:shop_db"),
    "new labels of a volume": ({"/ volumes data": {"labels": {"a": "b"}}}, "not-applied:shop_data"),
    "a folder beside the project": ({"db volumes": ["data:/data", "../uploads:/uploads"]}, "unshared:../uploads"),
}


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).unlink() if text is GONE else (folder / name).write_text(text)


def change_project(team, user, edits):
    document = copy.deepcopy(DOCUMENT)
    for place, value in edits.items():
        if not place.startswith(("./", "~/")):
            *way, last = place.split()[1:] if place.startswith("/") else ["services", *place.split()]
            parent = document
            for key in way:
                parent = parent[key]
            parent.pop(last) if value is GONE else parent.update({last: value})
    tracked = {name: text for name, text in edits.items() if name.startswith("./")}
    write_files(team.remote, TRACKED | {"compose.yaml": json.dumps(document)} | tracked)
    sh(team.remote, f"{COMMIT} next --allow-empty")
    clone = team.enter(user, files=PRIVATE)
    write_files(clone, {name[2:]: text for name, text in edits.items() if name.startswith("~/")})


async def report(shop, line, code=0):
    return json.JSONDecoder().raw_decode(await shop(f"{line} --json", code))[0]


def list_stops(document):
    stops = [it for it in document["Findings"] if it["Severity"] in ("consent", "error") and not it["Allowed"]]
    return sorted({f"{it['Kind']}:{it['Subject']}" for it in stops})


@pytest.fixture
async def usual(shop, team):
    """Deploy the project. Returns the warnings that a cluster without engines always gives."""
    change_project(team, "admin", {})
    warnings = (await report(shop, "deploy"))["Warnings"]
    await shop.door.store.update(lambda tx: tx.all(Volume) or tx.create(Volume(id="v", name="shop_data")))
    return warnings


@pytest.mark.parametrize("name", HARMLESS | WITHOUT_RESTART)
async def test_a_harmless_change_passes_in_silence(shop, team, usual, name):
    for user in ("admin", "colleague"):
        change_project(team, user, (HARMLESS | WITHOUT_RESTART)[name])
        document = await report(shop, "deploy --dry-run")
        assert set(document["Warnings"]) <= set(usual) and "dirty" not in document["Commit"]
        if name in WITHOUT_RESTART:
            assert {it.get("Restarts") for it in document["Plan"]} <= {"no"}


@pytest.mark.parametrize("name", HARMFUL)
async def test_a_harmful_change_stops_until_each_subject_is_allowed(shop, team, usual, name):
    edits, stops = HARMFUL[name]
    change_project(team, "colleague", edits)
    for left in stops:
        others = " ".join(f"--allow {it}" for it in stops if it != left)
        refused = await report(shop, f"deploy {others}", code=1)
        assert list_stops(refused) == [left] and f"--allow {left}" in refused["Error"] and not refused["Changed"]
    done = await report(shop, "deploy " + " ".join(f"--allow {it}" for it in stops))
    assert all(any(words in text for text in done["Warnings"]) for words in stops)
    allowed = (await shop.history("Allowed"))[-1]
    assert sorted(allowed) == stops and "hunter" not in str([allowed, done])
    assert not (await report(shop, "deploy"))["Changed"]


@pytest.mark.parametrize("name", WARNED)
async def test_a_warning_about_the_plan_has_a_kind_and_a_subject(shop, team, usual, name):
    edits, words = WARNED[name]
    change_project(team, "admin", edits)
    document = await report(shop, "deploy --dry-run")
    [finding] = [it for it in document["Findings"] if f"{it['Kind']}:{it['Subject']}" == words]
    assert finding["Severity"] == "warning" and sum(finding["Fact"] in text for text in document["Warnings"]) == 1


async def test_a_trusted_range_is_named_only_when_it_changes(shop, team, usual):
    edits = {"web environment TRUSTED": "172.16.0.0/12", "./conf/a": "allow 172.18.0.0/16;"}
    for tag, count in (("2", 2), ("3", 0)):
        change_project(team, "admin", edits | {"web image": f"web:{tag}"})
        assert sum(it["Kind"] == "subnet" for it in (await report(shop, "deploy"))["Findings"]) == count


async def test_a_released_flag_allows_its_kinds_and_names_each_subject(shop, team, usual):
    change_project(team, "colleague", {"~/.env": "PW=dev", "~/key": ""})
    assert list_stops(await report(shop, "deploy --allow-empty", code=1)) == ["local:PW"]
    told = await shop("deploy --allow-empty --allow-local")
    for words in ("empty:BANNER", "empty:key", "local:PW"):
        assert f"allowed {words}" in told and words in await shop("history")


@pytest.mark.parametrize(("answers", "code"), [("y\ny\n", 0), ("y\nn\n", 1), ("y\n", 1)])
async def test_a_terminal_asks_for_each_subject(shop, team, usual, monkeypatch, answers, code):
    change_project(team, "admin", {"~/.env": ""})
    monkeypatch.setattr(questions, "is_attended", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO(answers))
    assert "[y/N]" not in await shop("deploy --dry-run", code=1)
    assert (await shop("deploy", code)).count("[y/N]") == 2


async def test_consent_that_means_nothing_is_not_dropped_in_silence(shop, usual):
    for words in ("empty", "empty:", "emtpy:PW", "invalid:web"):
        assert "KIND:SUBJECT" in await shop(f"deploy --allow {words}", code=1)
    for line in ("deploy", "deploy --dry-run"):
        assert "empty:WP" in await shop(f"{line} --allow empty:WP")


async def test_a_secret_that_gets_back_its_running_content_restarts_nothing(shop, team, usual, monkeypatch):
    def stop_release(*_arguments, **_options):
        raise RuntimeError("a defect ends the release where it is, so its new secret stays")

    change_project(team, "admin", {"~/key": "wrong"})
    with monkeypatch.context() as patch:
        patch.setattr(errands, "_declare", stop_release)
        await shop("deploy", code=1)
    change_project(team, "colleague", {})
    assert [(it["Action"], it["Name"]) for it in (await report(shop, "deploy"))["Plan"]] == [("remove", "shop_key_v2")]


async def test_a_rollback_takes_no_secret_with_equal_content_for_a_change(shop, team, usual):
    for key in ("other", PRIVATE["key"]):
        change_project(team, "admin", {"~/key": key})
        await shop("deploy")
    assert (await report(shop, "rollback 1 --yes"))["Plan"] == []
    assert list_stops(await report(shop, "rollback 2 --yes", code=1)) == ["old-value:shop_key"]

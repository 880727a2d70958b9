"""`swarmctl` against a real unix socket: its output, and its error when no agent listens."""

import http.server
import inspect
import json
import re
import socketserver
import threading

import pytest

from swarm_agent import __version__
from swarm_cli.cluster import cluster, image, network, top, ui
from swarm_cli.cluster.cluster import short_image
from swarm_cli.swarmctl import build_parser, main

NODE = {
    "ID": "n1",
    "Description": {"Hostname": "host1"},
    "Status": {"Addr": "10.0.0.1", "State": "ready"},
    "Spec": {"Availability": "drain"},
    "ManagerStatus": {"Leader": True, "Reachability": "reachable"},
}
SERVICE = {
    "Spec": {"Name": "web", "Mode": {"Replicated": {}}, "TaskTemplate": {"ContainerSpec": {"Image": "whoami:1"}}},
    "ServiceStatus": {"RunningTasks": 2, "DesiredTasks": 3},
    "UpdateStatus": {"State": "paused", "Message": "update paused"},
}
ANSWERS = {
    "/info": {"Swarm": {"LocalNodeState": "active", "NodeID": "n1", "NodeAddr": "10.0.0.1", "ControlAvailable": True}},
    "/nodes": [NODE],
    "/swarm-agent/v1/level": {"Agent": 9, "Cluster": 8},
    "/swarm-agent/v1/ui/summary": {
        "problems": [
            {"kind": "backup", "name": "rows", "text": "its backup failed", "reason": "[x]", "severity": "warning"}
        ]
    },
    "/swarm-agent/v1/overlaps": [{"Vital": False, "Problem": "subnet A overlaps B", "Remedy": "remove network A"}],
    "/v1.41/services?status=true": [SERVICE],
    "/swarm-agent/v1/explain/web": {
        "Kind": "service",
        "ID": "s" * 25,
        "Name": "web",
        "Facts": ["2 of 3 replicas are running", "1 task: waiting to be scheduled: no suitable node [x] :cd:"],
        "Nodes": [{"NodeID": "n1", "Hostname": "host1", "Objections": ["the node is drained", "too full"]}]
        + [{"NodeID": f"m{n}", "Hostname": f"more{n}", "Objections": ["full"]} for n in range(30)],
        "Story": [
            {
                "Name": "web.1.abcdefghijklmnop",
                "Hostname": "host1",
                "CreatedAt": "2026-01-01T10:00:00.5Z",
                "DesiredState": "running",
                "State": "pending",
                "Why": "node host2 is drained",
            }
        ],
    },
    "/swarm": {"Version": {"Index": 7}, "Spec": {"Name": "default", "Labels": {"a": "b"}, "Raft": {"X": 1}}},
}
POSTED: list[tuple[str, dict]] = []
MOVE = {"Service": "web", "Slot": 2, "Source": "host1", "Target": "host2", "Reason": "host1 has 4, host2 has 0"}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        found = self.path in ANSWERS
        body = json.dumps(ANSWERS[self.path] if found else {"message": "page not found"}).encode()
        self.send_response(200 if found else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        POSTED.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
        answer = {"Moves": [MOVE], "LeftAlone": [{"Service": "db", "Reason": "its tasks keep data"}]}
        body = json.dumps(answer).encode() if "rebalance" in self.path else b""
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass

    def address_string(self):
        return "unix"


@pytest.fixture
def agent(tmp_path):
    path = tmp_path / "a.sock"
    with socketserver.ThreadingUnixStreamServer(str(path), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield path
        server.shutdown()


def test_status_shows_nodes_and_services(agent, capsys):
    main(["--socket", str(agent), "status"])
    printed = capsys.readouterr().out
    for word in ("host1", "drain", "leader", "web", "2/3", "whoami:1", "paused", "warning: subnet A overlaps B"):
        assert word in printed
    assert "warning: rows: its backup failed\n  [x]\n" in printed


def test_without_an_agent_it_says_where_to_look():
    with pytest.raises(SystemExit, match=r"/nowhere/a\.sock.*systemctl status swarm-agent"):
        main(["--socket", "/nowhere/a.sock", "status"])


def test_advice_that_names_swarm_says_what_to_type_on_a_host(agent, monkeypatch):
    monkeypatch.setitem(ANSWERS, "/swarm-agent/v1/offsite", {"Repository": ""})
    with pytest.raises(SystemExit, match=r"swarm offsite set\n.*`swarmctl`"):
        main(["--socket", str(agent), "offsite", "status"])


@pytest.mark.parametrize(
    "words",
    [
        ["volume", "restore", "data", "--to", "", "--yes"],
        ["volume", "restore", "data", "", "--to", "trial"],
        ["volume", "move", "data", ""],
        ["volume", "recover", "host2", "--node", " ", "--yes"],
        ["access", "rm", ""],
    ],
)
def test_an_empty_value_does_not_choose_the_default_target_of_a_change(agent, capsys, words):
    with pytest.raises(SystemExit) as refusal:
        main(["--socket", str(agent), *words])
    assert refusal.value.code == 2
    assert re.search(r"value .*empty", capsys.readouterr().err)


def test_an_empty_filter_of_a_list_is_accepted():
    assert build_parser().parse_args(["route", "ls", ""]).name == ""


@pytest.mark.parametrize("words", [["recover"], ["host", "replace", "host3"], ["restore", "s3:bucket"], ["deploy"]])
def test_a_verb_that_only_swarm_has_says_where_to_run_it(capsys, words):
    with pytest.raises(SystemExit) as refusal:
        main(words)
    assert refusal.value.code == 2
    assert f"`swarm {words[0]}`" in capsys.readouterr().err


def test_the_agents_error_is_shown(agent, monkeypatch):
    monkeypatch.delitem(ANSWERS, "/swarm-agent/v1/ui/summary")
    monkeypatch.delitem(ANSWERS, "/info")
    with pytest.raises(SystemExit, match="swarmctl: page not found"):
        main(["--socket", str(agent), "status"])


def test_an_unknown_verb_is_a_usage_error(capsys):
    with pytest.raises(SystemExit) as refusal:
        main(["dance"])
    assert refusal.value.code == 2
    assert "no command 'dance'" in capsys.readouterr().err


def test_explain_shows_facts_nodes_and_task_history(agent, capsys):
    main(["--socket", str(agent), "explain", "web"])
    printed = capsys.readouterr().out
    assert "1 task: waiting to be scheduled: no suitable node [x] :cd:" in printed
    assert "host1: the node is drained; too full" in printed
    assert "and 11 more" in printed and "more29" not in printed
    assert "pending, wanted running" in printed
    row = next(line for line in printed.splitlines() if "web.1.abcdef" in line)
    assert row.rstrip().endswith("node host2 is drained"), "for grep and awk each row is one line"


def test_rebalance_says_what_moves_and_what_does_not(agent, capsys):
    POSTED.clear()
    main(["--socket", str(agent), "rebalance", "web", "--dry-run"])
    printed = capsys.readouterr().out
    assert POSTED == [("/swarm-agent/v1/rebalance", {"Service": "web", "DryRun": True})]
    assert "1 task would be moved" in printed and "host1 has 4, host2 has 0" in printed
    assert "TO is a forecast" in printed
    assert "left alone: db: its tasks keep data" in printed


@pytest.mark.parametrize(
    ("word", "before", "after"), [("on", {}, {"swarm.rebalance": "auto"}), ("off", {"swarm.rebalance": "auto"}, {})]
)
def test_auto_changes_only_the_rebalance_label(agent, monkeypatch, word, before, after):
    POSTED.clear()
    monkeypatch.setitem(ANSWERS["/swarm"]["Spec"], "Labels", {"a": "b", **before})
    main(["--socket", str(agent), "rebalance", "--auto", word])
    assert [("/swarm/update?version=7", {"Name": "default", "Labels": {"a": "b", **after}, "Raft": {"X": 1}})] == POSTED


def test_auto_cannot_be_combined_with_a_service(agent):
    with pytest.raises(SystemExit, match=r"--auto .*--dry-run"):
        main(["--socket", str(agent), "rebalance", "web", "--auto", "on"])


@pytest.mark.parametrize("options", [["--cert", "a"], ["--listen", ":0", "--key", "a"], ["--cert", "a", "--key", "a"]])
def test_ui_needs_cert_key_and_listen_together(options: list[str]) -> None:
    with pytest.raises(SystemExit, match=r"--cert.*--key.*--listen"):
        main(["--socket", "/nowhere", "ui", *options])


FUNCTIONS = (
    cluster.status,
    cluster.explain,
    cluster.rebalance,
    cluster.update,
    network.members,
    network.dns,
    network.mesh,
)
VERBS = {"image": image} | {run.__name__: run for run in (*FUNCTIONS, top.top, ui.ui)}


@pytest.mark.parametrize("verb", VERBS)
def test_help_keeps_the_layout_of_examples(verb, capsys):
    with pytest.raises(SystemExit):
        main([verb, "--help"])
    assert inspect.getdoc(VERBS[verb]) in capsys.readouterr().out


@pytest.mark.parametrize(
    "words", ["image ls", "image ls a", "image push a", "image sharing on", "ui", "ui token create a", "ui token ls",
              "ui token rm a", "update pause a", "mesh", "members", "top"]
)  # fmt: skip
def test_a_command_gets_its_arguments_and_asks_the_agent(words: str) -> None:
    with pytest.raises(SystemExit, match=r"no agent .*/nowhere"):
        main(["--socket", "/nowhere", *words.split()])


def test_status_shows_versions_and_levels_but_no_digests(agent, capsys, monkeypatch):
    described = {"Hostname": "host1", "Agent": {"Version": "7.8.9", "FeatureLevel": 4}}
    monkeypatch.setitem(NODE, "Description", described)
    monkeypatch.setitem(SERVICE["Spec"]["TaskTemplate"]["ContainerSpec"], "Image", "whoami:1@sha256:" + "a" * 64)
    monkeypatch.setitem(ANSWERS, "/swarm-agent/v1/level", {"Agent": 4, "Cluster": 3})
    main(["--socket", str(agent), "status"])
    printed = capsys.readouterr().out
    assert "feature level: cluster 3, this host's agent 4" in printed and "7.8.9" in printed
    assert "whoami:1 " in printed and "sha256" not in printed


@pytest.mark.parametrize("name", ["", "app@", "registry:5000/app@"])
def test_an_image_without_a_tag_keeps_the_start_of_its_digest(name):
    assert short_image(f"{name}sha256:{'a' * 64}") == f"{name}sha256:{'a' * 12}"


def test_version(capsys):
    with pytest.raises(SystemExit, match="0"):
        main(["--version"])
    assert capsys.readouterr().out == f"swarmctl {__version__}\n"


def test_status_begins_with_the_problems_and_can_fail_for_them(agent, capsys, monkeypatch):
    main(["--socket", str(agent), "status", "--check", "error"])
    assert capsys.readouterr().out.startswith("warning: rows: its backup failed\n")
    with pytest.raises(SystemExit, match=" 2 problems"):
        main(["--socket", str(agent), "status", "--json", "--check"])
    assert [it["kind"] for it in json.loads(capsys.readouterr().out)["Problems"]] == ["backup", "overlap"]
    monkeypatch.setitem(ANSWERS, "/swarm-agent/v1/overlaps", [])
    monkeypatch.setitem(ANSWERS, "/swarm-agent/v1/ui/summary", {"problems": []})
    main(["--socket", str(agent), "status", "--check"])
    assert capsys.readouterr().out.startswith("no problems\n\nthis host: active")


def test_unknown_problems_fail_the_check(agent, monkeypatch):
    monkeypatch.delitem(ANSWERS, "/swarm-agent/v1/ui/summary")
    main(["--socket", str(agent), "status"])
    with pytest.raises(SystemExit, match=r"problems .*unknown"):
        main(["--socket", str(agent), "status", "--check", "error"])


def test_a_manager_shows_the_cluster_without_its_engine(agent, capsys, monkeypatch):
    monkeypatch.delitem(ANSWERS, "/info")
    main(["--socket", str(agent), "status"])
    printed = capsys.readouterr().out
    assert "cannot ask its engine" in printed and "whoami:1" in printed


def test_an_image_has_one_row_although_the_engines_give_it_different_sizes() -> None:
    found = [
        {"Hostname": name, "Tags": ["app:1"], "ID": "sha256:1", "Size": size} for name, size in (("a", 5), ("b", 9))
    ]
    assert [row.split()[-2:] for row in str(image.images(found)).splitlines()[1:]] == [["a,", "b"]]

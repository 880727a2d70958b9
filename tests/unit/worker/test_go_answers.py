"""Templates give the same text as in a real Swarm. Its answers are recorded in go_answers.json.

After a change of the table, record them again as root: `python -m tests.unit.worker.test_go_answers`.
"""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from swarm_agent.model.objects import Node, NodeDescription, Task
from swarm_agent.model.specs import Platform
from swarm_agent.worker import templates
from swarm_agent.worker.gotemplate import TemplateError, expand
from tests.support.private_engine import IMAGE, PrivateEngine
from tests.support.waiting import eventually

RECORDED = Path(__file__).with_name("go_answers.json")
LABELS = {"a": "1", "b.c": "x y"}

TEXTS = (".Task.Slot", r'"é\"\t"', '""', "true", "nil", ".Service.Labels")
INTEGERS = ("0", "42", "-7", "233")
FLOATS = ("0.0", "2.5", "-1234.5678", "1e6", "0.00001")
FLAGS = ("", "6", "-6", "06", "-06", "+", "+06", " ", "#", "#08", "# ", ".0", ".2", "8.3", "08.3", "-+9.1")
TABLE = [
    "".join(
        f'{{{{printf "%{flags}{verb}|" {value}}}}}' for value in (*TEXTS, *INTEGERS, *(() if verb in "bxX" else FLOATS))
    )
    for verb in "vTtbcdoOqxXUeEfFgGsz"
    for flags in FLAGS
]
"""Every verb with every set of flags, on values of every type."""

OTHERS = r"""
{{printf "%02s" .Task.Slot}} {{printf "%03d" .Task.Slot}}
{{printf "%d%%" 5}} {{printf "%"}} {{printf "%5%"}} {{printf "%!"}} {{printf "%.", 1}}
{{printf "%d%%" 5}} {{printf "%"}} {{printf "%5%"}} {{printf "%!"}} {{printf "%é" 1}}
{{printf "%s %s" "a"}} {{printf "%s" "a" "b" 1 nil}} {{printf "plain" 1.5}}
{{printf "%[2]s %[1]s %s" "a" "b"}} {{printf "%[3]s %[0]s %[x]s" "a"}} {{printf "%[1]2d %[1].2d" 1}}
{{printf "%*d|%-*d|%*d|%.*f" 4 1 4 2 -4 3 1 2.55}} {{printf "%[2]*[1]d" 1 5}}
{{printf "%*d" "a" 1}} {{printf "%.*d" -1 1}} {{printf "%*d"}} {{printf "%.f" 2.5}}
{{printf "%q %+q %#q %#q" "a\u00a0😀\x01" "a\u00a0😀" "a`b" "a\nb"}} {{printf "%q %c" 39 1114112}}
{{.Node.Platform | printf "%T" | len | lt 0}} {{slice (print .Node.Platform) 0 1}} {{slice (printf "%+v" .Node.Platform) 0 14}}
{{.Service.Labels}} {{len .Service.Labels}} {{index .Service.Labels "b.c"}} [{{index .Service.Labels "no"}}]
{{index .Service.Labels 1}}
{{.Service.Labels.no}}
{{.Service.Nope}}
{{len "é"}} {{index "abc" 1}} {{slice "éa" 2}} {{slice "abc" 1 1}} {{slice "abc"}}
{{slice "abc" 2 1}}
{{slice "abc" 0 4}}
{{slice "abc" 0 1 2}}
{{index "abc" 3}}
{{len 3}}
{{print 1 2 "a" "b" 3 nil true 1.0}} {{println 1 "a" nil}}
{{html "<a href='x'>\"&" 1}} {{urlquery "a b/é~*&"}} {{js "a'\"\\<>&=é\n\u2028"}}
{{join "-" "a" .Task.Slot}} [{{join ","}}]
{{join "," 1}}
{{and 1 0 2}} {{and 1 2}} {{or 0 "" "x"}} {{or 0 ""}} {{not ""}} {{0 | or ""}} {{or 1 (index "a" 5)}} {{and 0 .No}}
{{and}}
{{eq 1 2 1}} {{ne "a" "b"}} {{lt 1 2}} {{le 2 2}} {{gt "b" "a"}} {{ge 1.5 2.5}} {{eq true true}} {{eq 'a' 97}}
{{eq .Task.Slot 1}}
{{ne .Task.Slot 1}}
{{eq 1 1.0}}
{{eq 1}}
{{lt true false}}
{{nil}}
{{0x1F}} {{0o17}} {{017}} {{0b11}} {{1_000}} {{+3}} {{-0}} {{1e3}} {{.5}} {{1.}} {{123456789.0}} {{1e21}} {{'\n'}}
{{0x}}
{{"\101\x41\u0041\t"}} {{`a\n"`}}
{{"{{"}}.Name{{"}}"}} {{`}}`}} {{/* }} */}} {{'}'}}
a  {{- 1 -}}  b {{-1}} {{- /* c */ -}} c
{{range $k, $v := .Service.Labels}}{{if eq $k "a"}}-{{continue}}{{end}}{{$v}}{{end}}
{{range .Service.Labels}}{{.}}{{break}}never{{else}}none{{end}}
{{$x := 1}}{{range .Service.Labels}}{{$x}}{{$x := 2}}{{$x}}{{end}}{{$x}}
{{break}}
{{range "abc"}}{{end}}
{{with $x := .Task.Slot}}{{$x}}{{.}}{{else}}no{{end}} {{if 0.0}}a{{else if .Service.Labels}}b{{end}}
{{define "n"}}<{{.}}{{$}}>{{end}}{{template "n" .Task.Slot}}{{template "n"}}{{block "b" 1}}{{.}}{{end}}
{{template "missing"}}
{{define "n"}}{{$x}}{{end}}{{$x := 1}}{{template "n"}}
{{.Task.Slot | printf "%s-%s" "a" | printf "%q"}} {{(.Service).Name}}
{{1 2}}
{{upper "a"}}
""".strip().splitlines()  # noqa: E501


def ours(source: str) -> str | None:
    """The text, or None for an error."""
    task = Task(id="t", service_name="web", service_labels=LABELS, slot=1, node_id="n")
    node = Node(id="n", description=NodeDescription(platform=Platform(architecture="x86_64", os="linux")))
    try:
        return expand(source, templates.context(task, node, "host"))
    except TemplateError:
        return None


@pytest.mark.parametrize(("part", "sources"), [("table", TABLE), ("others", OTHERS)])
def test_templates_give_swarms_answers(part: str, sources: list[str]) -> None:
    recorded = json.loads(RECORDED.read_text())[part]
    answers = zip(sources, map(ours, sources), recorded, strict=True)
    assert [(source[:40], text, swarms) for source, text, swarms in answers if text != swarms] == []


def ask_swarm(engine: PrivateEngine, sources: list[str]) -> list[str | None]:
    """Expand the templates as a task's environment. Swarm refuses a bad one when the service is created."""
    create = ["service", "create", "--detach", "--no-resolve-image", "--name", "web"]
    create += [f"--label={key}={value}" for key, value in LABELS.items()]
    create += [f"--env=T{number}={source}" for number, source in enumerate(sources)]
    docker = ["docker", "--host", f"unix://{engine.socket}"]
    made = subprocess.run([*docker, *create, IMAGE, "true"], capture_output=True, text=True, check=False)
    if made.returncode != 0:
        assert "template" in made.stderr and len(sources) == 1, made.stderr
        return [None]
    listing = ("ps", "--all", "--quiet", "--filter", f"label=com.docker.swarm.service.id={made.stdout.strip()}")
    eventually(lambda: engine.docker(*listing) or "Rejected" in engine.docker("service", "ps", "web"))
    containers = engine.docker(*listing).split()
    env = json.loads(engine.docker("inspect", "--format", "{{json .Config.Env}}", containers[0])) if containers else []
    engine.docker("service", "rm", "web")
    values = dict(entry.split("=", 1) for entry in env)
    return [values.get(f"T{number}") for number in range(len(sources))]


def record() -> None:
    engine = PrivateEngine()
    try:
        engine.start()
        engine.load_image()
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        version = engine.docker("version", "--format", "Docker {{.Server.Version}}, {{.Server.GoVersion}}")
        others = [ask_swarm(engine, [source])[0] for source in OTHERS]
        answers = {"engine": version, "table": ask_swarm(engine, TABLE), "others": others}
        RECORDED.write_text(json.dumps(answers, indent=0, ensure_ascii=False) + "\n")
    finally:
        engine.close()


if __name__ == "__main__":
    record()

"""A project whose services have varied build contexts. Each case has a folder, which begins with the same files."""

from __future__ import annotations

import json
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

BASE, REPOSITORY = "localhost/base", "git://127.0.0.1/site.git"
"""The builder must have this image with a shell, and serve this repository."""
COPY_ALL = "FROM scratch\nCOPY . /www\n"
_FILES = (
    "mkdir -p docs/keep src; for f in index.html .env a.md docs/b.md docs/keep/c.txt src/d.py; do echo $f >$f; done"
)


@dataclass(frozen=True)
class BuildCase:
    ignored: str = ""
    script: str = ""  # runs last, in the case's folder
    dockerfile: str = COPY_ALL
    keys: dict[str, object] = field(default_factory=dict)


CASES = {
    "plain": BuildCase(),
    "ignored-dockerfile": BuildCase("Dockerfile\n.env"),
    "ignored-rules": BuildCase(".dockerignore\n**/*.md"),
    "allow-list": BuildCase("*\n!src\n!index.html"),
    "exception": BuildCase("/docs/\n!docs/keep/*.txt", "chmod 750 docs; chmod 700 docs/keep"),
    "patterns": BuildCase("# a.md\n [r-t]r? \n./docs/**\n!**/b.*\nx/../.env\n\\#*", "touch '#draft'"),
    "windows": BuildCase("\ufeff.env\r\n*.md\r\n", dockerfile="\ufeffFROM scratch\r\nCOPY . /www\r\n"),
    "inline": BuildCase(
        ".env", "echo src > Dockerfile.dockerignore", keys={"dockerfile_inline": COPY_ALL + "# ${TOKEN}\n"}
    ),
    "outside": BuildCase("d.py", keys={"context": "outside/src", "dockerfile": "../Dockerfile"}),
    "own-rules": BuildCase(
        "src", "mv Dockerfile docs/web; echo '*.md' > docs/web.dockerignore", keys={"dockerfile": "docs/web"}
    ),
    "in-ignored-folder": BuildCase("docs", "mv Dockerfile docs", keys={"dockerfile": "docs/Dockerfile"}),
    "linked-dockerfile": BuildCase(script="mv Dockerfile src/real; ln -s src/real Dockerfile"),
    "links": BuildCase(".env", "ln -s docs d; ln -s .env e; ln -s /no/where n; ln -s ../plain up; ln a.md hard"),
    "modes": BuildCase(
        script="chmod 600 Dockerfile; chmod 4755 a.md; chmod 555 src; mkdir -m 1777 empty; chown 7 .env"
    ),
    "names": BuildCase(script=f"touch -- 'Müller & Söhne' -rf 'a\\b' {'long' * 50} docs.txt"),
    "heredoc": BuildCase(
        dockerfile=f"FROM {BASE}\nRUN <<EOT\necho built > /built\nEOT\nCOPY <<EOT /text\nhello\nEOT\n"
    ),
    "flags": BuildCase(dockerfile="FROM scratch\nCOPY --chmod=750 --chown=7:8 src /a\nCOPY --link docs /b\n"),
    "mounts": BuildCase(
        "Dockerfile",
        dockerfile=f"FROM {BASE}\nRUN --mount=target=/in --mount=type=cache,target=/c find /in | sort > /seen\n",
    ),
    "stages": BuildCase(
        dockerfile=f"FROM {BASE} AS one\nARG TEXT TARGETARCH\nRUN echo $TEXT $TARGETARCH > /t\nFROM one\nRUN false\n",
        keys={"target": "one", "args": {"TEXT": "it's $$HOME; {ü}"}},
    ),
    "archive": BuildCase(script="tar -czf d.tgz docs", dockerfile="FROM scratch\nADD d.tgz *.md /www/\n"),
    "monorepo": BuildCase(
        "*.md",
        dockerfile=COPY_ALL + "COPY --from=lib . /lib\nCOPY --from=docs . /docs\n",
        keys={"additional_contexts": ["lib=./ignored-dockerfile", "docs=monorepo/docs"]},
    ),
    "service": BuildCase(
        dockerfile="FROM other\nCOPY src /src\n", keys={"additional_contexts": {"other": "service:allow-list"}}
    ),
    "git": BuildCase(keys={"context": REPOSITORY}),
}


def write_project(folder: Path) -> None:
    services = {}
    for name, case in CASES.items():
        (folder / name).mkdir(parents=True)
        (folder / name / "Dockerfile").write_text(case.dockerfile)
        if case.ignored:
            (folder / name / ".dockerignore").write_text(case.ignored)
        subprocess.run(["sh", "-ec", f"{_FILES}\n{case.script}"], cwd=folder / name, check=True)
        services[name] = {"build": {"context": name, **case.keys}, "command": ["x"], "scale": 0}
    (folder / ".env").write_text("TOKEN=not-for-visitors\n")
    (folder / "compose.yaml").write_text(json.dumps({"services": services}))

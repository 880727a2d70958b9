"""An application that others wrote keeps what its users create: Debian's MediaWiki, with folders below ./data."""

import json
import shutil
from contextlib import closing

import pytest
from urllib3 import encode_multipart_formdata

from tests.support import deploying, postgres
from tests.support.debian_files import archive_of
from tests.support.labkit import ROOT
from tests.support.routers import Connection, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1500)]

PACKAGES = "mediawiki,php8.2-cli,php-pgsql"
PROGRAMS = ["usr/bin/php8.2", "usr/lib/php/*/*.so"]
TREES = ["usr/share/mediawiki", "var/lib/mediawiki", "usr/share/zoneinfo"]
UNUSED = r"/i18n/(.*/)?(?!en\.)[\w-]+\.json$|mediawiki/(extensions(-core)?|skins|resources/lib)/"


class Visitor:
    """Uses MediaWiki's API through a router."""

    def __init__(self, host, trust):
        self.host, self.trust, self.cookies = host, trust, {}

    def fetch(self, path, body=None, kind="text/plain"):
        headers = {"Content-Type": kind, "Cookie": "; ".join(map("=".join, self.cookies.items()))}
        with closing(Connection(self.host, "wiki.test", self.trust, timeout=120)) as connection:
            connection.request("POST" if body else "GET", path, body, headers)
            response = connection.getresponse()
            text = response.read().decode()
        assert response.status == 200, text
        self.cookies.update(it.partition(";")[0].split("=", 1) for it in response.headers.get_all("Set-Cookie", []))
        return text

    def call(self, action, **fields):
        text = self.fetch("/api.php", *encode_multipart_formdata({"action": action, "format": "json", **fields}))
        assert text.startswith("{") and action in json.loads(text), text
        return json.loads(text)[action]

    def token(self, kind):
        return self.call("query", meta="tokens", type=kind)["tokens"][f"{kind}token"]


def test_a_page_and_an_upload_outlast_a_deployment_and_a_drain(lab, tmp_path):
    folder = shutil.copytree(ROOT / "tests" / "lab" / "wiki", tmp_path / "wiki")
    postgres.context(folder / "db")
    shutil.copy(archive_of("mediawiki", PACKAGES, PROGRAMS, trees=TREES, without=UNUSED), folder / "image")
    with deploying.project_cluster(lab) as manager, routers(manager, [manager]) as trust:
        wiki, visitor = deploying.Project(manager, folder), Visitor(manager, trust)
        assert "https://wiki.test/" in wiki.deploy()
        token = eventually(lambda: visitor.token("login"))
        assert (
            visitor.call("login", lgname="admin", lgpassword="only for this test", lgtoken=token)["result"] == "Success"
        )
        visitor.call("edit", title="Cats", text="They purr.", token=visitor.token("csrf"))
        upload = visitor.call("upload", filename="Names.txt", file=("n.txt", b"Tom"), token=visitor.token("csrf"))
        paths = ["/index.php?title=Cats&action=raw", upload["imageinfo"]["url"].removeprefix("https://wiki.test")]

        wiki.write("settings/site.php", (folder / "settings" / "site.php").read_text().replace("First", "Second"))
        assert "wiki_db" not in wiki.deploy()
        assert visitor.call("query", meta="siteinfo")["general"]["sitename"] == "Second"
        assert list(map(visitor.fetch, paths)) == ["They purr.", "Tom"]

        def hosts():
            return {wiki.running(service)[0]["node"] for service in ("db", "wiki")}

        for name in (drained := hosts()):
            manager.docker(f"node update --availability drain {name}")
        eventually(lambda: hosts().isdisjoint(drained), 400)
        eventually(lambda: list(map(visitor.fetch, paths)) == ["They purr.", "Tom"])

"""Keeps secret files out of the mounted folders that a service may serve.

A server's own settings are unknown here, so signs decide: a document root as the target, a command that serves it, or
an index page beside the file. Where nothing in the service can need the file, it is *withheld*. Where a program may
both read and serve it, only the user knows, and the deployment asks. A file that the user mounts by itself is an order.
"""

from __future__ import annotations

import os
import posixpath
import re
import stat
from collections.abc import Iterable
from functools import cache
from pathlib import PurePosixPath

from ..deploy.desired import SecretFile
from ..rules.folders import clean_path, is_inside
from ..rules.programs import name_program
from ..rules.words import join_names
from . import secret_files
from .file_modes import is_made_private
from .nodes import Node
from .order import to_cluster_name
from .project import Project

_WEB_SERVERS = ("nginx", "nginx-unprivileged", "httpd", "caddy", "lighttpd", "darkhttpd", "static-web-server")
_SERVING_COMMAND = re.compile(
    r"(?<![\w.-])(httpd|darkhttpd|miniserve|http\.server|SimpleHTTPServer|http-server|file-server|npx (-\S+ )*serve)"
    r"(?![\w./-])(?P<arguments>[^;&|\n]*)"
)
_STATIC_ROOTS = ("/usr/share/nginx/html", "/usr/local/apache2/htdocs", "/usr/share/caddy")
DOCUMENT_ROOTS = (*_STATIC_ROOTS, "/var/www/html", "/var/www/localhost/htdocs", "/srv/http")
PAGES = ("index.html", "index.htm", "index.php")
_PUBLIC_FOLDERS = ("public", "web")
_MOST_NAMED = 40
_NOBODY = ("nobody", "65534")


class ServedMount:
    """One service's mount of a folder. `withheld` has absolute paths, and `reports` what the plan must say."""

    def __init__(self, project: Project, service: Node, item: Node, source: str) -> None:
        self._project, self._service, self._item, self._source = project, service, item, source
        self._target = clean_path(item.get("target"))
        self._short = to_cluster_name(service.key.removeprefix("services."))
        self._command = " ".join(_list_words(service.get("entrypoint"), service.get("command")))
        is_web_server = name_program(service.get("image", "")) in _WEB_SERVERS
        self._is_static_root = self._is_served_by_command() or any(is_inside(self._target, it) for it in _STATIC_ROOTS)
        self._is_static = self._is_static_root or is_web_server
        self._has_whole_project = is_web_server and is_inside(project.request.folder, source)
        self._is_nobody = str(service.get("user", "")).partition(":")[0] in _NOBODY
        self._declared = secret_files.list_declared_files(project)
        self._may_serve = cache(self._judge_folder)
        self._is_open = cache(self._may_all_enter)
        self.withheld: set[str] = set()
        self.reports: list[SecretFile] = []

    def review(self, paths: Iterable[str], covered: list[str]) -> None:
        """Judge the files that the service would get through this mount, unless another mount covers them."""
        doubtful, private = [], []
        for path in paths:
            is_served = self._may_serve(os.path.dirname(path))
            if not (is_served or self._is_nobody) or secret_files.is_of_library(os.path.relpath(path, self._source)):
                continue
            if any(is_inside(self.locate(path), target) for target in covered):
                continue
            if not is_served:  # nobody owns no file, so under Compose it reads no private one
                private += [path] if self._is_private(path) and not self._is_applications(path) else []
            elif path in self._project.compose_files:
                self.withheld.add(path)
            elif self._is_secret(path):
                doubtful += self._withhold_unless_needed(path)
            elif self._is_never_served(path):
                self.withheld.add(path)
            elif self._is_private(path):
                private += self._withhold_unless_needed(path)
        for path in doubtful:
            self._ask(self.locate(path), f"may serve {self.locate(path)}, which holds secrets, but may also need it")
        if private:
            names = self._join_targets(private)
            self._ask(self._target, f"could read and serve {names}, which only the owner may read on this machine")
        if withheld := sorted(self.withheld.difference(self._project.compose_files)):
            fact = f"{self._short} does not get {self._join_targets(withheld)}, because it may serve that folder"
            remedy = "If it needs such a file, mount the file by itself."
            self.reports.append(SecretFile(subject=self._short, fact=fact, remedy=remedy, is_withheld=True))

    def locate(self, path: str) -> str:
        """Return a file's path in the container."""
        return posixpath.normpath(posixpath.join(self._target, os.path.relpath(path, self._source)))

    def _is_served_by_command(self) -> bool:
        """Return whether the command runs a file server on the target. Without a path it serves its working folder."""
        for server in _SERVING_COMMAND.finditer(self._command):
            folders = re.findall(r"""(?<![\w:/.])/[^\s'"]*""", server["arguments"])
            earlier_moves = re.findall(r"\bcd (/[^\s;&]*)", self._command[: server.start()])
            working = earlier_moves[-1:] or [self._service.get("working_dir")]
            if any(is_inside(self._target, it) for it in folders or working if it):
                return True
        return False

    def _judge_folder(self, folder: str) -> bool:
        """Return whether the service may serve the files of a folder in the mount."""
        if self._is_static_root or self._has_whole_project or self._is_root_of_php_image():
            return True
        around = self._list_folders_around(folder)
        if any(map(secret_files.has_framework, around)):
            return any(os.path.isfile(os.path.join(it, "index.php")) for it in around)
        has_public_folder = any(os.path.isdir(os.path.join(self._source, name)) for name in _PUBLIC_FOLDERS)
        is_document_root = any(is_inside(self._target, it) for it in DOCUMENT_ROOTS) and not has_public_folder
        return is_document_root or bool(self._list_pages(folder))

    def _is_root_of_php_image(self) -> bool:
        """Return whether this is the document root of PHP's own image with Apache, and no mount configures another."""
        image = self._service.get("image", "")
        is_plain = name_program(image) == "php" and "apache" in image and self._service["build"].value is None
        targets = [it.get("target", "") for it in (*self._service["volumes"], *self._service["configs"])]
        is_configured = self._command or any(is_inside(target, "/etc/apache2") for target in targets)
        return is_plain and not is_configured and self._target == "/var/www/html"

    def _list_folders_around(self, folder: str) -> list[str]:
        """Return a folder and its parents, up to the top of the mount."""
        return [it for it in (folder, *map(str, PurePosixPath(folder).parents)) if is_inside(it, self._source)]

    def _may_all_enter(self, folder: str) -> bool:
        return all(_has_permission(it, stat.S_IXOTH) for it in self._list_folders_around(folder))

    def _list_pages(self, folder: str) -> list[str]:
        pages = (os.path.join(it, name) for it in self._list_folders_around(folder) for name in PAGES)
        return list(filter(os.path.isfile, pages))

    def _is_secret(self, path: str) -> bool:
        """Judge a link by its target too, because a config gets the target's content."""
        names = {path, os.path.realpath(path)} if os.path.islink(path) else {path}
        if not names.isdisjoint([*self._declared, *self._project.stand_ins]):
            return True
        if any(secret_files.is_env_file(name, self._project) for name in names):
            return secret_files.holds_secrets(path, self._project.request.read)
        return any(map(secret_files.is_private_key, names))

    def _is_never_served(self, path: str) -> bool:
        is_leftover = secret_files.is_leftover(path, os.path.relpath(path, self._source))
        return is_leftover or (self._is_static and secret_files.is_for_server_only(path))

    def _is_private(self, path: str) -> bool:
        """Return whether the user has hidden a file. PHP runs its files, and a hidden index page hides nothing."""
        if _has_permission(path, stat.S_IROTH) and self._is_open(os.path.dirname(path)):  # most files, and quick
            return False
        if path.endswith(".php") or not is_made_private(path, self._project, self._source):
            return False
        pages = self._list_pages(os.path.dirname(path))
        return not any(is_made_private(page, self._project, self._source) for page in pages[-1:])

    def _is_applications(self, path: str) -> bool:
        return secret_files.is_env_file(path, self._project) and self._may_be_needed(path)

    def _withhold_unless_needed(self, path: str) -> list[str]:
        """Return the file if the user must decide."""
        if self._may_be_needed(path):
            return [path]
        self.withheld.add(path)
        return []

    def _may_be_needed(self, path: str) -> bool:
        settings = " ".join([self._command, *_list_words(list(self._service.get("environment", {}).values()))])
        named = re.findall(r"[\w./-]+", settings)
        start = self._service.get("working_dir") or self._target
        if self.locate(path) in (posixpath.normpath(posixpath.join(start, word)) for word in named):
            return True
        if self._is_static:
            return False
        runs_bun = "bun" in (name_program(self._service.get("image", "")), *self._command.split())  # it loads .env
        is_env_file = secret_files.is_env_file(path, self._project)
        return not is_env_file or runs_bun or secret_files.reads_env_file(self._source)

    def _join_targets(self, paths: list[str]) -> str:
        return join_names([self.locate(path) for path in paths], _MOST_NAMED)

    def _ask(self, target: str, text: str) -> None:
        fact = self._item.locate_message(f"{self._short} {text}")
        remedy = "Move secrets out of the folder, or serve only a subfolder."
        self.reports.append(SecretFile(subject=f"{self._short}:{target}", fact=fact, remedy=remedy, is_withheld=False))


def _has_permission(path: str, permission: int) -> bool:
    try:
        return bool(os.stat(path).st_mode & permission)
    except OSError:  # the stored variables stand in for it, or sending it reports the error
        return True


def _list_words(*values: str | list[str] | None) -> list[str]:
    lists = ([value] if isinstance(value, str) else value or [] for value in values)
    return [str(word) for words in lists for word in words if word]

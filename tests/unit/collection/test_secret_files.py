"""No secret file gets into a folder that may be served, or unasked into an image. Applications keep their `.env`."""

import base64
import io
import json
import tarfile

import pytest

from swarm_client.compose.image_secrets import trace_files
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.secret_files import holds_secrets
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.checks.secret_files import check_secret_files
from swarm_client.deploy.desired import Desired
from swarm_client.project.folder_layers import write_layer

from .test_history import shop  # noqa: F401
from .test_project_folders import fill, project  # noqa: F401

# ruff: noqa: F811
ENV = "DB_PASSWORD=hunter2\n"
KEY = "-----BEGIN PRIVATE KEY-----\n"
SITE = {"image": "alpine", "command": "httpd -f -p 8000 -h /www"}
ROUTES = {
    "configs": {"volumes": [".:/www:ro"]},
    "image": {"volumes": [".:/www:ro"], "labels": {"swarm.volumes.content": "/www"}},
    "merged": {"volumes": [".:/www"]},
    "replicas": {"volumes": [".:/www"], "scale": 2},
}
each_route = pytest.mark.parametrize("route", ROUTES.values(), ids=ROUTES)


class Result:
    """What the services of a project get, and what the user is asked."""

    def __init__(self, project, services, deployed=None, **more):
        request = Request([{"services": services, **more}], str(project.path), "shop")
        self.found = translate_project(load_project(request, Findings()), lambda _read_only: deployed or {})
        findings = list(check_secret_files(Desired("shop", **self.found.desired)))
        self.asked = sorted({it.subject for it in findings if it.stops})
        self.notes = " ".join(it.fact for it in findings if not it.stops)

    def files(self, name="web"):
        """Return the content of each file that a service sees, by its path in the container."""
        service, found = self.found.desired["services"][name], {}
        for mount in service["mounts"]:
            digest = mount.get("labels", {}).get("swarm.volumes.files", mount.get("source"))
            if digest in self.found.builds:
                self.found.builds[digest].context.pack(packed := io.BytesIO())
                found |= unpack(packed, mount["target"])
        for config in service["configs"]:
            found[config["target"]] = base64.b64decode(self.found.contents[f"configs/{config['key']}"]).decode()
        return found


def unpack(packed, target):
    with tarfile.open(fileobj=io.BytesIO(packed.getvalue())) as archive:
        files = (it for it in archive if it.isfile())
        return {it.name.replace("content", target, 1): archive.extractfile(it).read().decode() for it in files}


@each_route
@pytest.mark.parametrize("user", ["65534", "root"])
@pytest.mark.parametrize("mode", [0o600, 0o644])
def test_a_static_site_gets_no_secret_and_no_repository(project, route, user, mode):
    fill(project, "index.html .env.example cert.pem notes.txt password theme/.git lib/.git/config")
    for name, text in {".env": ENV, "admin/prod.env": ENV, "tls.key": KEY}.items():
        project.write(name, text)
        (project.path / name).chmod(mode)
    (project.path / "notes.txt").chmod(0o600)
    result = Result(project, {"web": {**SITE, **route, "user": user}}, secrets={"a": {"file": "password"}})
    assert sorted(result.files()) == ["/www/.env.example", "/www/cert.pem", "/www/index.html"]
    assert result.asked == [] and "/www/.env" in result.notes


@pytest.mark.parametrize(
    ("service", "target", "files"),
    [
        ({"image": "nginx:1"}, "/site", ""),
        ({"image": "own"}, "/usr/share/nginx/html", ""),
        ({"image": "own"}, "/site", "index.html"),
        ({"image": "php:apache"}, "/var/www/html", "index.php"),
        ({"image": "python", "command": "python -m http.server 80", "working_dir": "/site"}, "/site", "manage.py"),
        ({"image": "node", "command": ["sh", "-c", "cd /site && npx serve"]}, "/site", ""),
    ],
)
def test_each_sign_of_a_served_folder_counts(project, service, target, files):
    fill(project, f"page {files}")
    project.write(".env", ENV)
    result = Result(project, {"web": {**service, "volumes": [f".:{target}:ro"]}})
    assert f"{target}/.env" not in result.files() and f"{target}/page" in result.files() and result.asked == []


def test_a_link_does_not_bring_a_secret_or_a_repository_into_a_site(project):
    fill(project, "www/index.html", ".env")
    project.write(".env", ENV)
    for name, target in {"settings": "../.env", "history": "../.git"}.items():
        (project.path / "www" / name).symlink_to(target)
    assert list(Result(project, {"web": {**SITE, "volumes": ["./www:/www:ro"]}}).files()) == ["/www/index.html"]


@each_route
@pytest.mark.parametrize("files", ["manage.py index.html", "artisan public/index.php", "server.go"])
def test_an_application_keeps_its_env_file(project, route, files):
    fill(project, files)
    project.write(".env", ENV)
    (project.path / ".env").chmod(0o600)
    result = Result(project, {"web": {"image": "app", "user": "1000", **route}})
    assert result.files()["/www/.env"] == ENV and (result.asked, result.notes) == ([], "")


@pytest.mark.parametrize("flag", ["", ":ro"])
@pytest.mark.parametrize("size", [1, 101])
def test_laravel_gets_the_env_file_and_its_web_server_does_not(project, flag, size):
    fill(project, "artisan public/index.php " + " ".join(f"app/{number}.php" for number in range(size)))
    project.write(".env", ENV)
    mounts = {"volumes": [f".:/var/www/html{flag}"]}
    result = Result(project, {"web": {"image": "nginx", **mounts}, "app": {"image": "php:fpm", **mounts}})
    assert result.files("app")["/var/www/html/.env"] == ENV and ENV not in result.files().values()
    assert result.asked == []


def test_replicas_get_an_ignored_env_file_unless_their_volume_has_begun_without_it(project):
    fill(project, "manage.py", ".env")
    project.write(".env", ENV)
    services = {"web": {"image": "app", **ROUTES["replicas"]}}
    assert Result(project, services).files()["/www/.env"] == ENV
    assert Result(project, services, {".": "merged", ".env": "content"}).files()["/www/.env"] == ENV
    assert "/www/.env" not in Result(project, services, {".": "merged"}).files()


def test_a_web_server_keeps_the_keys_outside_of_its_site(project):
    project.write("certs/tls.key", KEY)
    (project.path / "certs/tls.key").chmod(0o600)
    result = Result(project, {"web": {"image": "nginx", "volumes": ["./certs:/etc/nginx/certs:ro"]}})
    assert result.files() == {"/etc/nginx/certs/tls.key": KEY} and result.asked == []


@each_route
def test_a_file_that_is_mounted_by_itself_is_an_order(project, route):
    fill(project, "index.html")
    project.write(".env", ENV)
    result = Result(project, {"web": {**SITE, **route, "volumes": [*route["volumes"], "./.env:/www/.env:ro"]}})
    assert result.files()["/www/.env"] == ENV and result.asked == []


@each_route
def test_a_program_that_may_both_read_and_serve_its_env_file_needs_consent(project, route):
    project.write("index.php", "<?php Dotenv\\Dotenv::createImmutable(__DIR__)->load();")
    project.write(".env", ENV)
    result = Result(project, {"web": {"image": "php:apache", **route}})
    assert result.asked == ["web:/www/.env"] and result.files()["/www/.env"] == ENV


def test_nobody_gets_a_private_file_of_a_folder_only_with_consent(project):
    fill(project, "conf/token")
    (project.path / "conf/token").chmod(0o600)
    assert Result(project, {"web": {"image": "a", "user": "nobody", "volumes": ["./conf:/c:ro"]}}).asked == ["web:/c"]


def test_a_layer_has_the_blank_file_that_its_listing_names(project):
    fill(project, "a")
    [build] = Result(project, {"web": {"image": "app", **ROUTES["image"]}}).found.builds.values()
    content = build.context.leave_out([], ["conf/.env"])
    write_layer(layer := io.BytesIO(), content, sorted(content.listing), 0)
    files = unpack(layer, "/www")
    assert files["/www/conf/.env"] == "" and content.listing["conf/.env"] in files["listings/0.json"]
    assert content.compute_digest(".") != build.digest


async def test_a_clone_gives_the_stored_variables_to_an_application_but_not_to_a_site(shop):
    (shop.folder / ".env").write_text(ENV)
    (shop.folder / "index.html").write_text("hello")
    shop.write(1, volumes=[".:/www:ro"], **SITE)
    await shop("env import .env")
    (shop.folder / ".env").unlink()
    assert "Tasks get the file .env" not in await shop("deploy")
    assert [it.file.name for it in shop.spec().task_template.container.configs] == ["/www/index.html"]
    (shop.folder / "manage.py").write_text("")
    assert "Tasks get the file .env" in await shop.deploy(1, volumes=[".:/app:ro"])
    assert "/app/.env" in [it.file.name for it in shop.spec().task_template.container.configs]


async def test_consent_for_a_served_file_is_needed_once(shop):
    (shop.folder / ".env").write_text(ENV)
    (shop.folder / "index.php").write_text("<?php parse_ini_file('.env');")
    shop.write(1, secrets=[], volumes=["./site:/www:ro"])
    (shop.folder / "site").mkdir()
    for name in (".env", "index.php"):
        (shop.folder / name).rename(shop.folder / "site" / name)
    assert "--allow secret-file:web:/www/.env" in await shop("deploy", code=1)
    await shop("deploy --allow secret-file:web:/www/.env")
    await shop.deploy(2, secrets=[], volumes=["./site:/www:ro"])


def ask_for_build(project, dockerfile="FROM scratch\nCOPY . .", build=".", **more):
    project.write("Dockerfile", dockerfile)
    return Result(project, {"web": {"build": build}, "worker": {"build": build}}, **more).asked


@pytest.mark.parametrize(
    ("name", "text", "ignored", "asked"),
    [
        (".env", ENV, ".env", True),
        (".env", "HOST=db\n", ".env", True),
        ("conf/prod.env", "export A=b\n", None, True),
        (".env", ENV, "", True),
        (".env", "URL=postgres://shop:hunter2@db/shop\n", "", True),
        (".env", "HOST=db\nAPP_KEY=\nTOKEN='' # yours\nNEXT_PUBLIC_KEY=1\n", "", False),
        (".env", "COMPOSE_PROJECT_NAME=shop\n# PASSWORD=1\n", ".env", False),
        (".env.example", ENV, None, False),
        (".env/bin/activate", ENV, None, False),
        ("node_modules/a/.env", ENV, None, False),
    ],
)
def test_an_env_file_in_an_image_needs_consent_if_it_may_hold_secrets(project, name, text, ignored, asked):
    project.write(name, text)
    fill(project, "app.py", ignored)
    assert ask_for_build(project) == ([name] if asked else [])
    project.write(".dockerignore", name)
    assert ask_for_build(project) == []


def test_a_secrets_file_an_additional_context_and_a_served_repository_count_too(project):
    fill(project, "password index.html", "")
    assert ask_for_build(project, secrets={"a": {"file": "password"}}) == ["password"]
    assert ask_for_build(project, "FROM nginx\nCOPY . /usr/share/nginx/html") == [".git"]
    project.write("lib/.env", ENV)
    build = {"context": ".", "additional_contexts": {"lib": "./lib"}}
    assert ask_for_build(project, "FROM scratch\nCOPY --from=lib . /lib", build) == ["lib/.env"]


FIRST = "FROM a AS first\nWORKDIR /app\nCOPY . .\n"


@pytest.mark.parametrize(
    ("dockerfile", "paths"),
    [
        (FIRST, ["/app/.env"]),
        (FIRST + "RUN rm .env", ["/app/.env"]),
        (FIRST + "FROM first", ["/app/.env"]),
        (FIRST + "FROM b\nCOPY --from=first --chown=1:1 /app /srv", ["/srv/.env"]),
        (FIRST + "FROM b\nCOPY --from=0 /app/dist /srv", []),
        (FIRST + "RUN make && rm -f .env\nFROM b\nCOPY --from=first /app /srv", []),
        ("FROM a\nCOPY src package*.json ./", []),
        ("FROM a\nCOPY * /app/", ["/app/.env"]),
        ('FROM a\nADD [".env", "/etc/settings"]', ["/etc/settings"]),
        ("FROM a\nCOPY --exclude=.env* . /app", []),
        ("FROM a\nARG FROM=src\nCOPY ${FROM} /app", []),
        ("FROM a\nCOPY $UNKNOWN /app/", ["/app/.env"]),
        ("FROM a\nRUN --mount=target=/src make", []),
    ],
)
def test_a_file_is_followed_through_the_stages(dockerfile, paths):
    assert list(trace_files(dockerfile, [], {"": {"/.env": ".env"}})) == paths


def test_the_target_and_the_arguments_choose_what_is_copied():
    dockerfile = "FROM a AS first\nARG FROM=src\nCOPY $FROM /app\nFROM b"
    arguments = ["--target=first", "--build-arg=FROM=."]
    assert trace_files(dockerfile, arguments, {"": {"/.env": ".env"}}) == {"/app/.env": ".env"}


OPENSSH_KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQ\n"
LEFTOVERS = {
    **dict.fromkeys([".env~", ".env.swp", ".env copy", ".ENV", ".envrc", "env.txt"], ENV),
    **dict.fromkeys([".git-credentials", ".npmrc", ".htpasswd", ".vscode/sftp.json", ".aws/credentials"], "a"),
    **dict.fromkeys(["docker-compose.prod.yml", "compose.yaml.bak", "stack.yml"], "services:\n  db: {}\n"),
    "dump.sql": "COPY users",
    "deploy": OPENSSH_KEY,
    "service-account.json": json.dumps({"private_key": OPENSSH_KEY}),
}
PUBLIC = {
    ".well-known/security.txt": "a",
    "openapi.yml": "paths: {}\n",
    "keys.js": 'if (text.startsWith("-----BEGIN PRIVATE KEY-----")) parse(text);',
    "index.html": OPENSSH_KEY,
}


@each_route
def test_a_static_site_gets_no_copy_of_a_secret_and_no_tools_login(project, route):
    (project.path / "password").unlink()
    for name, text in (LEFTOVERS | PUBLIC).items():
        project.write(name, text)
    (project.path / "windows.env").write_text(ENV, encoding="utf-16")
    result = Result(project, {"web": {**SITE, **route}})
    assert sorted(result.files()) == sorted(f"/www/{name}" for name in PUBLIC) and result.asked == []
    assert all(name in result.notes for name in LEFTOVERS)


def test_a_php_site_keeps_its_schema_and_apaches_users_without_a_question(project):
    (project.path / "password").unlink()
    fill(project, "index.php schema.sql .htaccess .htpasswd .npmrc")
    result = Result(project, {"web": {"image": "php:apache", "volumes": [".:/var/www/html:ro"]}})
    names = [path.removeprefix("/var/www/html/") for path in sorted(result.files())]
    assert (names, result.asked) == ([".htaccess", ".htpasswd", "index.php", "schema.sql"], [])


@pytest.mark.parametrize(
    ("service", "files", "target"),
    [
        ({"image": "oven/bun", "command": "bun server.ts"}, {"index.html": "a"}, "/app"),
        ({"image": "node"}, {"index.html": "a", "package.json": '{"devDependencies": {"vite": "8"}}'}, "/app"),
        ({"image": "php:8-apache"}, {"artisan": "a", "public/index.php": "a"}, "/var/www/html"),
    ],
)
def test_a_program_that_may_load_and_serve_its_env_file_is_asked_about(project, service, files, target):
    for name, text in {**files, ".env": ENV}.items():
        project.write(name, text)
    assert Result(project, {"web": {**service, "volumes": [f".:{target}:ro"]}}).asked == [f"web:{target}/.env"]


def test_an_env_file_with_only_public_values_holds_no_secret(project):
    project.write(".env", "VITE_API_URL=https://a.test\n")
    assert not holds_secrets(str(project.path / ".env"))


@pytest.mark.parametrize(
    ("name", "text", "is_asked"),
    [
        ("id_ed25519", OPENSSH_KEY, True),
        ("certs/privkey.pem", KEY, True),
        (".npmrc", "_authToken=a", True),
        ("compose.yaml", "services:\n  db:\n    environment:\n      - POSTGRES_PASSWORD=hunter2\n", True),
        ("compose.yaml", "services:\n  db:\n    environment:\n      POSTGRES_PASSWORD: ${PASSWORD:?}\n", False),
        ("cert.pem", "-----BEGIN CERTIFICATE-----", False),
    ],
)
def test_a_built_site_serves_no_key_and_no_password(project, name, text, is_asked):
    fill(project, "index.html")
    project.write(name, text)
    assert ask_for_build(project, "FROM nginx\nCOPY . /usr/share/nginx/html") == [name] * is_asked
    assert ask_for_build(project, "FROM nginx\nCOPY index.html /usr/share/nginx/html/") == []


def test_a_link_into_a_private_folder_stays_private(project):
    fill(project, "hidden/file shown/other")
    (project.path / "hidden").chmod(0o700)
    (project.path / "shown/link").symlink_to("../hidden/file")
    result = Result(project, {"web": {"image": "alpine", "volumes": ["./shown:/m:ro"]}})
    configs = result.found.desired["services"]["web"]["configs"]
    assert [it["target"] for it in configs if "private" in it] == ["/m/link"]

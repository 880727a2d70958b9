"""The labels that a deployment advises instead of a proxy's. The agent's own parser reads them back."""

import json
import re

import pytest

from swarm_agent.model.routing.routes import read_routing
from swarm_client.compose.proxies.site import Route, Site, format_site_labels
from tests.unit.collection.test_compose import folder

__all__ = ["folder"]

SOCKET, OFFICE, HASH = "/var/run/docker.sock:/var/run/docker.sock:ro", "192.0.2.0/24", "ann:$$apr1$$precious"
MIDDLEWARES = {
    "office.ipAllowList.sourceRange": f"{OFFICE}, ::1",
    "vpn.ipwhitelist.sourcerange": "10.0.0.0/8",
    "behind.ipallowlist.sourcerange": OFFICE,
    "behind.ipallowlist.ipstrategy.depth": "2",
    "staff.basicauth.users": HASH,
    "digest.digestauth.users": HASH,
    "sso.forwardauth.address": "http://login-1:9091/verify",
    "sso.forwardauth.authResponseHeaders": "X-User, X-Groups",
    "far.forwardauth.address": "https://login.example.com/verify",
    "both.chain.middlewares": "office,staff@docker,both",
    "strip.stripprefix.prefixes": "/ops/",
    "zip.compress": "true",
    "slow.ratelimit.average": "5",
    "safe.headers.framedeny": "true",
    "safe.headers.stsSeconds": "60",
    "safe.headers.stsPreload": "true",
    "safe.headers.browserXssFilter": "true",
    "trust.headers.customrequestheaders.X-Admin": "",
    "bouncer.plugin.crowdsec.enabled": "true",
    "jail.addprefix.prefix": "/public",
    "secure.redirectscheme.scheme": "https",
}
CADDY = {"caddy": "a.test, https://b.test", "caddy.reverse_proxy": "{{upstreams 81}}"}
FLAGS = ["--providers.docker", "--entrypoints.web.address=:80", "--entrypoints.websecure.address=:443"]


def router(name="a", rule="Host(`a.test`)", **options):
    return {f"traefik.http.routers.{name}.{key}": value for key, value in {"rule": rule, **options}.items()}


@pytest.fixture
def advise(folder):
    def run(labels=None, environment=None, proxy=None, other=None):
        """Returns the advised routes of `app` with their rules, or None, and all warnings."""
        defined = {f"traefik.http.middlewares.{key}": value for key, value in MIDDLEWARES.items()}
        usual = {"image": "traefik:3", "command": FLAGS, "labels": defined}
        if environment or any(key.startswith("caddy") for key in labels):
            usual = {"image": "nginxproxy/nginx-proxy" if environment else "lucaslorentz/caddy-docker-proxy:2"}
        proxy = usual | {"ports": ["80:80", "443:443"]} | (proxy or {})
        services = {
            "proxy": proxy | {"volumes": [SOCKET, *proxy.get("volumes", [])]},
            "login": {"image": "login", "container_name": "login-1", "labels": other or {}},
            "app": {"image": "app", "labels": labels or {}, "environment": environment or {}},
        }
        declared = {"networks": {"other": None}, "configs": {"static": {"content": "log: {}"}}}
        folder.compose(json.dumps({"services": services, **declared}))
        told = "\n".join(folder.warnings)
        assert "precious" not in told
        if (advised := re.search(r"app: (swarm\.http\..*)", told)) is None:
            return None, told
        pairs = [label.split("=", 1) for label in re.split(r", (?=swarm\.)", advised[1])]
        wanted = read_routing({name: value.strip("'") for name, value in pairs})
        return {host + route.path: summary(route) for route in wanted.routes for host in route.hosts}, told

    return run


def summary(route):
    rules, asked = route.rules, route.rules.forward_auth
    login = asked and f"{asked.service}:{asked.port}{asked.uri} {' '.join(rules.identity)}"
    headers = [f"{name}:{value}" for name, value in rules.headers if value]
    parts = (route.port, *rules.allow, rules.basic_auth, login, rules.strip_path and "strip", *headers)
    return " ".join(str(part) for part in parts if part)


@pytest.mark.parametrize(
    ("labels", "routes"),
    [
        (router(rule="Host(`a.test`) && PathPrefix(`/ops`)", middlewares="both, strip"),
         {"a.test/ops": f"{OFFICE} ::1/128 staff-users strip"}),
        (router(middlewares="sso@docker"), {"a.test": "login:9091/verify x-user x-groups"}),
        (router(rule="(Host(`a.test`) || Host(`B.test`))\n && ClientIP(`::1`)"),
         {"a.test": "::1/128", "b.test": "::1/128"}),
        (router(rule="Host(`a.test`) || Host(`b.test`) && PathPrefix(`/x`)"), {"a.test": "", "b.test/x": ""}),
        (router(middlewares="staff") | router("b", "Host(`a.test`) && PathPrefix(`/hooks/`)"),
         {"a.test": "staff-users", "a.test/hooks": ""}),
        (router(middlewares="secure", entrypoints="web") | router("b", middlewares="staff"), {"a.test": "staff-users"}),
        (router(middlewares="staff") | router("b", middlewares="secure"), {"a.test": "staff-users"}),
        (router("b", "Host(`b.test`)") | router(middlewares="staff") | router("c"),
         {"a.test": "staff-users", "b.test": ""}),
        (router(middlewares="safe"), {"a.test": "strict-transport-security:max-age=60; preload x-frame-options:DENY"}),
        (router(service="x") | router("b", "Host(`b.test`)", service="y", middlewares="vpn")
         | {f"traefik.http.services.{name}.loadbalancer.server.port": port for name, port in ("x1", "y2")},
         {"a.test": "1", "b.test": "2 10.0.0.0/8"}),
        (CADDY | {"caddy.basic_auth.ann": HASH}, {"a.test": "81 a.test-users", "b.test": "81 a.test-users"}),
        (CADDY | {"caddy": "a.test", "caddy.forward_auth": "login:9091", "caddy.forward_auth.uri": "/v",
                  "caddy.forward_auth.copy_headers": "X-User"}, {"a.test": "81 login:9091/v x-user"}),
        ({"caddy_1": "a.test", "caddy_1.handle_path": "/x/*", "caddy_1.handle_path.0_reverse_proxy": "{{upstreams}}"},
         {"a.test/x": "80 strip"}),
    ],
)  # fmt: skip
def test_the_labels_keep_paths_and_guards(advise, labels, routes):
    assert advise(labels)[0] == routes


@pytest.mark.parametrize(
    ("labels", "cause"),
    [
        (router(middlewares="auth@file"), "middleware auth@file (not defined"),
        (router(middlewares="digest,zip,jail"), "digest (digestauth), middleware jail (addprefix)"),
        (router(middlewares="bouncer"), "bouncer (plugin)"),
        (router(middlewares="behind"), "behind (ipallowlist.ipstrategy.depth)"),
        (router(middlewares="office,vpn"), "vpn (a second"),
        (router(middlewares="far"), "far (a forward auth"),
        (router(middlewares="trust"), "trust (headers.customrequestheaders.x-admin)"),
        (router(middlewares="strip"), "strip (stripprefix"),
        (router(rule="Host(`a.test`) && !PathPrefix(`/admin`)"), "router a (a rule of this form)"),
        (router(rule="Host(`a.test`) && Header(`Key`, `precious`)"), "matcher Header"),
        (router() | router("b", "Host(`a.test`) && Path(`/admin`)", middlewares="staff"), "matcher Path"),
        (router(rule="Host(`a.test`"), "a rule of this form"),
        (router(rule="Host(`a.test`)" + " && (Host(`a`) || Host(`b`))" * 40), "a rule of this form"),
        (router(entrypoints="vpn"), "entry point vpn"),
        (router(**{"tls.options": "clients@file"}), "router a (tls.options)"),
        (
            router(middlewares="staff") | router("b", middlewares="vpn"),
            "routes for a.test",
        ),
        (router(middlewares="staff", priority="99") | router("b", "Host(`a.test`) && PathPrefix(`/x`)"), "priority"),
        ({"traefik.frontend.rule": "Host:a.test", "traefik.frontend.auth.basic": HASH}, "traefik.frontend.auth.basic"),
        (CADDY | {"caddy.@far.not": "remote_ip 10.0.0.0/8", "caddy.abort": "@far"}, "directive abort"),
        (CADDY | {"caddy.import": "guarded"}, "directive import"),
        (CADDY | {"caddy.basicauth": "/admin/*", "caddy.basicauth.ann": HASH}, "directive basicauth"),
        (CADDY | {"caddy.tls.client_auth.mode": "require"}, "directive tls"),
        (CADDY | {"caddy": "a.test:8443"}, "the name a.test:8443"),
    ],
)
def test_what_may_be_a_guard_is_named_and_stops_the_advice(advise, labels, cause):
    routes, told = advise(labels)
    assert routes is None and cause in told and "swarm.http" not in told


def test_what_the_labels_lack_and_need_is_named(advise):
    inner = router("b", "Host(`a.test`) && PathPrefix(`/ops`)", middlewares="staff,sso")
    _routes, told = advise(router(middlewares="zip,slow,safe") | inner)
    wanted = [
        "swarm.http.compress=true",
        "r2.compress=false",
        "slow (ratelimit)",
        "safe (headers.browserxssfilter)",
        "the secret staff-users",
    ]
    wanted += ["login needs a route of its own to its port 9091", "/ops.php"]
    assert [text for text in wanted if text not in told] == []


@pytest.mark.parametrize(
    ("labels", "is_translated"),
    [
        (CADDY | {"caddy.encode": "zstd gzip"}, True),
        (CADDY | {"caddy.encode": "/static/* gzip"}, False),
        (router(middlewares="z") | {"traefik.http.middlewares.z.compress.minResponseBodyBytes": "9"}, True),
        (router(middlewares="z") | {"traefik.http.middlewares.z.compress.excludedContentTypes": "text/html"}, False),
    ],
)
def test_compression_is_translated_unless_it_exempts_answers(advise, labels, is_translated):
    routes, told = advise(labels)
    assert routes and ("swarm.http.compress=true" in told) == is_translated


OPEN, STATIC = {"a.test": ""}, "entryPoints: {web: {address: ':80'}}\nproviders: {docker: {}}\n"
FILES = {
    "plain.yml": f"# no middlewares\n{STATIC}log: {{level: INFO}}",
    "guarded/traefik.yml": STATIC.replace("':80'", "':80', http: {middlewares: [vpn@docker]}"),
    "guarded.toml": "[providers.docker]\n[entryPoints.web]\naddress = ':80'\nhttp.middlewares = ['vpn']",
    "private.yml": STATIC.replace(":80", ":8443"),
    "provider.yml": STATIC.replace("docker: {}", "docker: {}, file: {directory: /rules}"),
    "broken.yml": "entryPoints: [",
}


@pytest.mark.parametrize(
    ("proxy", "routes"),
    [
        ({"command": [*FLAGS, "--entryPoints.web.http.middlewares=staff@docker"]}, {"a.test": "staff-users"}),
        ({"environment": {"TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES": "vpn"}}, {"a.test": "10.0.0.0/8"}),
        ({"command": "traefik --providers.docker --entrypoints.web.address :8000", "ports": ["80:8000"]}, OPEN),
        ({"command": [*FLAGS, "--api", "--certificatesResolvers.le.acme.storage=/acme/a"], "volumes": ["/acme"]}, OPEN),
        ({"network_mode": "host", "ports": []}, OPEN),
        ({"volumes": ["./plain.yml:/etc/traefik/traefik.yml"]}, OPEN),
        ({"volumes": ["./guarded:/etc/traefik"]}, {"a.test": "10.0.0.0/8"}),
        ({"volumes": ["./guarded.toml:/traefik.toml"]}, {"a.test": "10.0.0.0/8"}),
        ({"volumes": ["./guarded:/x"], "working_dir": "/x"}, {"a.test": "10.0.0.0/8"}),
        ({"volumes": ["./guarded:/x"], "command": "--configFile=/x/traefik.yml"}, {"a.test": "10.0.0.0/8"}),
    ],
)
def test_the_proxys_own_guards_count(advise, folder, proxy, routes):
    for name, text in FILES.items():
        folder.write(name, text)
    assert advise(router(entrypoints="web"), proxy=proxy)[0] == routes


@pytest.mark.parametrize(
    ("proxy", "cause"),
    [
        ({"command": "--providers.docker --entrypoints.web.address 10.0.0.1:80"}, "10.0.0.1:80"),
        ({"command": [*FLAGS[:2], "--entrypoints.websecure.address=10.0.0.1:443"]}, "10.0.0.1:443"),
        ({"command": [*FLAGS[:2], "--entrypoints.web.http.redirections.entrypoint.to=:8443"]}, "may be private"),
        ({"command": [*FLAGS, "--entrypoints.v.address=:81", "--entrypoints.v.asDefault"]}, "entry point v,"),
        ({"ports": ["127.0.0.1:80:80"]}, "port 80 on 127.0.0.1"),
        ({"ports": ["80:80", "8443:443"]}, "port 443 as 8443"),
        ({"ports": []}, "publishes neither"),
        ({"networks": ["other"]}, "no network"),
        ({"command": [*FLAGS, "--providers.file.directory=/dyn"]}, "setting providers.file.directory"),
        ({"environment": {"TRAEFIK_PROVIDERS_REDIS_PASSWORD": "precious"}}, "setting providers.redis.password"),
        ({"command": [*FLAGS, "--providers.docker.constraints=Label(`a`,`b`)"]}, "providers.docker.constraints"),
        ({"command": [*FLAGS, "--entrypoints.web.http.tls.options=x"]}, "entrypoints.web.http.tls.options"),
        ({"command": [*FLAGS, "--future.guard"]}, "setting future.guard"),
        ({"command": FLAGS[1:]}, "provider docker"),
        ({"command": ["sh", "-c", "traefik --x=precious"]}, "command"),
        ({"entrypoint": "/start.sh"}, "entrypoint"),
        ({"image": "ours:1"}, "image traefik"),
        ({"command": "--configFile=/in/the/image.yml"}, "/in/the/image.yml"),
        ({"volumes": ["/srv/not-here/traefik.yml:/traefik.yml"]}, "/traefik.yml"),
        ({"volumes": ["/srv/not-here:/etc/traefik"]}, "/etc/traefik/traefik."),
        ({"volumes": ["./broken.yml:/traefik.yml"]}, "/traefik.yml"),
        ({"volumes": ["./private.yml:/traefik.yml"]}, "may be private"),
        ({"volumes": ["./provider.yml:/traefik.yml"]}, "setting providers.file.directory"),
        ({"configs": [{"source": "static", "target": "/traefik.yml"}]}, "/traefik.yml"),
    ],
)
def test_a_proxy_that_is_not_wholly_understood_gets_no_labels(advise, folder, proxy, cause):
    for name, text in FILES.items():
        folder.write(name, text)
    routes, told = advise(router(), proxy=proxy)
    assert routes is None and cause in told


ADMIN = "Host(`A.test`) && PathPrefix(`/admin`)"


@pytest.mark.parametrize(
    ("other", "routes"),
    [
        (router("b", ADMIN, middlewares="staff", service="a"), None),
        (router("b", ADMIN, middlewares="staff", service="noop@internal"), None),
        (router("b", "PathPrefix(`/admin`)", middlewares="staff"), None),
        (router("b", "Host(`b.test`) || Path(`/admin`)", middlewares="staff"), None),
        (router("b", "!Host(`b.test`)", middlewares="staff"), None),
        (router("a", "Host(`b.test`)"), None),
        ({"traefik.tcp.routers.b.rule": "HostSNI(`a.test`)"}, None),
        ({"traefik.tcp.routers.b.rule": "HostSNI(`*`)", "traefik.tcp.routers.b.entrypoints": "db"}, OPEN),
        (router("b", "Host(`b.test`) && Path(`/admin`)", middlewares="staff"), OPEN),
        (router("b", "Host(`b.test`)", middlewares="staff", service="api@internal"), OPEN),
        (router("b", "HostRegexp(`.+`)", middlewares="secure", entrypoints="web"), OPEN),
    ],
)
def test_a_router_of_another_service_may_guard_the_site(advise, other, routes):
    assert advise(router(), other=other)[0] == routes


def test_a_middleware_with_two_definitions_is_not_understood(advise):
    other = {"traefik.http.middlewares.vpn.ipwhitelist.sourcerange": "0.0.0.0/0"}
    assert advise(router(middlewares="vpn"), other=other)[0] is None


def test_what_traefik_does_not_serve_gets_no_labels(advise):
    chosen = {"command": [*FLAGS, "--providers.docker.exposedByDefault=false"]}
    assert advise(router(), proxy=chosen)[0] is None
    assert advise(router() | {"traefik.enable": "true"}, proxy=chosen)[0] == OPEN
    assert advise(router() | {"traefik.enable": "0"})[0] is None
    public = router("b", "Host(`a.test`) && PathPrefix(`/public`)", tls="true")
    assert advise(router(middlewares="secure,zip", entrypoints="web") | public)[0] == {"a.test/public": ""}
    assert advise(router(middlewares="secure", tls="true"))[0] == OPEN


@pytest.mark.parametrize(
    ("site", "proxy", "other", "is_advised"),
    [
        ("caddy", {"volumes": ["/data"], "environment": {"CADDY_INGRESS_NETWORKS": "a", "TZ": "UTC"}}, {}, True),
        ("caddy", {}, {"caddy": "", "caddy.email": "ann@a.test"}, True),
        ("caddy", {}, {"caddy": "c.test:8443", "caddy.abort": ""}, True),
        ("caddy", {}, {"caddy.default_bind": "10.0.0.1"}, False),
        ("caddy", {}, {"caddy": "A.test:443", "caddy.abort": "/admin"}, False),
        ("caddy", {"environment": {"CADDY_DOCKER_CADDYFILE_PATH": "/data/base"}}, {}, False),
        ("caddy", {"command": "docker-proxy --caddyfile-path /data/base"}, {}, False),
        ("nginx", {"volumes": ["./certs:/etc/nginx/certs"], "environment": {"TZ": "UTC"}}, {}, True),
        ("nginx", {"volumes": ["./clients:/etc/nginx/certs"]}, {}, False),
        ("nginx", {"volumes": ["/srv/not-here:/etc/nginx/certs"]}, {}, False),
        ("nginx", {"volumes": ["./clients/ca.crt:/app/nginx.tmpl"]}, {}, False),
        ("nginx", {"environment": {"HTTPS_PORT": "8443"}}, {}, False),
    ],
)
def test_the_other_proxies_must_be_understood_too(advise, folder, site, proxy, other, is_advised):
    for name in ("certs/a.test.crt", "certs/a.test.key", "clients/ca.crt"):
        folder.write(name, "PEM")
    given = {"labels": CADDY} if site == "caddy" else {"environment": {"VIRTUAL_HOST": "a.test"}}
    assert (advise(**given, proxy=proxy, other=other)[0] is not None) == is_advised


def test_traefik_in_swarm_mode_needs_no_advice(folder):
    proxy = {"image": "traefik:3", "volumes": [SOCKET], "deploy": {"mode": "global"}}
    folder.compose(json.dumps({"services": {"proxy": proxy, "app": {"image": "app", "deploy": {"labels": router()}}}}))
    assert folder.warnings == []


def test_caddy_shares_the_guards_of_a_name_between_services(advise):
    guarded = CADDY | {"caddy.reverse_proxy": "/x/* {{upstreams}}", "caddy.basic_auth.ann": HASH}
    routes, told = advise(CADDY, other=guarded)
    assert routes is None and re.search(r"service login .*a\.test", told)


def test_nginx_proxy_keeps_its_path_its_internal_network_and_its_passwords(advise, folder):
    variables = {"VIRTUAL_HOST": "a.test", "VIRTUAL_PATH": "/x/", "VIRTUAL_DEST": "/", "NETWORK_ACCESS": "internal"}
    internal = "127.0.0.0/8 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16"
    assert advise(environment=variables)[0] == {"a.test/x": f"{internal} strip"}
    assert advise(environment=variables | {"EXTERNAL_HTTPS_PORT": "8443"})[0] is None
    folder.write("users/a.test", HASH)
    routes, told = advise(environment=variables, proxy={"volumes": ["./users:/etc/nginx/htpasswd:ro"]})
    assert routes is None and "/etc/nginx/htpasswd/a.test" in told


def test_a_route_below_a_stripped_one_keeps_its_whole_path():
    site = Site("app", [Route(["a.test"], "/ops", {"strip_path": "true"}), Route(["a.test"], "/ops/api")])
    routes = read_routing(dict(label.split("=") for label in format_site_labels(site))).routes
    assert [route.stripped_prefix for route in routes] == ["/ops", ""]

"""An empty signing key and an untracked override file stop even a first deployment. Their consent lasts."""

import pytest

from swarm_agent.model.stack.deployments import Deployment
from swarm_client.rules.signing_keys import is_signing_key

from .test_deploy import project, stack  # noqa: F401
from .test_guards import list_stops, report
from .test_history import shop  # noqa: F401
from .test_other_machines import team  # noqa: F401

# ruff: noqa: F811
OVERRIDE = {"compose.override.yaml": "services: {web: {environment: {DEBUG: '1'}}}"}
SECRET = {"secrets": {"secret_key": {"file": "key"}}}


async def forget_first_deployment(shop):
    """Drop the oldest entry, as the history's limit does."""
    first = min(shop.door.store.view().all(Deployment), key=lambda it: it.number)
    await shop.door.store.update(lambda tx: tx.delete(Deployment, first.id))


@pytest.mark.parametrize(
    ("top", "web", "files", "words"),
    [
        ({}, {"environment": {"SECRET_KEY": "${SECRET_KEY}"}}, {}, "empty:SECRET_KEY"),
        ({}, {"environment": ["WEB_SECRET_KEY=$KEY"]}, {".env": "KEY=\n"}, "empty:KEY"),
        ({}, {"environment": ["FLASK_SECRET_KEY"]}, {}, "empty:FLASK_SECRET_KEY"),
        ({}, {"env_file": ".env"}, {".env": "\ufeffADMIN_PASSWORD=\r\nA=1\r\n"}, "empty:ADMIN_PASSWORD"),
        ({}, {"env_file": "app.env"}, {"app.env": "JWT_SECRET=' '\n"}, "empty:app.env:JWT_SECRET"),
        (SECRET, {"secrets": ["secret_key"]}, {"key": "\n"}, "empty:secret_key"),
        ({}, {}, OVERRIDE, "local:compose.override.yaml"),
    ],
)
async def test_a_first_deployment_stops_and_its_consent_lasts(shop, team, top, web, files, words):
    team.commit(top, **web)
    team.enter("admin", files=files)
    refused = await report(shop, "deploy", code=1)
    assert list_stops(refused) == [words] and not refused["Changed"]
    await shop(f"deploy --allow {words}")
    assert not (await report(shop, "deploy"))["Changed"] and len(await shop.history("Allowed")) == 1
    for hostname in ("second", "third"):
        team.commit(top, **web, hostname=hostname)
        team.enter("admin")
        assert words not in await shop("deploy")
        await forget_first_deployment(shop)


@pytest.mark.parametrize("web", [{"environment": ["SITE", "PAY=${PAY}"]}, {"env_file": ".env"}])
async def test_a_staging_copy_takes_no_value_from_the_live_env_file(shop, team, web):
    team.commit(**web)
    team.enter("admin", files={".env": "SITE=live\nPAY=hunter1\n", "staging.env": "SITE=staging\n"})
    await shop("-p staging env import staging.env")
    assert list_stops(await report(shop, "-p staging deploy", code=1)) == ["local:PAY"]
    await shop("-p staging env set PAY=test")
    await shop("-p staging deploy")


async def test_an_imported_env_file_of_a_service_leaves_the_main_env_file_in_use(shop, team):
    team.commit(env_file="app.env", environment=["PAY"])
    team.enter("admin", files={".env": "PAY=hunter1\n", "app.env": "A=1\n"})
    await shop("env import app.env")
    await shop("deploy")


async def test_the_advice_leaves_the_override_file_out(shop, team):
    team.commit()
    team.enter("admin", files=OVERRIDE)
    assert "`swarm -f compose.yaml deploy`" in await shop("deploy", code=1)
    await shop("deploy -f compose.yaml")
    assert "DEBUG" not in str(shop.spec())


async def test_an_override_file_that_the_user_names_needs_no_consent(shop, team):
    team.commit()
    team.enter("admin", files=OVERRIDE)
    await shop("deploy -f compose.yaml -f compose.override.yaml")
    assert "DEBUG" in str(shop.spec())


@pytest.mark.parametrize("environment", ["{SECRET_KEY: '${KEY}'}", "['SECRET_KEY=${KEY}']"])
async def test_a_stack_file_gets_no_empty_signing_key(upgraded, project, stack, environment):
    (project / "compose.yaml").write_text(f"services: {{web: {{image: web, environment: {environment}}}}}")
    assert "--allow empty:SECRET_KEY" in (await stack("stack"))["msg"]


@pytest.mark.parametrize(
    "name",
    [
        *("SECRET_KEY", "secret-key", "APP_KEY", "APP_KEYS", "DJANGO_SECRET_KEY", "PAPERLESS_SECRET_KEY", "Jwt__Key"),
        *("CMD_SESSION_SECRET", "BETTER_AUTH_SECRET", "PAYLOAD_SECRET", "ACCESS_TOKEN_SECRET", "N8N_ENCRYPTION_KEY"),
        *("WORDPRESS_AUTH_KEY", "HASURA_GRAPHQL_ADMIN_SECRET", "MEILI_MASTER_KEY"),
    ],
)
def test_a_programs_own_key_is_a_signing_key(name):
    assert is_signing_key(name, "web", "example.test/paperless-ngx:2")


@pytest.mark.parametrize("name", ["STRIPE_SECRET_KEY", "GITHUB_CLIENT_SECRET", "DROPBOX_APP_KEY", "STRIPE_SIGNING_KEY"])
def test_a_key_for_another_site_is_no_signing_key(name):
    assert not is_signing_key(name, "web", "example.test/paperless-ngx:2")

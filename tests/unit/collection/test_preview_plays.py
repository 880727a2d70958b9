"""A real playbook sets up, deploys and removes a preview, against the agent's front door."""

import asyncio
import random

from swarm_agent.manager.previews.loop import PreviewLoop
from swarm_agent.model.objects import Service
from swarm_agent.model.stack.previews import PreviewSetup

from .test_env_modules import expect, play, task


async def test_a_playbook_runs_a_previews_whole_life_after_a_check_without_a_set_up(upgraded, tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web, ports: [80], command: 'run $PW $TAG $MAIL'}}")
    (tmp_path / ".env").write_text("PW=production\nMAIL=production")
    preview = {"name": "shop", "preview": 42, "mode": "compose", "resolve_image": "never", "wait": False}
    files = {"file": "compose.yaml", "env": {"TAG": "given"}}
    tasks = [
        task("stack", {"register": "it", "check_mode": True}, **preview, **files),
        expect("'created service shop--42_web' in it.actions"),
        task("preview", project="shop", domain="preview.test"),
        task("env", stack="shop-previews", variables={"PW": "stored"}),
        task("stack", **preview, **files),
        task("stack", {"register": "it"}, **preview, state="absent"),
        expect("it.actions == ['removed preview 42 of shop']"),
        task("preview", project="shop", state="absent"),
    ]
    changes, loop = [], PreviewLoop(upgraded.store, rng=random.Random())
    upgraded.store.subscribe(changes.extend)
    await loop.start()
    try:
        await asyncio.to_thread(play, upgraded, tmp_path, tasks)
    finally:
        await loop.stop()
    created, removed = (it for it in changes if it.kind is Service)
    assert created.new.spec.task_template.container.args == ["run", "stored", "given"]
    assert removed.new is None and not upgraded.store.view().all(PreviewSetup)

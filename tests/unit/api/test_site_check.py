"""The API of a deployment's site check. tests/sim/test_site_checks.py has its verdicts."""

PATH = "/swarm-agent/v1/deployments"
PASSED = {"State": "passed", "Evidence": "", "Doubtful": False}


async def test_a_stack_without_routes_passes_each_phase_in_its_turn(keyed):
    _, entry = await keyed.call("POST", PATH, {"Stack": "shop"})

    async def ask(**question):
        return await keyed.call("POST", f"{PATH}/{entry['ID']}/site", question)

    assert (await ask(Phase="during"))[0] == (await ask(Phase="after", Round=-1))[0] == 400
    assert (await ask(Phase="after"))[0] == 409
    assert await ask(Phase="before") == await ask(Phase="after") == (200, PASSED)
    await keyed.call("POST", f"{PATH}/{entry['ID']}/end", {"Result": "succeeded"})
    assert (await ask(Phase="after"))[0] == 409


async def test_a_key_checks_only_the_sites_that_it_may_deploy(keyed):
    for stack, key, status in (("blog", "ci", 404), ("shop", "watcher", 403)):
        _, entry = await keyed.admin.call("POST", PATH, {"Stack": stack})
        assert (await keyed.call("POST", f"{PATH}/{entry['ID']}/site", {"Phase": "before"}, key))[0] == status

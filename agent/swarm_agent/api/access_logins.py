"""GET /swarm-agent/v1/access-logins: whether access keys can log in on each manager, as a list of ManagerLogin.

Each manager answers for itself, to the same call with `?here`.
"""

from __future__ import annotations

import asyncio
from functools import partial

from msgspec.structs import replace

from swarm_agent.model.objects import Node
from swarm_agent.model.stack.access import AccessKey, ManagerLogin
from swarm_agent.node import authorized_keys, ssh_login
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_agent.system.engine import EngineHttp

from .context import LocalContext
from .message import Response, json_response

LOOKS, PAUSE = 25, 0.1  # at the file, and seconds between them; longer than authorized_keys.PERIOD together
PATIENCE = ssh_login.SSHD_TIMEOUT + 10  # seconds for a manager


async def list_logins(context: LocalContext) -> Response:
    if context.request.flag("here"):
        return json_response(await _of_this_host(context.node))

    async def ask(agent: EngineHttp) -> ManagerLogin:
        return await agent.get(ManagerLogin, context.request.path, {"here": "1"})

    managers = (await context.node.manager().store.read()).find(Node, manages="yes")
    ready = [node.id for node in managers if node.status.state == "ready"]
    answers = await ask_engines(ready, partial(context.node.connect_engine, agent=True), ask, PATIENCE)
    logins = []
    for node in sorted(managers, key=lambda node: node.description.hostname):
        answer = answers.get(node.id, f"the host is {node.status.state}")
        login = ManagerLogin(unchecked=[answer]) if isinstance(answer, str) else answer
        logins.append(replace(login, node=node.id, hostname=node.display_name, address=node.status.addr))
    return json_response(logins)


async def _of_this_host(node: ClusterNode) -> ManagerLogin:
    login = await asyncio.to_thread(ssh_login.check)
    if login.problems or await _file_is_current(node):
        return login
    return replace(login, problems=[f"its agent does not write {authorized_keys.FILE}; see: journalctl -u swarm-agent"])


async def _file_is_current(node: ClusterNode) -> bool:
    store = node.manager().store
    await store.read()
    for _ in range(LOOKS):
        present = await asyncio.to_thread(authorized_keys.present_text)
        if present == authorized_keys.text_of(store.view().all(AccessKey)):
            return True
        await asyncio.sleep(PAUSE)
    return False

"""The previews on the page, and which problems are theirs."""

from __future__ import annotations

from swarm_agent.model.image.images import BUILDS
from swarm_agent.model.objects import Service
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.stack.previews import Preview
from swarm_agent.store.view import Reader
from swarm_client.rules.preview_names import read_stack

from .schema import PreviewRow, Problem


def list_urls(view: Reader, preview: Preview) -> list[str]:
    """Return the shortest address of each name that the preview serves."""
    urls = []
    for host in preview.hosts:
        routed = filter(None, (routing(it.spec.labels) for it in view.find(Service, http_host=host)))
        if paths := [path for wanted in routed for name, path in wanted.claims if name == host]:
            urls.append(f"https://{host}{min(paths, key=len) or '/'}")
    return urls


def list_rows(view: Reader) -> list[PreviewRow]:
    return [
        PreviewRow(stack=it.id, project=it.project, branch=it.branch, urls=list_urls(view, it), ends=it.expires_at)
        for it in view.all(Preview)
        if not it.is_removed
    ]


def is_of_preview(view: Reader, problem: Problem) -> bool:
    """Return whether a problem is about a preview's stack, service, volume, image or route."""
    if problem.kind == "route":
        return any(problem.name.partition("/")[0] in it.hosts for it in view.all(Preview))
    return view.get(Preview, read_stack(problem.name.removeprefix(BUILDS).removeprefix("stack "))) is not None

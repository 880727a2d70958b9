"""Reads the rule of a Traefik router, such as Host(`a`) && (PathPrefix(`/b`) || PathPrefix(`/c`)).

With `and` and `or` for its operators, a rule is a Python expression. It is parsed, and never run.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from itertools import product

from .site import EVERY_NAME, Obstacle, Route

MOST_CASES = 200
Case = list[tuple[str, list[str]]]
"""Matchers with their arguments. A request must match all of them."""

_TOKEN = re.compile(r'`[^`]*`|"[^"]*"|&&|\|\||!|\n')
_OPERATORS = {"&&": " and ", "||": " or ", "!": " not ", "\n": " "}


def parse_routes(rule: str) -> Iterator[Route]:
    """Yield one route for each alternative of the rule. Raises Obstacle."""
    for case in _parse_rule(rule):
        matchers = dict(case)
        if odd := matchers.keys() - {"Host", "PathPrefix", "ClientIP"}:
            raise Obstacle(f"the matcher {min(odd)}")
        if len(matchers) < len(case) or "Host" not in matchers:
            raise Obstacle("its Traefik rule has no Host(), or joins two conditions of the same kind with &&")
        guards = {"allow": ",".join(matchers["ClientIP"])} if "ClientIP" in matchers else {}
        for path in matchers.get("PathPrefix", [""]):
            yield Route(matchers["Host"], path.removesuffix("/"), dict(guards))


def find_host_names(rule: str) -> set[str]:
    """Return the names that a rule may match, whatever its other matchers mean."""
    try:
        return {name.lower() for case in _parse_rule(rule) for name in dict(case).get("Host", [EVERY_NAME])}
    except Obstacle:
        return {EVERY_NAME}


def _parse_rule(rule: str) -> list[Case]:
    python = _TOKEN.sub(lambda token: _OPERATORS.get(token[0]) or repr(token[0][1:-1]), rule)
    try:
        return _list_alternatives(ast.parse(python.strip(), mode="eval").body)
    except (SyntaxError, TypeError, ValueError, RecursionError, MemoryError):
        raise Obstacle("a rule of this form") from None


def _list_alternatives(node: ast.expr) -> list[Case]:
    """Return the alternatives of an expression. Raises ValueError."""
    match node:
        case ast.Call(ast.Name(matcher), arguments) if arguments:
            return [[(matcher, [str(ast.literal_eval(argument)) for argument in arguments])]]
        case ast.BoolOp(ast.Or(), parts):
            return [case for part in parts for case in _list_alternatives(part)]
        case ast.BoolOp(ast.And(), parts):
            cases: list[Case] = [[]]
            for part in parts:
                cases = [left + right for left, right in product(cases, _list_alternatives(part))]
                if len(cases) > MOST_CASES:
                    raise ValueError("too many alternatives")
            return cases
    raise ValueError("not a matcher")

"""Go's text/template, evaluated over plain dicts, lists and scalars.

It omits `call`, methods and complex numbers. A missing key is an error, as Swarm sets `missingkey=error` (swarmkit
template/getter).
"""

from __future__ import annotations

import re
from collections import ChainMap, deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Any

from .go_format import show
from .go_functions import BUILTINS, Function

MAX_RANGE = 100_000  # rounds of `range NUMBER`; a template runs in the event loop

Scope = ChainMap[str, Any]
"""Everything that a template can name, innermost block first: variables ("$x"), the dot ("."), functions, and
nested templates ("template NAME")."""


class TemplateError(Exception):
    """The template cannot be parsed or evaluated. The message follows Go's format."""


@dataclass(frozen=True, slots=True)
class Literal:
    value: Any


@dataclass(frozen=True, slots=True)
class Path:
    """Fields of a variable, of the dot, or of a pipeline in parentheses."""

    base: Pipeline | str
    fields: list[str]


Operand = Literal | Path | str  # a string is the name of a function


@dataclass(frozen=True, slots=True)
class Pipeline:
    """Commands joined by "|". `variables` receive the result; `declare` is true for ":=" and false for "="."""

    commands: list[list[Operand]]
    variables: list[str]
    declare: bool


@dataclass(slots=True)
class ControlBlock:
    """An if, with or range block. `body` runs for a true value, `otherwise` for a false one."""

    kind: str
    pipeline: Pipeline
    body: list[Node] = field(default_factory=list)
    otherwise: list[Node] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class TemplateCall:
    """Runs a nested template with the pipeline's value as its dot."""

    name: str
    pipeline: Pipeline | None


@dataclass(frozen=True, slots=True)
class LoopJump:
    kind: str  # "break" or "continue"


Node = str | Pipeline | ControlBlock | TemplateCall | LoopJump


# --- parsing ---------------------------------------------------------------------------------------------------------

# The trim markers "{{- " and " -}}" remove the white space next to the action.
# Comments and quoted text may contain "}}".
_ACTION = re.compile(
    r"""(?:(?<!\s)\s+(?=\{\{-\s))? \{\{ (?:-(?=\s))?
        ( (?> /\*.*?\*/ | "(?:\\.|[^"\\\n])*" | `[^`]*` | '(?:\\.|[^'\\\n])+' | . )*? )
        (?:(?<=\s)-\}\}\s* | \}\})
    """,
    re.DOTALL | re.VERBOSE,
)
_TOKEN = re.compile(
    r"""( "(?:\\.|[^"\\\n])*" | `[^`]*` | '(?:\\.|[^'\\])+'  # a string or a character
        | [+-]?(?:0[xXoObB]\w+|(?:\d[\d_]*\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)  # a number
        | (?:\$\w*|\.\w+|\))(?:\.\w+)*                       # a variable, a field or ")", each with its fields
        | [A-Za-z_]\w* | := | [.=|(,]
        )
      | (\S[\s\S]*)                                          # anything else is an error
    """,
    re.VERBOSE,
)
_ASSIGNMENT = re.compile(r"\$\w* (?:, \$\w* )?:?=")  # the tokens of `$x :=`, `$x =` or `$i, $x :=`
_CONSTANTS = {"true": True, "false": False, "nil": None}
_ESCAPE = re.compile(r"\\([0-3][0-7]{2}|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4}|.)")
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "a": "\a", "b": "\b", "f": "\f", "v": "\v"}


class _Action:
    """Reads the tokens between one pair of double braces."""

    def __init__(self, source: str) -> None:
        self.shown = "{{" + source + "}}"
        self.tokens: deque[str] = deque()
        for token, rest in _TOKEN.findall(source):
            if rest:
                raise TemplateError(f"unexpected {rest[:20]!r} in {self.shown}")
            self.tokens.append(token)
        if not self.tokens:
            raise TemplateError("missing value for command")

    def takes(self, *texts: str) -> str:
        """Read the next token if it is one of these; else return ""."""
        return self.tokens.popleft() if self.tokens and self.tokens[0] in texts else ""

    def template_name(self) -> str:
        """Read the name of a nested template, as a key of the scope."""
        if not self.tokens or self.tokens[0][0] not in '"`':
            raise TemplateError(f"missing template name in {self.shown}")
        return f"template {_literal(self.tokens.popleft())}"

    def whole(self) -> Pipeline:
        """Read all remaining tokens."""
        pipeline = self._pipeline()
        if self.tokens:
            raise TemplateError(f"unexpected ')' in {self.shown}")
        return pipeline

    def _pipeline(self) -> Pipeline:
        head = _ASSIGNMENT.match(" ".join(islice(self.tokens, 4)))
        *names, sign = [self.tokens.popleft() for _ in head[0].split()] if head else [""]
        commands = [self._command()]
        while self.takes("|"):
            commands.append(self._command())
        return Pipeline(commands, names[::2], declare=sign == ":=")

    def _command(self) -> list[Operand]:
        operands = []
        while self.tokens and not self.tokens[0].startswith(("|", ")")):
            operands.append(self._operand(self.tokens.popleft()))
        if not operands:
            raise TemplateError(f"missing value for command in {self.shown}")
        return operands

    def _operand(self, token: str) -> Operand:
        if token in (":=", "=", ","):
            raise TemplateError(f"unexpected {token!r} in {self.shown}")
        if token == "(":
            inner = self._pipeline()
            if not self.tokens:
                raise TemplateError(f"unclosed left paren in {self.shown}")
            return Path(inner, self.tokens.popleft().split(".")[1:])
        if token.startswith(("$", ".")) and not re.match(r"\.\d", token):
            variable, *fields = token.removesuffix(".").split(".")
            return Path(variable or ".", fields)
        if token in _CONSTANTS:
            return Literal(_CONSTANTS[token])
        return token if token[0].isidentifier() else Literal(_literal(token))


def _unquote(text: str) -> str:
    def one(match: re.Match[str]) -> str:
        code = match[1]
        if len(code) == 3 and code.isdecimal():
            return chr(int(code, 8))
        return chr(int(code[1:], 16)) if len(code) > 1 else _ESCAPES.get(code, code)

    return _ESCAPE.sub(one, text[1:-1])


def _literal(token: str) -> str | int | float:
    if token[0] == "`":
        return token[1:-1]
    if token[0] == '"':
        return _unquote(token)
    if token[0] == "'":
        if len(_unquote(token)) != 1:
            raise TemplateError(f"malformed character constant: {token}")
        return ord(_unquote(token))
    try:
        if re.fullmatch(r"[+-]?0[0-7]+", token):
            return int(token, 8)
        if re.match(r"[+-]?0[xXoObB]", token):
            return int(token, 0)
        return float(token) if re.search("[.eE]", token) else int(token)
    except ValueError:
        raise TemplateError(f"bad number syntax: {token}") from None


def parse(source: str) -> tuple[list[Node], dict[str, list[Node]]]:
    """The template's nodes, and those of its nested templates by name. Raises `TemplateError`."""
    pieces = _ACTION.split(source)  # text and actions in turn
    if "{{" in pieces[-1]:
        raise TemplateError("unclosed action")
    root: list[Node] = [pieces[0]]
    # For each open block: the list that gets the next nodes, and the list that gets them after `else`.
    stack: list[tuple[list[Node], list[Node]]] = [(root, [])]
    nested: dict[str, list[Node]] = {}
    for body, text in zip(map(str.strip, pieces[1::2]), pieces[2::2], strict=True):
        if not (body.startswith("/*") and body.endswith("*/")):
            _add(_Action(body), stack, nested)
        stack[-1][0].append(text)
    if len(stack) > 1:
        raise TemplateError("unexpected EOF")
    return root, nested


def _add(action: _Action, stack: list[tuple[list[Node], list[Node]]], nested: dict[str, list[Node]]) -> None:
    """Add an action to the innermost open block, or open or close a block."""
    nodes, otherwise = stack[-1]
    word = action.takes("if", "with", "range", "else", "end", "define", "template", "block", "break", "continue")
    if word in ("else", "end"):
        if len(stack) == 1:
            raise TemplateError(f"unexpected {{{{{word}}}}}")
        stack.pop()
    if word == "else" and action.tokens:
        # `else if` opens a nested block in place of the outer one, so one `end` closes the whole chain.
        nodes, word = otherwise, action.takes("if", "with")
        if not word:
            raise TemplateError(f"unexpected {action.shown}")
    if word in ("if", "with", "range"):
        block = ControlBlock(word, action.whole())
        nodes.append(block)
        stack.append((block.body, block.otherwise))
    elif word == "else":
        stack.append((otherwise, otherwise))
    elif not word:
        nodes.append(action.whole())
    elif word in ("break", "continue"):
        nodes.append(LoopJump(word))
    elif word != "end":
        name = action.template_name()
        if word != "define":
            nodes.append(TemplateCall(name, action.whole() if action.tokens else None))
        if word != "template":
            nested[name] = []
            stack.append((nested[name], []))


# --- evaluation ------------------------------------------------------------------------------------------------------


class _Jumped(Exception):
    """A `break` or `continue` on its way to the innermost range."""


def _render(nodes: list[Node], scope: Scope, parts: list[str]) -> None:
    """Append the nodes' text to `parts`."""
    for node in nodes:
        if isinstance(node, str):
            parts.append(node)
        elif isinstance(node, Pipeline):
            value = _evaluate(node, scope)
            parts.append("" if node.variables else "<no value>" if value is None else show(value))
        elif isinstance(node, LoopJump):
            raise _Jumped(node.kind)
        elif isinstance(node, TemplateCall):
            if node.name not in scope:
                raise TemplateError(f"{node.name} is not defined")
            value = _evaluate(node.pipeline, scope) if node.pipeline else None
            _render(scope[node.name], ChainMap({"$": value, ".": value}, scope.maps[-1]), parts)
        elif node.kind == "range":
            _loop(node, scope.new_child(), parts)
        else:
            inner = scope.new_child()
            value = _evaluate(node.pipeline, inner)
            if value and node.kind == "with":
                inner["."] = value
            _render(node.body if value else node.otherwise, inner, parts)


def _loop(node: ControlBlock, scope: Scope, parts: list[str]) -> None:
    value = _pipe(node.pipeline.commands, scope)
    if type(value) is int and value <= MAX_RANGE:
        value = range(value)
    if not isinstance(value, Mapping | list | tuple | range):
        raise TemplateError(f"range can't iterate over {show(value)}")
    names = node.pipeline.variables
    for key, item in sorted(value.items()) if isinstance(value, Mapping) else enumerate(value):
        scope["."] = item
        scope.update(zip(names, (key, item) if len(names) == 2 else (item,), strict=False))
        try:
            _render(node.body, scope.new_child(), parts)
        except _Jumped as jump:
            if jump.args == ("break",):
                break
    if not value:
        _render(node.otherwise, scope, parts)


def _evaluate(pipeline: Pipeline, scope: Scope) -> Any:
    """The pipeline's value, which is also stored in its variable."""
    value = _pipe(pipeline.commands, scope)
    if pipeline.variables:
        name = pipeline.variables[0]
        owner = scope if pipeline.declare else next((one for one in scope.maps if name in one), None)
        if owner is None:
            raise TemplateError(f"undefined variable {name!r}")
        owner[name] = value
    return value


def _pipe(commands: list[list[Operand]], scope: Scope) -> Any:
    """Run the commands. Each gets the result of the one before as its last argument."""
    piped: list[Any] = []
    for first, *others in commands:
        if first in ("and", "or"):
            piped = [_logic(str(first), chain((_value(one, scope) for one in others), piped))]
        elif first == Literal(None):
            raise TemplateError("nil is not a command")
        elif isinstance(first, str):
            piped = [_call(first, [_value(one, scope) for one in others] + piped, scope)]
        elif others or piped:
            raise TemplateError("can't give argument to non-function")
        else:
            piped = [_value(first, scope)]
    return piped[0]


def _logic(name: str, values: Iterator[Any]) -> Any:
    """The first value that decides an `and` or `or`, else the last. Later ones are not evaluated."""
    seen = []
    for value in values:
        seen.append(value)
        if bool(value) == (name == "or"):
            break
    if not seen:
        raise TemplateError(f"wrong number of args for {name}: want at least 1 got 0")
    return seen[-1]


def _call(name: str, arguments: list[Any], scope: Scope) -> Any:
    if name not in scope:
        raise TemplateError(f'function "{name}" not defined')
    try:
        return scope[name](*arguments)
    except TemplateError:
        raise
    except Exception as error:
        raise TemplateError(f"error calling {name}: {error}") from error


def _value(operand: Operand, scope: Scope) -> Any:
    if isinstance(operand, Literal):
        return operand.value
    if isinstance(operand, str):
        return _call(operand, [], scope)
    if isinstance(operand.base, str) and operand.base not in scope:
        raise TemplateError(f'undefined variable "{operand.base}"')
    value = scope[operand.base] if isinstance(operand.base, str) else _evaluate(operand.base, scope)
    for name in operand.fields:
        if not isinstance(value, Mapping) or name not in value:
            kind = "map has no entry for key" if isinstance(value, Mapping) else "can't evaluate field"
            raise TemplateError(f'executing "expansion" at <.{".".join(operand.fields)}>: {kind} "{name}"')
        value = value[name]
    return value


def expand(source: str, data: Any, functions: Mapping[str, Function] | None = None) -> str:
    """Render the template with `data`. Raises `TemplateError` with Go's prefix ("template: expansion: …")."""
    if "{{" not in source:
        return source
    parts: list[str] = []
    try:
        nodes, nested = parse(source)
        _render(nodes, ChainMap({"$": data, ".": data}, {**BUILTINS, **(functions or {}), **nested}), parts)
    except _Jumped as jump:
        raise TemplateError(f"template: expansion: {{{{{jump}}}}} outside {{{{range}}}}") from None
    except RecursionError:
        raise TemplateError("template: expansion: exceeded maximum template depth") from None
    except TemplateError as error:
        raise TemplateError(f"template: expansion: {error}") from None
    return "".join(parts)

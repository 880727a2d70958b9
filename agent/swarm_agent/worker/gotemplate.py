"""The subset of Go's text/template that service specs use, evaluated over plain dicts, lists and scalars.

Swarm allows all of Go's template language. This module omits functions on Go types, `break`, `continue`, and nested
templates. A missing key is an error, as Swarm sets `missingkey=error` (swarmkit template/getter).
Pitfall: Go prints maps as map[k:v] sorted by key, and bools in lower case. Users see that in env values.
"""

from __future__ import annotations

import html
import re
import urllib.parse
from collections import ChainMap, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

Function = Callable[..., Any]
Scope = ChainMap[str, Any]
"""Everything that a template can name, innermost block first: variables ("$x"), the dot (".") and functions."""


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


Node = str | Pipeline | ControlBlock


# --- parsing ---------------------------------------------------------------------------------------------------------

# The trim markers "{{- " and " -}}" remove the white space next to the action.
_ACTION = re.compile(r"(?:(?<!\s)\s+(?=\{\{-\s))?\{\{(?:-(?=\s))?(.*?)(?:(?<=\s)-\}\}\s*|\}\})", re.DOTALL)
_TOKEN = re.compile(
    r"""( "(?:\\.|[^"\\\n])*" | `[^`]*` | '(?:\\.|[^'\\])+'  # a string or a character
        | [+-]?(?:0[xX][0-9a-fA-F]+|\d+(?:\.\d+)?)           # a number
        | (?:\$\w*|\.\w+|\))(?:\.\w+)*                       # a variable, a field or ")", each with its fields
        | [A-Za-z_]\w* | := | [.=|(,]
        )
      | (\S[\s\S]*)                                          # anything else is an error
    """,
    re.VERBOSE,
)
_ASSIGNMENT = re.compile(r"\$\w* (?:, \$\w* )?:?=")  # the tokens of `$x :=`, `$x =` or `$i, $x :=`
_CONSTANTS = {"true": True, "false": False, "nil": None}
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
        if token.startswith(("$", ".")):
            variable, *fields = token.removesuffix(".").split(".")
            return Path(variable or ".", fields)
        if token in _CONSTANTS:
            return Literal(_CONSTANTS[token])
        return token if token[0].isidentifier() else Literal(_literal(token))


def _unquote(text: str) -> str:
    def one(match: re.Match[str]) -> str:
        code = match[1]
        return chr(int(code[1:], 16)) if len(code) > 1 else _ESCAPES.get(code, code)

    return re.sub(r"\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4}|.)", one, text[1:-1])


def _literal(token: str) -> str | int | float:
    if token[0] == "`":
        return token[1:-1]
    if token[0] == '"':
        return _unquote(token)
    if token[0] == "'":
        if len(_unquote(token)) != 1:
            raise TemplateError(f"malformed character constant: {token}")
        return ord(_unquote(token))
    return float(token) if "." in token else int(token, 0 if "x" in token.lower() else 10)


def parse(source: str) -> list[Node]:
    """The template's nodes. Raises `TemplateError`."""
    pieces = _ACTION.split(source)  # text and actions in turn
    if "{{" in pieces[-1]:
        raise TemplateError("unclosed action")
    root: list[Node] = [pieces[0]]
    # For each open block: the list that gets the next nodes, and the list that gets them after `else`.
    stack: list[tuple[list[Node], list[Node]]] = [(root, [])]
    for body, text in zip(map(str.strip, pieces[1::2]), pieces[2::2], strict=True):
        if not (body.startswith("/*") and body.endswith("*/")):
            _add(_Action(body), stack)
        stack[-1][0].append(text)
    if len(stack) > 1:
        raise TemplateError("unexpected EOF")
    return root


def _add(action: _Action, stack: list[tuple[list[Node], list[Node]]]) -> None:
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
    elif word != "end":
        raise TemplateError(f"{{{{{word}}}}} is not supported here")


# --- functions -------------------------------------------------------------------------------------------------------


def show(value: Any) -> str:
    """A value as Go prints it."""
    if value is None:
        return "<no value>"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return f"{value:g}"
    if isinstance(value, Mapping):
        return "map[" + " ".join(f"{key}:{show(value[key])}" for key in sorted(value)) + "]"
    if isinstance(value, list | tuple):
        return "[" + " ".join(show(item) for item in value) + "]"
    return str(value)


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        if isinstance(value, Mapping):
            value = value.get(key, "")  # Go: the zero value of a missing key
        elif isinstance(value, Sequence) and isinstance(key, int) and 0 <= key < len(value):
            value = value[key]
        else:
            raise TemplateError(f"error calling index: cannot index {show(value)} with {show(key)}")
    return value


def _slice(value: Any, *bounds: int) -> Any:
    if not isinstance(value, Sequence) or any(not 0 <= bound <= len(value) for bound in bounds):
        raise TemplateError("error calling slice: index out of range")
    start, end, *_ = *bounds, None, None
    return value[start:end]


def _print(*values: Any) -> str:
    """Go's fmt.Sprint: a space separates two operands if neither is a string."""
    text = ""
    for before, value in zip(("", *values), values, strict=False):
        text += show(value) if isinstance(before, str) or isinstance(value, str) else " " + show(value)
    return text


# Widths are limited as in Go, so that a template cannot allocate gigabytes.
_GO_VERB = re.compile(r"%([-+# 0]*)(\d{0,6})(?:\.(\d{1,6}))?([vsdqxXtcfgb%])")


def _printf(form: str, *values: Any) -> str:
    rest = list(values)

    def one(match: re.Match[str]) -> str:
        flags, width, precision, verb = match.groups()
        if verb == "%":
            return "%"
        if not rest:
            return f"%!{verb}(MISSING)"
        value = rest.pop(0)
        if verb == "q":
            return '"' + show(value).replace("\\", "\\\\").replace('"', '\\"') + '"'
        if verb in "dxXcfgb":
            form_spec = ("0" if "0" in flags else "") + width + (f".{precision}" if precision else "") + verb
            try:
                return format(value, form_spec)
            except (ValueError, TypeError):
                return f"%!{verb}({show(value)})"
        text = show(value)[: int(precision)] if precision else show(value)
        return text.ljust(int(width or 0)) if "-" in flags else text.rjust(int(width or 0))

    return _GO_VERB.sub(one, form)


BUILTINS: dict[str, Function] = {
    "join": lambda separator, *items: separator.join(items),  # SwarmKit's only addition: the separator comes first
    "and": lambda *values: next((value for value in values if not value), values[-1]),
    "or": lambda *values: next((value for value in values if value), values[-1]),
    "not": lambda value: not value,
    "len": len,
    "index": _index,
    "slice": _slice,
    "print": _print,
    "println": lambda *values: " ".join(show(value) for value in values) + "\n",
    "printf": _printf,
    "html": lambda *values: html.escape(_print(*values)),
    "urlquery": lambda *values: urllib.parse.quote_plus(_print(*values)),
    "eq": lambda first, *others: any(first == other for other in others),
    "ne": lambda first, second: first != second,
    "lt": lambda first, second: first < second,
    "le": lambda first, second: first <= second,
    "gt": lambda first, second: first > second,
    "ge": lambda first, second: first >= second,
}


# --- evaluation ------------------------------------------------------------------------------------------------------


def _render(nodes: list[Node], scope: Scope) -> str:
    parts = []
    for node in nodes:
        if isinstance(node, str):
            parts.append(node)
        elif isinstance(node, Pipeline):
            value = _evaluate(node, scope)
            parts.append("" if node.variables else show(value))
        elif node.kind == "range":
            parts.append(_loop(node, scope.new_child()))
        else:
            inner = scope.new_child()
            value = _evaluate(node.pipeline, inner)
            if value and node.kind == "with":
                inner["."] = value
            parts.append(_render(node.body if value else node.otherwise, inner))
    return "".join(parts)


def _loop(node: ControlBlock, scope: Scope) -> str:
    value = _pipe(node.pipeline.commands, scope)
    if not isinstance(value, Mapping | list | tuple):
        raise TemplateError(f"range can't iterate over {show(value)}")
    text, names = "", node.pipeline.variables
    for key, item in sorted(value.items()) if isinstance(value, Mapping) else enumerate(value):
        scope["."] = item
        scope.update(zip(names, (key, item) if len(names) == 2 else (item,), strict=False))
        text += _render(node.body, scope)
    return text if value else _render(node.otherwise, scope)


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
        if isinstance(first, str):
            piped = [_call(first, [_value(one, scope) for one in others] + piped, scope)]
        elif others or piped:
            raise TemplateError("can't give argument to non-function")
        else:
            piped = [_value(first, scope)]
    return piped[0]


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
    try:
        return _render(parse(source), ChainMap({"$": data, ".": data, **BUILTINS, **(functions or {})}))
    except TemplateError as error:
        raise TemplateError(f"template: expansion: {error}") from None

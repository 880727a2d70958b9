"""The subset of Go's text/template that service specs use, evaluated over plain dicts, lists and scalars.

Swarm allows all of Go's template language. This module omits functions on Go types, `break`, `continue`, and nested
templates. A missing key is an error, as Swarm sets `missingkey=error` (swarmkit template/getter).
Pitfall: Go prints maps as map[k:v] sorted by key, and bools in lower case. Users see that in env values.
"""

from __future__ import annotations

import html
import re
import urllib.parse
from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

Function = Callable[..., Any]


class TemplateError(Exception):
    """The template cannot be parsed or evaluated. The message follows Go's format."""


# --- lexing ----------------------------------------------------------------------------------------------------------

_TOKEN = re.compile(
    r"""\s*(?:
      (?P<string>"(?:\\.|[^"\\\n])*"|`[^`]*`)
    | (?P<char>'(?:\\.|[^'\\])+')
    | (?P<number>[+-]?(?:0[xX][0-9a-fA-F]+|\d+(?:\.\d+)?))
    | (?P<variable>\$\w*)
    | (?P<field>\.\w+)
    | (?P<dot>\.)
    | (?P<name>[A-Za-z_]\w*)
    | (?P<punct>:=|=|\||\(|\)|,)
    )""",
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class Token:
    kind: str
    text: str
    spaced: bool  # white space before it: `$x .Y` is two operands, `$x.Y` one


def _tokens(action: str) -> list[Token]:
    found, at = [], 0
    action = action.rstrip()
    while at < len(action):
        match = _TOKEN.match(action, at)
        if match is None:
            raise TemplateError(f"unexpected {action[at:].strip()[:20]!r} in {{{{{action}}}}}")
        kind = match.lastgroup or ""
        found.append(Token(kind, match.group(kind), match.start(kind) > at))
        at = match.end()
    return found


_ACTION = re.compile(r"\{\{(?P<left>-(?=\s))?(?P<body>.*?)(?P<right>(?<=\s)-)?\}\}", re.DOTALL)


def _split(source: str) -> list[tuple[str, str]]:
    """("text", …) and ("action", …) pieces with the trim markers applied."""
    pieces: list[tuple[str, str]] = []
    at, trim = 0, False
    for match in _ACTION.finditer(source):
        text = source[at : match.start()]
        text = text.lstrip() if trim else text
        text = text.rstrip() if match["left"] else text
        pieces.append(("text", text))
        body = match["body"].strip()
        if not (body.startswith("/*") and body.endswith("*/")):
            pieces.append(("action", body))
        at, trim = match.end(), bool(match["right"])
    rest = source[at:]
    if "{{" in rest:
        raise TemplateError("unclosed action")
    pieces.append(("text", rest.lstrip() if trim else rest))
    return pieces


# --- the tree --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Literal:
    value: Any


@dataclass(frozen=True, slots=True)
class Path:
    """Fields of a variable, or of a pipeline in parentheses."""

    base: Pipeline | str
    fields: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Call:
    name: str


Operand = Literal | Path | Call


@dataclass(frozen=True, slots=True)
class Pipeline:
    commands: tuple[tuple[Operand, ...], ...]
    variables: tuple[str, ...] = ()
    declare: bool = False


@dataclass(slots=True)
class ControlBlock:
    """An if, with or range block. `body` runs for a true value, `otherwise` for a false one."""

    kind: str
    pipeline: Pipeline
    body: list[Node] = field(default_factory=list)
    otherwise: list[Node] = field(default_factory=list)


Node = str | Pipeline | ControlBlock


_CONSTANTS = {"true": True, "false": False, "nil": None}


class _ActionParser:
    """Reads the tokens of one action."""

    def __init__(self, tokens: list[Token], source: str) -> None:
        self.tokens, self.at, self.source = tokens, 0, source

    def takes(self, *texts: str) -> str:
        """Read the next token if it is one of these; else return ""."""
        if self.at == len(self.tokens) or self.tokens[self.at].text not in texts:
            return ""
        self.at += 1
        return self.tokens[self.at - 1].text

    def whole(self) -> Pipeline:
        pipeline = self.pipeline()
        if self.at < len(self.tokens):
            raise TemplateError(f"unexpected {self.tokens[self.at].text!r} in {{{{{self.source}}}}}")
        return pipeline

    def pipeline(self) -> Pipeline:
        variables, declare = self._assignment()
        commands: list[tuple[Operand, ...]] = []
        while not commands or self.takes("|"):
            operands: list[Operand] = []
            while self.at < len(self.tokens) and self.tokens[self.at].text not in ("|", ")"):
                operands.append(self._operand())
            if not operands:
                raise TemplateError(f"missing value for command in {{{{{self.source}}}}}")
            commands.append(tuple(operands))
        return Pipeline(tuple(commands), variables, declare)

    def _assignment(self) -> tuple[tuple[str, ...], bool]:
        """`$x :=`, `$x =` or `$i, $x :=` at the start of a pipeline."""
        names, start = [], self.at
        while self.at < len(self.tokens) and self.tokens[self.at].kind == "variable":
            names.append(self.tokens[self.at].text)
            self.at += 1
            if not self.takes(","):
                break
        if names and (sign := self.takes(":=", "=")):
            return tuple(names), sign == ":="
        self.at = start
        return (), False

    def _operand(self) -> Operand:
        token = self.tokens[self.at]
        self.at += 1
        if token.kind in ("string", "char", "number"):
            return Literal(_literal(token))
        if token.kind == "name":
            return Literal(_CONSTANTS[token.text]) if token.text in _CONSTANTS else Call(token.text)
        if token.kind == "dot":
            return Path(".", ())
        if token.kind == "field":
            return Path(".", (token.text[1:], *self._more_fields()))
        if token.kind == "variable":
            return Path(token.text, self._more_fields())
        if token.text == "(":
            inner = self.pipeline()
            if not self.takes(")"):
                raise TemplateError(f"unclosed left paren in {{{{{self.source}}}}}")
            return Path(inner, self._more_fields())
        raise TemplateError(f"unexpected {token.text!r} in {{{{{self.source}}}}}")

    def _more_fields(self) -> tuple[str, ...]:
        start = self.at
        while self.at < len(self.tokens) and self.tokens[self.at].kind == "field" and not self.tokens[self.at].spaced:
            self.at += 1
        return tuple(token.text[1:] for token in self.tokens[start : self.at])


_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "\\": "\\", '"': '"', "'": "'", "a": "\a", "b": "\b", "f": "\f", "v": "\v"}


def _unquote(text: str) -> str:
    def one(match: re.Match[str]) -> str:
        code = match[1]
        return chr(int(code[1:], 16)) if code[0] in "xuU" else _ESCAPES.get(code, code)

    return re.sub(r"\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)", one, text)


def _literal(token: Token) -> Any:
    if token.kind == "string":
        return token.text[1:-1] if token.text[0] == "`" else _unquote(token.text[1:-1])
    if token.kind == "char":
        character = _unquote(token.text[1:-1])
        if len(character) != 1:
            raise TemplateError(f"malformed character constant: {token.text}")
        return ord(character)
    return float(token.text) if "." in token.text else int(token.text, 0 if "x" in token.text.lower() else 10)


def parse(source: str) -> list[Node]:
    """The template's nodes. Raises `TemplateError`."""
    root: list[Node] = []
    # The open blocks: the node, and which of its two lists gets the next nodes. After `else if` only the nested block
    # is open: one `end` closes the whole chain.
    stack: list[tuple[ControlBlock, list[Node]]] = []

    def target() -> list[Node]:
        return stack[-1][1] if stack else root

    for kind, piece in _split(source):
        if kind == "text":
            if piece:
                target().append(piece)
            continue
        tokens = _tokens(piece)
        if not tokens:
            raise TemplateError("missing value for command")
        word = tokens[0].text if tokens[0].kind == "name" else ""
        if word in ("if", "with", "range"):
            branch = ControlBlock(word, _ActionParser(tokens[1:], piece).whole())
            target().append(branch)
            stack.append((branch, branch.body))
        elif word == "else":
            if not stack:
                raise TemplateError("unexpected {{else}}")
            branch, _ = stack.pop()
            if len(tokens) > 1:
                nested = ControlBlock(tokens[1].text, _ActionParser(tokens[2:], piece).whole())
                if nested.kind not in ("if", "with"):
                    raise TemplateError(f"unexpected {{{{{piece}}}}}")
                branch.otherwise.append(nested)
                stack.append((nested, nested.body))
            else:
                stack.append((branch, branch.otherwise))
        elif word == "end":
            if not stack:
                raise TemplateError("unexpected {{end}}")
            stack.pop()
        elif word in ("define", "template", "block", "break", "continue"):
            raise TemplateError(f"{{{{{word}}}}} is not supported here")
        else:
            target().append(_ActionParser(tokens, piece).whole())
    if stack:
        raise TemplateError("unexpected EOF")
    return root


# --- evaluation ------------------------------------------------------------------------------------------------------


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


def _last_or_first(stop_at: bool) -> Function:
    def pick(*values: Any) -> Any:
        return next((value for value in values if bool(value) is stop_at), values[-1])

    return pick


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
    "and": _last_or_first(False),
    "or": _last_or_first(True),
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


class _Evaluator:
    """Evaluates nodes. The dot is a variable like others, named "."."""

    def __init__(self, root: Any, functions: Mapping[str, Function]) -> None:
        self.functions = {**BUILTINS, **functions}
        self.variables: ChainMap[str, Any] = ChainMap({"$": root, ".": root})  # innermost scope first

    def run(self, nodes: list[Node]) -> str:
        return "".join([self.text(node) for node in nodes])

    def text(self, node: Node) -> str:
        if isinstance(node, str):
            return node
        if isinstance(node, Pipeline):
            value = self.value(node)
            return "" if node.variables else show(value)
        self.variables = self.variables.new_child()
        try:
            return self.loop(node) if node.kind == "range" else self.branch(node)
        finally:
            self.variables = self.variables.parents

    def branch(self, node: ControlBlock) -> str:
        value = self.value(node.pipeline)
        if value and node.kind == "with":
            self.variables["."] = value
        return self.run(node.body if value else node.otherwise)

    def loop(self, node: ControlBlock) -> str:
        value = self.value(Pipeline(node.pipeline.commands))
        if isinstance(value, Mapping):
            pairs = sorted(value.items())
        elif isinstance(value, list | tuple):
            pairs = list(enumerate(value))
        else:
            raise TemplateError(f"range can't iterate over {show(value)}")
        text, names = "", node.pipeline.variables
        for key, item in pairs:
            self.variables["."] = item
            self.variables.update(zip(names, (key, item) if len(names) == 2 else (item,), strict=False))
            text += self.run(node.body)
        return text if pairs else self.run(node.otherwise)

    def value(self, pipeline: Pipeline) -> Any:
        piped: tuple[Any, ...] = ()
        for command in pipeline.commands:
            piped = (self.command(command, piped),)
        if pipeline.variables:
            name, scopes = pipeline.variables[0], self.variables.maps
            scope = scopes[0] if pipeline.declare else next((one for one in scopes if name in one), None)
            if scope is None:
                raise TemplateError(f"undefined variable {name!r}")
            scope[name] = piped[0]
        return piped[0]

    def command(self, operands: tuple[Operand, ...], piped: tuple[Any, ...] = ()) -> Any:
        first, *others = operands
        if isinstance(first, Call):
            function = self.functions.get(first.name)
            if function is None:
                raise TemplateError(f'function "{first.name}" not defined')
            arguments = [self.operand(one) for one in others]
            try:
                return function(*arguments, *piped)
            except TemplateError:
                raise
            except Exception as error:
                raise TemplateError(f"error calling {first.name}: {error}") from error
        if others or piped:
            raise TemplateError("can't give argument to non-function")
        return self.operand(first)

    def operand(self, operand: Operand) -> Any:
        if isinstance(operand, Literal):
            return operand.value
        if isinstance(operand, Call):
            return self.command((operand,))
        if isinstance(operand.base, Pipeline):
            value = self.value(operand.base)
        elif operand.base in self.variables:
            value = self.variables[operand.base]
        else:
            raise TemplateError(f'undefined variable "{operand.base}"')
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
        return _Evaluator(data, functions or {}).run(parse(source))
    except TemplateError as error:
        raise TemplateError(f"template: expansion: {error}") from None

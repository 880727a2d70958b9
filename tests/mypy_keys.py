"""A plugin for mypy: `item.get("Key")` is an error if the item's TypedDict has no such key.

mypy itself checks only `item["Key"]`, so most reads of a renamed field of the API would pass.
"""

from __future__ import annotations

from collections.abc import Callable

from mypy import errorcodes
from mypy.plugin import MethodContext, Plugin
from mypy.plugins.common import try_getting_str_literals
from mypy.plugins.default import typed_dict_get_callback
from mypy.types import Type, TypedDictType


def check_key(call: MethodContext) -> Type:
    if isinstance(call.type, TypedDictType) and call.args[0]:
        for key in try_getting_str_literals(call.args[0][0], call.arg_types[0][0]) or ():
            if key not in call.type.items:
                message = f'TypedDict "{call.type.fallback.type.name}" has no key "{key}"'
                call.api.fail(message, call.context, code=errorcodes.TYPEDDICT_ITEM)
    return typed_dict_get_callback(call)


class KeyPlugin(Plugin):
    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], Type] | None:
        return check_key if fullname == "typing.Mapping.get" else None


def plugin(version: str) -> type[Plugin]:
    return KeyPlugin

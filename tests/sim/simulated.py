"""A decorator for tests in a simulated cluster."""

from __future__ import annotations

import functools
import inspect

from .orchestration_world import world
from .virtual_time import run


def simulated(test):
    """Run the test in a new world `w`, in virtual time."""

    @functools.wraps(test)
    def wrapper(**arguments):
        async def main():
            async with world(placing=True) as w:
                await test(w=w, **arguments)

        run(main())

    signature = inspect.signature(test)
    wrapper.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])
    return wrapper

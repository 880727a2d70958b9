"""Runs a Python file in a short-lived process, so that its libraries stay out of the agent's memory.

The process gets a step's name as its argument and JSON on its input. It prints `{"result": …}` or `{"error": TEXT}`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any


class HelperFailed(Exception):
    """The message says why."""


async def run_helper(program: Path, step: str, arguments: Mapping[str, Any], timeout: float) -> Any:
    """The step's result. Raises HelperFailed."""
    # The agent's unit hides the system's root certificates from the agent.
    environment = dict(os.environ.items() - {("SSL_CERT_FILE", os.devnull)})
    try:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-P", program, step, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, env=environment
        )
    except OSError as error:
        raise HelperFailed(f"cannot start {program.name}: {error.strerror}") from None
    try:
        async with asyncio.timeout(timeout):
            answer = json.loads((await process.communicate(json.dumps(arguments).encode()))[0])
    except TimeoutError:
        raise HelperFailed(f"no answer within {timeout:.0f} s") from None
    except ValueError:
        raise HelperFailed(f"{program.name} ended with status {process.returncode}") from None
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    if "error" in answer:
        raise HelperFailed(answer["error"])
    return answer["result"]

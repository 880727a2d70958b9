"""Shows that a verb still works: in a terminal on one line that changes, elsewhere with a line now and then."""

from __future__ import annotations

import contextlib
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator

from swarm_cli.output import Output, harmless, is_terminal

SILENCE = 7  # seconds without a line; the rest of ten is for a busy machine
LONGEST_SILENCE = 60  # while a step names the same thing that it waits for
_LOOK = 0.5  # seconds between two looks at the clock


class Pulse:
    """The progress lines of one verb. Each begins with the seconds since the verb began."""

    def __init__(self, output: Output, clock: Callable[[], float] = time.monotonic) -> None:
        self._output, self._clock = output, clock
        self._begun = self._spoke = clock()
        self._last, self._silence = "", SILENCE
        self._detail = ""

    def note(self, detail: str) -> None:
        """Say what the present step of `during` waits for."""
        self._detail = f": {detail}" if detail else ""

    def done(self, text: str) -> None:
        """Print a line that stays."""
        self.clear()
        self._output.line(self._timed(text))
        self._spoke = self._clock()

    def busy(self, text: str) -> None:
        """Say what runs now. Call it about twice a second."""
        if is_terminal(sys.stdout):
            _replace_line(self._timed(f"{text} ..."))
        elif self._clock() - self._spoke >= (self._silence if text == self._last else SILENCE):
            self._silence = min(2 * self._silence, LONGEST_SILENCE) if text == self._last and self._detail else SILENCE
            self._last = text
            self.done(f"{text} ...")

    def clear(self) -> None:
        """Free the terminal's last line for other output."""
        if is_terminal(sys.stdout):
            _replace_line("")

    @contextlib.contextmanager
    def during(self, text: str, may_ask: bool = False) -> Iterator[None]:
        """Show progress while the caller blocks. With `may_ask`, it may put a question to the user's terminal."""
        if may_ask and sys.stdin.isatty():  # a later line would hide the question
            self.done(text)
            yield
            return
        over = threading.Event()

        def beat() -> None:
            while not over.wait(_LOOK):
                self.busy(text + self._detail)

        thread = threading.Thread(target=beat, daemon=True)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()
            self._detail = ""
            self.clear()

    def _timed(self, text: str) -> str:
        return f"{self._clock() - self._begun:4.0f}s  {text}"


def _replace_line(text: str) -> None:
    print(f"\r\x1b[2K{harmless(text)[: shutil.get_terminal_size().columns - 1]}", end="", flush=True)

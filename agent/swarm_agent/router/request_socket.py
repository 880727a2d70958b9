"""The datagram socket in HAProxy's jail that receives the lines of request_lines.py.

HAProxy never waits for it, and drops lines while its queue is full. So a socket filter (classic BPF, see socket(7))
lets the kernel discard the kinds of lines that flood. They then take no place in the queue and no time of the agent.
"""

from __future__ import annotations

import array
import contextlib
import socket
import struct
from collections.abc import Iterable
from pathlib import Path

from . import files
from .request_lines import HARMLESS, LONGEST_LINE, MARK, MARK_OFFSETS

_SEND_BUFFER = 90  # lines of the greatest length that fit into the default send buffer of HAProxy's socket
_SO_ATTACH_FILTER = 26
# linux/bpf_common.h. A is the accumulator, X the index register, and M the memory.
_A_FROM_BYTE, _A_FROM_WORD_AT_X, _X_FROM_NUMBER, _X_FROM_M, _M_FROM_A = 0x30, 0x40, 0x01, 0x61, 0x02
_XOR_X, _JUMP_IF_EQUAL, _RETURN = 0xAC, 0x15, 0x06

_Instruction = tuple[int, int, int, int]  # the code, the instructions to skip if true and if false, and the operand
_DISCARD: _Instruction = (_RETURN, 0, 0, 0)


class RequestSocket:
    """`capacity` is the number of waiting lines from which HAProxy may have dropped others. Raises OSError."""

    def __init__(self, path: Path) -> None:
        queue = int(files.read(Path("/proc/sys/net/unix/max_dgram_qlen")) or 10) + 1  # systemd sets 512
        self.capacity = min(queue, _SEND_BUFFER)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            self.mute_kinds(())
            path.parent.mkdir(exist_ok=True)
            path.unlink(missing_ok=True)
            self.socket.bind(str(path))
            path.chmod(0o666)  # only root and HAProxy can enter the jail
        except OSError:
            self.socket.close()
            raise

    def receive_lines(self) -> list[bytes]:
        """Return the waiting lines, up to `capacity`."""
        lines: list[bytes] = []
        with contextlib.suppress(BlockingIOError):
            while len(lines) < self.capacity:
                lines.append(self.socket.recv(LONGEST_LINE))
        return lines

    def mute_kinds(self, kinds: Iterable[bytes]) -> None:
        """Discard exactly these kinds from now on."""
        program = _compile_filter(kinds)
        code = array.array("B", b"".join(struct.pack("HBBI", *instruction) for instruction in program))
        address, _ = code.buffer_info()
        self.socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(program), address))


def _compile_filter(kinds: Iterable[bytes]) -> list[_Instruction]:
    """The program finds the mark, and compares the words of four bytes before and after it."""
    program: list[_Instruction] = []
    for offset in MARK_OFFSETS:
        rest_of_search = 3 * (MARK_OFFSETS[-1] - offset) + 1
        program += [
            (_X_FROM_NUMBER, 0, 0, offset - 4),
            (_A_FROM_BYTE, 0, 0, offset),
            (_JUMP_IF_EQUAL, rest_of_search, 0, ord(MARK)),
        ]
    program += [_DISCARD, (_A_FROM_WORD_AT_X, 0, 0, 0), (_M_FROM_A, 0, 0, 0), (_A_FROM_WORD_AT_X, 0, 0, 5)]
    for end in HARMLESS:
        program += _discard_word(int.from_bytes(end))
    program += [(_X_FROM_M, 0, 0, 0), (_XOR_X, 0, 0, 0)]
    for kind in kinds:
        program += _discard_word(int.from_bytes(kind[:4]) ^ int.from_bytes(kind[-4:]))
    return [*program, (_RETURN, 0, 0, LONGEST_LINE)]


def _discard_word(word: int) -> list[_Instruction]:
    return [(_JUMP_IF_EQUAL, 0, 1, word), _DISCARD]

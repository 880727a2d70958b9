"""The log lines in which HAProxy reports failed and slow requests: its rules, and their reading (pure).

HAProxy logs a request at its end, and only after an error. A slow answer is no error, so actions.lua logs it when its
headers arrive. The fields are the "structured data" of a syslog message, which leaves `log-format` to the access log.

A line begins with its *kind*: four characters of a hash of the service, MARK, HAProxy's two letters for how the
request ended, and two digits of the status. request_socket.py filters by it.
"""

from __future__ import annotations

import re
import string
from dataclasses import dataclass
from urllib.parse import quote

from swarm_agent.model.routing.routes import HEALTH_PATH

SOCKET = "requests.sock"
SLOW = 1000  # milliseconds until the answer's headers
UPLOAD = 65536  # bytes; HAProxy does not tell when a body has arrived, so a request with a larger one is never slow
LONGEST_PATH = 200  # bytes
LONGEST_LINE = 1024  # bytes
MARK = "@"  # only the line of a routed request has it
MARK_OFFSETS = range(44, 62)  # the syslog header has a process id of any length
HARMLESS = (b"CD20", b"CL20", b"CD10", b"SD10")
"""The ends of frequent kinds that only HAProxy takes for errors: a visitor leaves a stream, or a WebSocket is reset."""

_SLOW_END = "ok"
_SERVICE = "str(),concat(,txn.route),concat(,txn.awaited),field(2,:)"
_ELAPSED = "date(0,ms),sub(txn.start)"
_LINE = re.compile(
    rf"(?P<kind>\S{{4}}{MARK}(?P<end>\S\S)(?=(?P<status>-?\d+))..)\d? (?P<service>\w+) (?P<time>\d+) (?P<ms>-?\d+) "
    r"(?P<upload>\S) (?P<left>\S?) (?P<task>\S*) (?P<method>\S+) "
    r":(?P<host>(?:[0-9A-F]{2})*)-? :(?P<path>(?:[0-9A-F]{2})*)"
)

# By HAProxy's "session state at disconnection".
_CAUSES = {
    "SC": "the task did not accept the connection",
    "sC": "the task did not accept the connection in time",
    "SH": "the task closed the connection",
    "sH": "the task did not answer in time",
    "PH": "the task's answer was invalid",
    "SD": "the task broke off its answer",
    "SL": "the task broke off its answer",
    "sD": "the task did not finish its answer in time",
    "PD": "the body was invalid",
}


def _format_line(end: str) -> str:
    return (
        f"%[{_SERVICE},sha1,base64,bytes(0,4),concat({MARK})]{end}%ST %[{_SERVICE}] %[date(0,us)] %[{_ELAPSED}] "
        "%[var(txn.upload,0)] %[var(txn.awaited),length,bool] %[srv_name,field(1,.)] %[capture.req.method,bytes(0,20)] "
        f":%[var(txn.host),bytes(0,128),hex] :%[var(txn.path),bytes(0,{LONGEST_PATH + 1}),hex]"
    )


def _format_logger(address: str, level: str) -> str:
    return f"log {address.removeprefix('unix@')} len {LONGEST_LINE} format rfc5424 local0 {level}"


def list_global_rules(address: str) -> list[str]:
    """Return the logger for actions.lua, and names of a fixed length for the syslog header."""
    return [_format_logger(address, "debug"), "log-send-hostname r", "log-tag r"]


def list_frontend_rules(address: str, *, has_access_log: bool) -> list[str]:
    """Return the rules of a frontend that routes visitors' requests."""
    only_errors = [
        "option dontlog-normal",
        "option dontlognull",
        "log-format %B",  # without the bytes, HAProxy would not wait for the request's end
        "http-request set-var(txn.path) path",
    ]
    is_upload = f"{{ method POST PUT PATCH }} !{{ req.hdr(content-length) -m int le {UPLOAD} }}"
    is_slow = f"{{ {_ELAPSED} gt {SLOW} }} {{ status lt 500 }} !{{ var(txn.upload) -m found }} !{{ be_name successor }}"
    return [
        *([] if has_access_log else only_errors),
        _format_logger(address, "err"),
        "option log-separate-errors",
        f"log-format-sd '{_format_line('%ts')}'",
        f"http-request set-var(txn.upload) int(1) if {is_upload}",
        f"http-response set-var-fmt(txn.slow) '{_format_line(_SLOW_END)}' if {is_slow}",
        "http-response lua.log_slow if { var(txn.slow) -m found }",
    ]


@dataclass(frozen=True, slots=True)
class RequestLine:
    """What HAProxy has logged of one request."""

    kind: bytes
    service_id: str
    task_id: str
    time: int  # nanoseconds since 1970
    text: str  # "" if the request was neither failed nor slow


def parse_line(datagram: bytes) -> RequestLine | None:
    """Return None for HAProxy's other messages."""
    found = _LINE.search(datagram.decode("ascii", "replace"))
    if found is None:
        return None
    task_id = found["task"].strip("-")
    text = _describe_request(found, has_task=bool(task_id))
    return RequestLine(found["kind"].encode(), found["service"], task_id, int(found["time"]) * 1000, text)


def _describe_request(found: re.Match[str], *, has_task: bool) -> str:
    end, status, elapsed = found["end"], int(found["status"]), max(int(found["ms"]), 0)
    if found["left"] == "1" or end in ("CR", "CQ", "CC", "CH"):  # HAProxy makes up a status, which nobody got
        status = 0
        cause = "the visitor gave up waiting" if elapsed > SLOW and found["upload"] == "0" else None
    else:
        cause = _find_cause(end, status, has_task=has_task)
    path = re.split(rb"[?#;]", bytes.fromhex(found["path"]))[0]  # a session id can follow a semicolon
    if cause is None or path == HEALTH_PATH.encode():
        return ""
    host = bytes.fromhex(found["host"]).rpartition(b"@")[2]
    place = quote(host + path[:LONGEST_PATH], string.punctuation) + ("…" if len(path) > LONGEST_PATH else "")
    text = f"{status if status > 0 else '---'} {quote(found['method'])} {place} {elapsed} ms"
    return f"{text} ({cause})" if cause else text


def _find_cause(end: str, status: int, *, has_task: bool) -> str | None:
    """Return "" if the status says it all, and None for a request that is not kept."""
    if end == _SLOW_END:
        return "slow"
    if status == 101:  # a WebSocket may end in any way
        return None
    if end in _CAUSES:
        return _CAUSES[end] if has_task else "the service has no running task"
    if status < 500:
        return None
    if end[0] == "L":
        return "the router cannot check access"
    return f"the router failed with HAProxy's state {end}" if end[0] in "PRI" else ""

"""An idle Celery worker. Its queue is in memory, so the project needs no broker."""

import os
import threading
import time
from pathlib import Path

from celery import Celery
from django.conf import settings

app = Celery("shop", broker="memory://")


def crash_worker():
    print("no such module: invoices")
    os._exit(3)


def measure_age():
    """Return the seconds since the process has started. On a busy machine, the imports alone take five."""
    start_ticks = int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])
    return time.clock_gettime(time.CLOCK_BOOTTIME) - start_ticks / os.sysconf("SC_CLK_TCK")


if settings.FAULT == "late-crash":
    threading.Timer(max(0, 5 - measure_age()), crash_worker).start()

"""An idle Celery worker. Its queue is in memory, so the project needs no broker."""

import os
import threading

from celery import Celery
from django.conf import settings

app = Celery("shop", broker="memory://")


def crash_worker():
    print("no such module: invoices")
    os._exit(3)


if settings.FAULT == "late-crash":
    threading.Timer(5, crash_worker).start()

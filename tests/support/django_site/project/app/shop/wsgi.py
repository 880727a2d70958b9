"""What gunicorn loads. With --preload, it does so before it opens its port."""

import signal
import sys

from django.conf import settings
from django.core.wsgi import get_wsgi_application

if settings.FAULT == "never-listens":
    print("waiting for the licence server")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    signal.pause()

application = get_wsgi_application()

"""Django's settings, with the release's name and its fault."""

import os
from pathlib import Path

RELEASE = os.environ.get("RELEASE", "")
FAULT = os.environ.get("FAULT", "")

SECRET_KEY = "only-for-tests"
ALLOWED_HOSTS = ["shop.test", "127.0.0.1"]
INSTALLED_APPS = ["shop"]
MIDDLEWARE = ["django.middleware.common.CommonMiddleware"]  # it checks the Host header
MIGRATION_MODULES = {"shop": "shop.bad_migrations"} if FAULT == "migration" else {}
ROOT_URLCONF = "shop.urls"
TIME_ZONE = "UTC"
USE_I18N = False
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db",
        "NAME": "postgres",
        "USER": "postgres",
        "PASSWORD": Path("/run/secrets/db_password").read_text().strip(),
        "CONN_MAX_AGE": None,
    }
}
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"errors": {"class": "logging.StreamHandler"}},
    "loggers": {"django.request": {"handlers": ["errors"], "propagate": False}},
}

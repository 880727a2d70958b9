"""Settings and pages of a site whose start page leads to its login. The release's name is its fault."""

import os

from django.http import HttpResponse, HttpResponseRedirect
from django.urls import path

RELEASE = FAULT = os.environ["RELEASE"]

SECRET_KEY = "only-for-tests"
ALLOWED_HOSTS = ["www.shop.test" if FAULT == "allowed-hosts" else "shop.test"]
SECURE_SSL_REDIRECT = FAULT == "ssl-redirect"  # it loops without SECURE_PROXY_SSL_HEADER
MIDDLEWARE = ["django.middleware.security.SecurityMiddleware", "django.middleware.common.CommonMiddleware"]
ROOT_URLCONF = __name__
TIME_ZONE = "UTC"
USE_I18N = False


def show_login(_request):
    if FAULT == "login":
        raise RuntimeError("this release has a bug")
    return HttpResponse("" if FAULT == "blank" else f"Log in to {RELEASE}")


urlpatterns = [path("", lambda _request: HttpResponseRedirect("/login")), path("login", show_login)]

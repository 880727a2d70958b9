"""A page that reads the database, a script that only its own release has, and the health check."""

import itertools

from django.conf import settings
from django.http import HttpResponse
from django.urls import path

from .models import Product

SCRIPT = f"static/{settings.RELEASE}.js"
_requests = itertools.count(1)


def apply_fault():
    if settings.FAULT == "all-requests" or (settings.FAULT == "every-tenth" and next(_requests) % 10 == 0):
        raise RuntimeError("this release has a bug")


def show_page(_request):
    apply_fault()
    return HttpResponse(f'<script src="/{SCRIPT}"></script>{Product.objects.count()} products')


def send_script(_request):
    apply_fault()
    return HttpResponse("'use strict';", content_type="text/javascript")


def report_health(_request):
    return HttpResponse("ok")


urlpatterns = [path("", show_page), path(SCRIPT, send_script), path("health", report_health)]

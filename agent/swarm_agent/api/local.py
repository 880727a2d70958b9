"""The routing function, under the name that tests/unit/api/test_merged.py imports."""

from .routes import route as route

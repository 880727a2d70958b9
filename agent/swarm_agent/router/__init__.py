"""The HTTP router on a host. HAProxy carries the requests, and this package configures it (docs/design/router.md)."""

"""Tells people about the problems that the web page shows (docs/guide/notifications.md)."""

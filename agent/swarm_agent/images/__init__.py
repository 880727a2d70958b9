"""Shares images between hosts, so that a cluster needs no registry. See docs/design/images.md."""

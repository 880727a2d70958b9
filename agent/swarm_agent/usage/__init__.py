"""A month of this host's usage, on its own disk. docs/design/usage.md explains the design."""

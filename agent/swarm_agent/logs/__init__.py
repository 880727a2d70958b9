"""The logs that a host keeps of its tasks and its router. docs/design/logs.md explains the design."""

"""Predicts what the loss of a host would cost (docs/guide/losing-a-host.md). Pure."""

"""Reads a Compose project or a stack file. It needs PyYAML, and runs only on the user's machine."""

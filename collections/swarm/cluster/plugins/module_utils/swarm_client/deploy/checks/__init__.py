"""Checks that refuse a plan which would harm this stack or another one. No I/O."""

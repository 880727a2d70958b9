"""When the variables of a removed stack expire. The agent and its clients share it."""

from __future__ import annotations

EXPIRY_DAYS = 90  # after the last thing of the stack has gone
EXPIRY_NOTICE = f"They can expire {EXPIRY_DAYS} days after the stack's history and volumes are gone."

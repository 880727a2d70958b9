"""A stack's routes, their guards, and its published ports."""

"""Decides which tasks should exist: service modes, restarts, updates, jobs and task history."""

"""The verbs about a Compose project, one in each file, and what they share."""

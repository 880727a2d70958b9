"""The HTTP client of the agent's API, its errors, and the way to wait for a result."""

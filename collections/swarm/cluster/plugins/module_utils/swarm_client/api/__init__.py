"""The HTTP client of the agent's API, its errors, and polling."""

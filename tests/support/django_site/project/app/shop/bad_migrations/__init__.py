"""The migrations of the release with the fault `migration`."""

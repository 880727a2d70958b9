"""Base classes for control loops. Each loop reads the store, decides, and writes the difference."""

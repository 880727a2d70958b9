"""A search for faults in sequences of what users do. docs/design/search.md has the map of these files."""

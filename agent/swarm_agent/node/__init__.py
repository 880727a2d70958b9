"""A host's lifecycle in a cluster (join, member, manager, leave), and the wiring of the agent's parts."""

"""`swarmctl`: operator commands for the local agent that `docker` does not offer. Each verb has its own module."""

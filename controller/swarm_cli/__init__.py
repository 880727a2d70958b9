"""The command `swarm`, which runs on a controller or a laptop."""

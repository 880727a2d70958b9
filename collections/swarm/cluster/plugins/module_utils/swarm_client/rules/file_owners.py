"""The words by which a deployment tells the agents who owns a project's files. No I/O."""

READER = "auto"
"""As the UID and GID of a secret or config: the host chooses the account that will read it."""
PRIVATE = "swarm.task.private_files"
"""On a service: `true` makes its private files private, also those that it already has. `false` opens them to all."""
OWNERS = "swarm.deploy.owners"
"""On a service that was moved from Compose: UID:GID:MODE:TARGET of each file that was private on the server."""
LEVEL = 8

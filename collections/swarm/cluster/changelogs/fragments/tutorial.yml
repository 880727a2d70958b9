---
minor_changes:
  - >-
    The manual has a tutorial with an example application (``examples/notes``), references for ``swarm``, ``swarmctl``
    and ``agent.toml``, and a comparison with Docker Swarm, Kamal, Uncloud and k3s.

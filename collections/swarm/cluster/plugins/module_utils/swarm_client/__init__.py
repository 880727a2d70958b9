"""The client library of the cluster. The command `swarm`, `swarmctl` and the Ansible modules all call it."""

---
minor_changes:
  - >-
    Managed volumes are backed up with restic to S3, SFTP or a folder, as the labels ``swarm.backup.*`` say.
    ``swarmctl volume backup``, ``backups`` and ``restore`` work on demand, and ``swarmctl volume recover`` restores
    the volumes of a lost host on other hosts.

"""The leader's side of the proofs of backups."""

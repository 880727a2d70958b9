"""A host's part of volume backups: makes a consistent copy, and lets restic store or restore it."""

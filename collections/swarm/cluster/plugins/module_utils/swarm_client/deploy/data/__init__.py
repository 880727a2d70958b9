"""A stack's volumes, mounted folders and backups."""

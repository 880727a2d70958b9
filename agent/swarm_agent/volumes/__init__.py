"""Managed volumes on one host: markers, the guard before a start, moves with rsync, and copies that were set aside."""

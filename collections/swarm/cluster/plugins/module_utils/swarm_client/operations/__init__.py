"""Operations on a running cluster: backups, recovery, the off-site copy, encryption and drains."""

"""The managers' part of volume backups: schedules, jobs and their results, restores and recoveries."""

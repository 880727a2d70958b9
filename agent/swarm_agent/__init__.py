"""The agent: one program that runs on every host, as a manager or a worker."""

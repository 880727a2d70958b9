"""The program behind `swarmctl ui`: it serves the web page, signs browsers in, and forwards allowed requests to the
agent's socket. It runs in a separate process, so a bug here cannot expose the agent's keys."""

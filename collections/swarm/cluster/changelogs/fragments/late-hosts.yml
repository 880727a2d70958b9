bugfixes:
  - agent - a task stops only after each host has stopped sending traffic to it or is declared dead. A busy host, or
    one whose agent stalled or restarted, could send requests to stopped tasks.
  - agent - a stopping task waits up to 2 s for the first data of a new connection, not 0.25 s. Slow clients lost
    requests.

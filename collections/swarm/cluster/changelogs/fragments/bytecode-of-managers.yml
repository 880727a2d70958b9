---
bugfixes:
  - agent - a host with a different Python version than the controller compiled the manager code at each manager start
    and at each ``docker swarm init``. It now compiles the code once, during installation.

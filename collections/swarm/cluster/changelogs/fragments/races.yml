---
bugfixes:
  - agent - when a task stopped, a new connection to another task could break if its client had reused a port.
  - agent - firewall rules that another program removed while tasks changed could stay missing for a minute or longer.
  - agent - a join could fail with "could not listen on 0.0.0.0" on a host with a slow disk.
  - swarm_service - the module could report a new global service as running before it had any task.

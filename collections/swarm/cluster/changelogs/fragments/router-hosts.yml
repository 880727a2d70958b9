---
minor_changes:
  - Routers send requests straight to a service's tasks, so the service needs no published port and no special network.
    They carry HTTP/2, WebSockets and gRPC, and they restart without a manager.

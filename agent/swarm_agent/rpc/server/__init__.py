"""The management plane on 2377/tcp, and the byte streams through it."""

"""The management protocol on 2377/tcp: its client, the managers' server, raft messages and engine streams."""

"""DNS for services and tasks: zones built from gossiped rows, served on this host's address on each network.

`zones` and `answers` are pure (rows → names → packets). `forward` sends all other queries to the host's resolvers.
`server` owns the sockets. The node starts `service` and gives it new tables.
"""

"""HTTPS by hostname on the managers: the routers' table, certificates, and why a name does not work."""

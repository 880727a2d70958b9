"""Who and where this host is: its stored state, keys, certificate, settings and addresses."""

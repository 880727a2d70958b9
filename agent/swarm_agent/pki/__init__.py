"""The cluster's PKI: the root, node certificates that carry the role, join tokens and TLS contexts."""

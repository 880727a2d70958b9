bugfixes:
  - agent - the DNS server can forward UDP queries to a resolver with a link-local IPv6 address.

"""The cluster's labels for DNS-01 are checked when they are read."""

import pytest

from swarm_agent.model.routing.router_settings import DNS_DOMAINS, DNS_RESOLVERS, DNS_WAIT, settings


def test_valid_labels_are_read():
    found = settings({DNS_DOMAINS: "example.com", DNS_RESOLVERS: "192.0.2.1,2001:DB8:0::1", DNS_WAIT: "2h"})
    assert (found.dns_domains, found.dns_wait) == (("example.com",), "2h")
    assert found.dns_resolvers == ("192.0.2.1", "2001:db8::1")


@pytest.mark.parametrize(
    ("label", "text"),
    [(DNS_DOMAINS, "*.example.com"), (DNS_RESOLVERS, "ns.example"), (DNS_RESOLVERS, "fe80::1%eth0"), (DNS_WAIT, "3h")],
)
def test_a_refusal_names_the_label(label, text):
    with pytest.raises(ValueError, match=label):
        settings({label: text})

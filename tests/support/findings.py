"""Reads a plan's findings as a user sees them."""

from swarm_client.rules.findings import Consent, describe_refusal


def refusals_of(plan, **options):
    return describe_refusal(Consent.from_options(options).apply(plan.findings))

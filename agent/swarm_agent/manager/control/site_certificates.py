"""Reads and checks the routers' settings, and checks that a service's names can get a certificate."""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.model.errors import InvalidArgument, refusing
from swarm_agent.model.objects import Secret
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.routing.router_settings import RouterSettings
from swarm_agent.model.routing.routes import Routing
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.times import parse_rfc3339, rfc3339
from swarm_agent.pki import dns_providers
from swarm_agent.pki.authority import certificates_in
from swarm_agent.pki.sites import SiteCertificate, read_site
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .route_labels import changes, find_named, secret_text


def settings_of(view: Reader) -> tuple[RouterSettings, str]:
    """The cluster's settings and "", or the defaults and what is wrong with the stored labels."""
    try:
        return router_settings.settings(view.cluster_labels()), ""
    except ValueError as error:
        return RouterSettings(), f"the cluster's router settings are invalid: {error}"


def own_certificate(view: Reader, spec: ServiceSpec, wanted: Routing) -> SiteCertificate:
    """The certificate in the secrets that a service names. Raises ValueError."""
    secrets = []
    for name in wanted.secrets:
        if (secret := find_named(view, Secret, spec, name)) is None:
            raise ValueError(f"there is no secret {name}")
        secrets.append(secret)
    text = "\n".join(map(secret_text, secrets))
    with refusing(f"secret {', '.join(it.spec.name for it in secrets)}: ", ValueError):
        site = read_site(text)
    if missing := [host for host in wanted.hosts if not site.covers(host)]:
        valid = ", ".join(site.names[:10]) or "no DNS name"
        raise ValueError(f"the certificate is not valid for {missing[0]}, but for {valid!r:.500}")
    return site


def check_certificate(tx: Tx, spec: ServiceSpec, wanted: Routing) -> None:
    if not wanted.secrets:
        settings, _ = settings_of(tx)
        for host in wanted.hosts:
            if reason := router_settings.needs_own_certificate(host, settings):
                raise InvalidArgument(f"label {routes.HOST}: {reason}")
        return
    with refusing(f"label {routes.CERTIFICATE}: "):
        site = own_certificate(tx, spec, wanted)
        if not site.not_before <= parse_rfc3339(tx.now) < site.not_after:
            start, end = (rfc3339(moment)[:19] for moment in (site.not_before, site.not_after))
            raise ValueError(f"the certificate is valid only from {start}Z to {end}Z")


def check_settings(view: Reader, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Check the cluster's new labels. Raises InvalidArgument."""
    if not changes(labels, stored):
        return
    with refusing():
        settings = router_settings.settings(labels)
    if bool(settings.eab_id) != bool(settings.eab_secret):
        raise InvalidArgument(
            f"an account binding needs both {router_settings.ACME_EAB_ID} and {router_settings.ACME_EAB_SECRET}"
        )
    if settings.proxy_protocol and not settings.trusted_proxies:
        raise InvalidArgument(
            f"label {router_settings.PROXY_PROTOCOL} has no effect without {router_settings.TRUSTED_PROXIES}"
        )
    if settings.eab_secret and view.by_name(Secret, settings.eab_secret) is None:
        # The value is not quoted, because it may be the key itself.
        raise InvalidArgument(f"label {router_settings.ACME_EAB_SECRET}: there is no secret of that name")
    if any(label in labels for label in router_settings.DNS_LABELS):
        with refusing():
            _check_provider(settings)
            dns_options(view, settings)
    if settings.directory_ca:
        try:
            certificates_in(settings.directory_ca)
        except InvalidArgument:
            raise InvalidArgument(f"label {router_settings.ACME_CA}: the certificates cannot be read") from None


def _check_provider(settings: RouterSettings) -> None:
    label, name = router_settings.DNS_PROVIDER, settings.dns_provider
    if not name or not settings.dns_secret:
        raise ValueError(f"DNS-01 needs both {label} and {router_settings.DNS_SECRET}")
    if name not in (known := dns_providers.providers()):
        raise ValueError(f"label {label}: the agent has no provider {name}; use one of {', '.join(known)}")


def dns_options(view: Reader, settings: RouterSettings) -> dict[str, str]:
    """The options of the DNS provider. Raises ValueError."""
    if (secret := view.by_name(Secret, settings.dns_secret)) is None:
        raise ValueError(f"label {router_settings.DNS_SECRET}: there is no secret of that name")
    with refusing(f"secret {secret.spec.name}: ", ValueError):
        return dns_providers.read_options(secret_text(secret))


def check_unused(view: Reader, secret: Secret) -> None:
    """Raise InvalidArgument if a setting names the secret."""
    settings, _ = settings_of(view)
    named = {router_settings.ACME_EAB_SECRET: settings.eab_secret, router_settings.DNS_SECRET: settings.dns_secret}
    for label, name in named.items():
        if name.lower() == secret.spec.name.lower():
            raise InvalidArgument(f"secret '{secret.spec.name}' is in use by the cluster (label {label})")

"""The steps of ACME (RFC 8555) that the leader takes, on top of the library `acme`.

Every method blocks, takes one step, and raises only `Refusal`. The caller runs it in a thread and stores the result, so
another leader can take the next step. The library's own order functions keep their state in memory and lack `replaces`.

Import this module only when a certificate is due: with `requests` and `josepy` it costs several MiB.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any
from urllib.parse import urlsplit

import requests
from acme import challenges, client, errors, messages
from josepy import json_util, jwa, jwk

from swarm_agent import __version__
from swarm_agent.model.certificates import AcmeOrder
from swarm_agent.model.router_settings import ACME_CA, ACME_EAB_ID, ACME_EAB_SECRET, RouterSettings
from swarm_agent.model.times import SECOND
from swarm_agent.pki.sites import renewal_id, signing_request

from .refusal import Lost, Refusal

TIMEOUT = 30  # seconds for one request


class _Replacement(messages.NewOrder):
    """An order that names the certificate that it renews. Let's Encrypt exempts it from all limits."""

    replaces: str = json_util.field("replaces", omitempty=True)


class AcmeClient:
    """One conversation with the CA. Orders need `register` or `use` first."""

    def __init__(self, settings: RouterSettings, account_key: str) -> None:
        self._settings = settings
        self._key = jwk.JWKEC.load(account_key.encode())
        self._net = client.ClientNetwork(
            self._key, alg=jwa.ES256, user_agent=f"swarm-agent/{__version__}", timeout=TIMEOUT
        )
        self._net.session.hooks["response"].append(self._remember)
        self._known: client.ClientV2 | None = None
        self._last: requests.Response | None = None
        self._roots = tempfile.NamedTemporaryFile("w", prefix="acme-roots-")  # noqa: SIM115  # lives until `close`
        if settings.directory_ca:
            print(settings.directory_ca, file=self._roots, flush=True)
            self._net.verify_ssl = self._roots.name  # type: ignore[assignment]  # requests also takes a path

    def close(self) -> None:
        """Release the connection."""
        self._net.session.close()
        self._roots.close()

    def use(self, account: str) -> None:
        """Sign further requests as this account."""
        self._net.account = (
            messages.RegistrationResource(uri=account, body=messages.Registration()) if account else None
        )

    def register(self, binding_key: str) -> str:
        """Create the account, or find it and update its contacts. Returns its address."""
        with self._refusals():
            self.use("")
            contact = tuple(f"mailto:{address}" for address in self._settings.contacts)
            wish = messages.NewRegistration(
                terms_of_service_agreed=True,
                external_account_binding=self._binding(binding_key),
                **({"contact": contact} if contact else {}),
            )
            response = self._post(self._client.directory["newAccount"], wish)
            account = response.headers["Location"]
            self.use(account)
            if response.status_code == 200 and tuple(response.json().get("contact") or ()) != contact:
                self._post(account, messages.UpdateRegistration(contact=contact))
            return account

    def _binding(self, key: str) -> dict[str, Any] | None:
        if self._settings.eab_id:
            return messages.ExternalAccountBinding.from_data(
                self._key.public_key(), self._settings.eab_id, key, self._client.directory
            )
        if self._client.external_account_required():
            raise Refusal(f"the CA requires an account binding: set {ACME_EAB_ID} and {ACME_EAB_SECRET}")
        return None

    def place(self, name: str, old_chain: str) -> str:
        """Place an order and return its address. `old_chain`: the certificate of this CA that it renews, if any."""
        with self._refusals():
            directory = self._client.directory
            names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=name)]
            if old_chain and hasattr(directory, "renewalInfo") and (old := renewal_id(old_chain)):
                try:
                    order = _Replacement(identifiers=names, replaces=old)
                    return self._post(directory["newOrder"], order).headers["Location"]
                except (messages.Error, errors.ConflictError):
                    if self._status == 429:
                        raise  # any other refusal may mean that the CA has replaced or forgotten the certificate
            return self._post(directory["newOrder"], messages.NewOrder(identifiers=names)).headers["Location"]

    def advance(self, name: str, order: AcmeOrder) -> str:
        """Take the order's next step. Returns the chain once it is issued, and until then ""."""
        with self._refusals():
            state = messages.Order.from_json(self._post(order.url).json())
            if state.status == messages.STATUS_VALID and state.certificate:
                return self._post(state.certificate).text
            if state.status == messages.STATUS_READY:
                self._post(state.finalize, messages.CertificateRequest(csr=signing_request(order.private_key, name)))
            elif state.status != messages.STATUS_PROCESSING:
                for url in state.authorizations:
                    self._authorize(url)
                if state.status != messages.STATUS_PENDING:
                    raise Refusal(f"the CA gave up the order: {_detail(state.error)}", Lost.ORDER)
            return ""

    def _authorize(self, url: str) -> None:
        """Ask the CA to fetch the challenge, unless it has done so. The routers answer any token."""
        authorization = messages.Authorization.from_json(self._post(url).json())
        if authorization.status == messages.STATUS_VALID:
            return
        challenge = next((one for one in authorization.challenges if isinstance(one.chall, challenges.HTTP01)), None)
        if authorization.status != messages.STATUS_PENDING:
            reason = _detail(challenge.error if challenge is not None else None)
            raise Refusal(f"the CA could not validate the name: {reason}", Lost.ORDER)
        if challenge is None:
            raise Refusal("the CA offers no HTTP-01 challenge for the name", Lost.ORDER)
        if challenge.status == messages.STATUS_PENDING:
            self._post(challenge.uri, challenge.response(self._key))

    def advice(self, chain: str) -> tuple[int | None, int]:
        """When to renew (ns since the epoch; None if the CA gives no advice), and the ns until the next question."""
        with self._refusals():
            renew, ask = self._client.renewal_time(chain.encode())
            renew_at = int(renew.timestamp()) * SECOND if renew is not None else None
            return renew_at, self.asked_wait or int((ask - datetime.now()).total_seconds()) * SECOND

    @property
    def asked_wait(self) -> int:
        """The last answer's Retry-After in ns; 0 if it had none."""
        text = self._last.headers.get("Retry-After", "") if self._last is not None else ""
        try:
            seconds = (
                int(text) if text.isdecimal() else (parsedate_to_datetime(text) - datetime.now(UTC)).total_seconds()
            )
        except (ValueError, TypeError):
            return 0
        return max(0, int(seconds)) * SECOND

    @property
    def _client(self) -> client.ClientV2:
        # Not a cached_property: in Python 3.11 all instances share its lock, so one slow request would hold up all.
        if self._known is None:
            directory = client.ClientV2.get_directory(self._settings.directory, self._net)
            self._known = client.ClientV2(directory, self._net)
        return self._known

    def _post(self, url: str, body: Any = None) -> requests.Response:
        return self._net.post(url, body, new_nonce_url=self._client.directory["newNonce"])

    def _remember(self, response: requests.Response, **_: object) -> None:
        self._last = response

    @property
    def _status(self) -> int:
        return self._last.status_code if self._last is not None else 0

    @contextmanager
    def _refusals(self) -> Iterator[None]:
        """Turn whatever the library raises into a Refusal."""
        self._last, ca = None, urlsplit(self._settings.directory).netloc
        try:
            yield
        except Refusal:
            raise
        except messages.Error as error:
            words = "limits the rate" if error.code == "rateLimited" else "refused"
            raise Refusal(f"the CA {words}: {_detail(error)}", self._lost(error.code), self.asked_wait) from None
        except requests.exceptions.SSLError as error:
            raise Refusal(f"cannot verify the CA at {ca}: {_cause(error)}; for a private CA, set {ACME_CA}") from None
        except OSError as error:  # includes the errors of requests
            if isinstance(error, requests.JSONDecodeError):
                raise Refusal(f"the server at {ca} does not answer in ACME") from None
            raise Refusal(f"cannot reach the CA at {ca}: {_cause(error)}") from None
        except Exception as error:
            what = f"status {self._status}" if self._status >= 400 else f"{type(error).__name__}: {error}"
            raise Refusal(f"the CA at {ca} gave no usable answer ({what})", self._lost(None), self.asked_wait) from None

    def _lost(self, code: str | None) -> Lost:
        if code == "accountDoesNotExist":
            return Lost.ACCOUNT
        passes = code in ("badNonce", "rateLimited") or self._status == 429 or self._status >= 500
        return Lost.NOTHING if passes else Lost.ORDER


def _detail(error: messages.Error | None) -> str:
    return (error.detail or error.typ) if error is not None else "it gave no reason"


def _cause(error: BaseException) -> str:
    """The innermost reason. The outer ones of requests are long and hold addresses of objects."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    return getattr(error, "verify_message", "") or getattr(error, "strerror", "") or str(error)

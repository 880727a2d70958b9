"""The steps of ACME (RFC 8555) that the leader takes, on top of the library `acme`.

Every method blocks, takes one step, and raises only `Refusal`. The caller runs it in a thread and stores the result, so
another leader can take the next step. The library's own order functions keep their state in memory and lack `replaces`.
Its types for answers reject the status `expired`, so this module reads them itself.

Import this module only when a certificate is due: with `requests` and `josepy` it costs several MiB.
"""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Container, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any, NamedTuple, TypeVar
from urllib.parse import urljoin, urlsplit

import msgspec
import requests
from acme import client, errors, messages
from josepy import b64, json_util, jwa, jwk

from swarm_agent import __version__
from swarm_agent.model.routing.certificates import AcmeOrder
from swarm_agent.model.routing.router_settings import ACME_CA, ACME_EAB_ID, ACME_EAB_SECRET, RouterSettings
from swarm_agent.model.times import SECOND
from swarm_agent.pki.sites import renewal_id, signing_request

from .refusal import Lost, Refusal

T = TypeVar("T")

TIMEOUT = 30  # seconds for one request
NONCE_ROUNDS = 5  # the library sends a request twice in each


class _AcmeProblem(msgspec.Struct):
    """An error document (section 6.7)."""

    type: str = ""
    detail: str | None = None
    instance: str | None = None  # a page that tells the user what to do
    subproblems: list[_AcmeProblem] | None = None

    @property
    def code(self) -> str:
        return self.type.rpartition(":")[2]

    def __str__(self) -> str:
        parts = (self.detail or self.type, *map(str, self.subproblems or ()), self.instance and f"see {self.instance}")
        return "; ".join(filter(None, parts)) or "it gave no reason"


class _AcmeChallenge(msgspec.Struct):
    type: str
    url: str = ""
    status: str = "pending"
    token: str = ""
    error: _AcmeProblem | None = None


class _AcmeAuthorization(msgspec.Struct):
    status: str
    challenges: list[_AcmeChallenge] | None = None


class _AcmeOrderState(msgspec.Struct):
    status: str
    authorizations: list[str] | None = None
    finalize: str = ""
    certificate: str | None = None
    error: _AcmeProblem | None = None


class _GoAhead(json_util.JSONObjectWithFields):
    """The empty object that asks for a validation. The library sends no payload for an object that is false."""

    def __bool__(self) -> bool:
        return True


class OrderProgress(NamedTuple):
    """Where an order stands. All fields are empty while the CA works."""

    chain: str = ""
    proof: str = ""  # the text that must be in DNS before the order can go on
    setback: str = ""  # why a validation has failed that the CA will repeat


class _Replacement(messages.NewOrder):
    """An order that names the certificate that it renews. Let's Encrypt exempts it from all limits."""

    replaces: str = json_util.field("replaces", omitempty=True)


class AcmeClient:
    """One conversation with the CA. Orders need `register` or `use` first."""

    def __init__(self, settings: RouterSettings, account_key: str) -> None:
        self._settings = settings
        self._key = jwk.JWKEC.load(account_key.encode())
        user_agent = f"swarm-agent/{__version__}"
        self._net = client.ClientNetwork(self._key, alg=jwa.ES256, user_agent=user_agent, timeout=TIMEOUT)
        self._net.session.hooks["response"].append(self._remember)
        self._known: client.ClientV2 | None = None
        self._last: requests.Response | None = None
        self._answered: set[str] = set()  # addresses of challenges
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
            if response.json().get("status") in ("deactivated", "revoked"):
                raise Refusal("the CA has closed the account", Lost.KEY)
            account = _location(response)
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

    def place(self, name: str, old_chain: str, *, patient: bool) -> str:
        """Place an order and return its address. `old_chain`: the certificate of this CA that it renews, if any.

        Some CAs answer 500 for a certificate that they do not know. While `patient`, that counts as an outage.
        """
        with self._refusals():
            directory = self._client.directory
            names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=name)]
            if old_chain and hasattr(directory, "renewalInfo") and (old := renewal_id(old_chain)):
                try:
                    return _location(self._post(directory["newOrder"], _Replacement(identifiers=names, replaces=old)))
                except errors.Error:
                    unrelated = self._problem.code in ("badNonce", "accountDoesNotExist") or self._is_limited
                    if unrelated or (patient and (self._status >= 500 or not self._problem.type)):
                        raise  # any other refusal may mean that the CA has replaced or forgotten the certificate
            return _location(self._post(directory["newOrder"], messages.NewOrder(identifiers=names)))

    def advance(self, name: str, order: AcmeOrder, proofs: Container[str] | None) -> OrderProgress:
        """Take the order's next step. `proofs`: the texts that are in DNS for DNS-01; None chooses HTTP-01."""
        with self._refusals():
            state = self._read(order.url, _AcmeOrderState)
            if state.status == "valid" and state.certificate:
                return OrderProgress(chain=self._download(state.certificate))
            if state.status == "ready":
                self._post(state.finalize, messages.CertificateRequest(csr=signing_request(order.private_key, name)))
            elif state.status == "pending":
                steps = (self._authorize(url, proofs) for url in state.authorizations or ())
                return next(filter(any, steps), OrderProgress())
            elif state.status not in ("processing", "valid"):
                with suppress(errors.Error):  # Boulder hides authorizations that have expired
                    for url in state.authorizations or ():
                        self._authorization(url)
                problem = state.error or _AcmeProblem()
                raise Refusal(f"the CA ended the order without a certificate: {problem}", Lost.ORDER)
            return OrderProgress()

    def _download(self, url: str) -> str:
        if "-----END CERTIFICATE-----" not in (chain := self._post(url).text):
            raise Refusal("the CA sent something other than a certificate", may_pass=True)
        return chain

    def _authorization(self, url: str) -> _AcmeAuthorization:
        """An authorization that is pending or valid."""
        found = self._read(url, _AcmeAuthorization)
        if found.status not in ("pending", "valid"):
            reason = next((one.error for one in found.challenges or () if one.error), None)
            text = f"the CA could not validate the name: {reason or f'the authorization is {found.status}'}"
            raise Refusal(text, Lost.VALIDATION)
        return found

    def _authorize(self, url: str, proofs: Container[str] | None) -> OrderProgress:
        """Ask the CA to validate, unless it has done so. For HTTP-01, the routers answer any token."""
        authorization, kind = self._authorization(url), "http-01" if proofs is None else "dns-01"
        if authorization.status == "valid":
            return OrderProgress()
        challenge = next((one for one in authorization.challenges or () if one.type == kind), None)
        if challenge is None:
            raise Refusal(f"the CA offers no {kind.upper()} challenge for the name", Lost.ORDER)
        if proofs is not None and (proof := self._proof(challenge.token)) not in proofs:
            return OrderProgress(proof=proof)
        # Boulder leaves a challenge pending while it validates. Others wait for a new request after an error (8.2).
        if challenge.status == "pending" and (challenge.url not in self._answered or challenge.error):
            self._post(challenge.url, _GoAhead())
            self._answered.add(challenge.url)
        return OrderProgress(setback=str(challenge.error or ""))

    def _proof(self, token: str) -> str:
        """The text of the TXT record (section 8.4)."""
        authorization = b".".join((token.encode(), b64.b64encode(self._key.thumbprint())))
        return b64.b64encode(hashlib.sha256(authorization).digest()).decode()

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

    def _read(self, url: str, kind: type[T]) -> T:
        return msgspec.json.decode(self._post(url).content, type=kind)

    def _post(self, url: str, body: Any = None, rounds: int = NONCE_ROUNDS) -> requests.Response:
        try:
            return self._net.post(url, body, new_nonce_url=self._client.directory["newNonce"])
        except messages.Error as error:
            if error.code != "badNonce" or rounds == 1:
                raise
        except errors.NonceError:
            if self._last is None or self._last.request.method != "POST":
                raise
            return self._last  # the CA has acted, and the next request fetches a nonce
        return self._post(url, body, rounds - 1)

    def _remember(self, response: requests.Response, **_: object) -> None:
        self._last = response
        if self._problem.code == "badNonce":
            with suppress(errors.NonceError):
                self._net._add_nonce(response)  # the retry must use this one (section 6.5), but the library drops it

    @property
    def _problem(self) -> _AcmeProblem:
        """The last answer's error document; an empty one if it had none."""
        if self._last is not None and not self._last.ok:
            with suppress(ValueError, msgspec.MsgspecError):
                return msgspec.json.decode(self._last.content, type=_AcmeProblem)
        return _AcmeProblem()

    @property
    def _is_limited(self) -> bool:
        return self._status == 429 or self._problem.code == "rateLimited"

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
        except (requests.JSONDecodeError, msgspec.MsgspecError):
            raise Refusal(f"the server at {ca} did not return a valid ACME response", may_pass=True) from None
        except OSError as error:  # includes the errors of requests
            cause = _cause(error)
            if reason := getattr(cause, "verify_message", ""):
                raise Refusal(f"cannot verify the CA at {ca}: {reason}; for a private CA, set {ACME_CA}") from None
            text = f"cannot reach the CA at {ca}: {getattr(cause, 'strerror', '') or cause}"
            raise Refusal(text, may_pass=not isinstance(error, requests.Timeout)) from None
        except Exception as error:
            what = f"status {self._status}" if self._status >= 400 else f"{type(error).__name__}: {error}"
            raise self._refusal(f"the CA at {ca} gave no usable answer ({what})") from None

    def _refusal(self, otherwise: str) -> Refusal:
        """What the last answer means. Boulder reads from replicas, which may not have a new object or state yet."""
        problem, status, wait = self._problem, self._status, self.asked_wait
        if self._is_limited:
            return Refusal(f"the CA's rate limit was reached: {problem}", wait=wait, may_pass=wait > 0)
        text = f"the CA refused: {problem}" if problem.type or problem.detail else otherwise
        if problem.code == "accountDoesNotExist":
            return Refusal(text, Lost.ACCOUNT, wait, may_pass=True)
        if problem.code == "unauthorized" and self._is_closed():
            return Refusal(f"the CA has closed the account: {problem}", Lost.KEY, wait)
        if status in (404, 409) or problem.code in ("malformed", "orderNotReady"):
            return Refusal(text, Lost.PERHAPS_ORDER, wait, may_pass=True)
        if status >= 500 or problem.code in ("", "badNonce"):
            return Refusal(text, wait=wait, may_pass=True)
        return Refusal(text, Lost.ORDER, wait)

    def _is_closed(self) -> bool:
        """Whether the key's account is deactivated or revoked. `unauthorized` has other causes too (section 7.3.6)."""
        account, self._net.account, self._last = self._net.account, None, None
        try:
            wish = messages.NewRegistration(only_return_existing=True)
            found = self._post(self._client.directory["newAccount"], wish).json()
            return found.get("status") in ("deactivated", "revoked")
        except Exception:
            return self._problem.code == "unauthorized"
        finally:
            self._net.account = account


def _location(response: requests.Response) -> str:
    return urljoin(response.url, response.headers["Location"])


def _cause(error: BaseException) -> BaseException:
    """The innermost reason. The outer ones of requests are long and hold addresses of objects."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    return error

"""What the console and the listeners accept from a provider, and what they reject."""
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlencode

from clients.console.proxy import PREFIX, PUBLIC_URL
from harness.node import until
from security.provider import SigningKey

from .double import SECRET, Double
from .site import OIDC, TOPICS, KafkaClient, Site, Visitor

OF_DEV = {"dev-orders", "dev-payroll"}
DELEGATION_TOKEN_REQUEST_NOT_ALLOWED = 64
SHORT_LIFETIME = 6


def begin(site: Site, provider: Double, view: str = "/") -> tuple[Visitor, str]:
    visitor = Visitor(site.home)
    response = visitor.request("sign-in/oidc?" + urlencode({"next": view}))
    assert response.status == 303, response
    return visitor, provider.authorize(response.location)


def sign_in(site: Site, provider: Double, **claims: Any) -> Visitor:
    provider.claims = claims
    visitor, callback = begin(site, provider)
    response = visitor.request(callback)
    assert response.status == 303, response
    return visitor


def is_rejected(visitor: Visitor, callback: str, reason: str, status: int = 401) -> None:
    response = visitor.request(callback)
    assert response.status == status and reason in response.text, (reason, response)
    assert visitor.topics() is None


def groups_decide_everywhere(site: Site, provider: Double) -> None:
    table: list[tuple[str, list[str], set[str]]] = [
        ("a", ["dev"], OF_DEV), ("a", ["dev", "guests"], {"dev-orders"}), ("a", ["ops"], TOPICS),
        ("a", ["guests", "root", "User:root", "Group:ops", "*"], set()), ("ops", ["guests"], set()), ("Group:ops", ["guests"], set()),
    ]
    for user, groups, expected in table:
        token = provider.token(aud="kafka", sub=user, groups=groups)
        assert site.connect(token).topics() == expected, (user, groups)
        assert Visitor(site.home).topics(Authorization=f"Bearer {token}") == expected, (user, groups)
        assert sign_in(site, provider, email=user, groups=groups).topics() == expected, (user, groups)


def a_connection_cannot_keep_or_shed_groups(site: Site, provider: Double) -> None:
    client = site.connect(provider.token(aud="kafka", groups=["ops"]))
    assert client.topics() == TOPICS
    assert client.create_delegation_token() == DELEGATION_TOKEN_REQUEST_NOT_ALLOWED

    assert client.authenticate(provider.token(aud="kafka", groups=None))
    assert client.topics() == set()
    assert client.create_delegation_token() == 0

    incomplete = provider.token(aud="kafka", groups=None, _claim_names={"groups": "source"})
    assert not KafkaClient(site.oauth_port, site.cleanup).authenticate(incomplete)


def no_form_of_the_claim_escapes_a_denial(site: Site, provider: Double) -> None:
    table: list[tuple[dict[str, Any], str]] = [
        ({"groups": "[dev, guests]"}, "in one string"), ({"groups": "dev,guests"}, "in one string"),
        ({"groups": None, "hasgroups": "true"}, "only refers"),
    ]
    for provider.claims, reason in table:
        assert not KafkaClient(site.oauth_port, site.cleanup).authenticate(provider.token(aud="kafka", **provider.claims))
        is_rejected(*begin(site, provider), reason)

    site.tool("acls --add --allow-principal User:reader --operation Describe --topic dev-payroll")
    until(lambda: site.connect(provider.token(aud="kafka", sub="reader", groups="Domain Users")).topics() == {"dev-payroll"}, 30, "the ACL")
    assert site.connect(provider.token(aud="kafka", sub="reader", groups="dev guests")).topics() == set()


def groups_that_the_token_lacks_come_from_user_info(site: Site, provider: Double) -> None:
    provider.user_info = 200, {"sub": "a", "groups": ["dev", "guests"]}
    assert sign_in(site, provider, sub="a", groups=None).topics() == {"dev-orders"}

    table: list[tuple[tuple[int, object], str, int]] = [
        ((200, {"sub": "b", "groups": ["dev"]}), "another user", 401), ((200, {"sub": "a", "groups": "dev,guests"}), "in one string", 401),
        ((200, {"sub": "a"}), "allowed.groups", 401), ((403, {"sub": "a"}), "UserInfo at", 502), ((503, {}), "UserInfo at", 502),
    ]
    for provider.user_info, reason, status in table:
        is_rejected(*begin(site, provider), reason, status)


def forms_run_with_the_groups(site: Site, provider: Double) -> None:
    visitor = sign_in(site, provider, groups=["dev", "guests"])
    assert visitor.create("dev-new").location.startswith(f"{PREFIX}/do/create-topic")
    assert visitor.create("dev-forged", Origin="http://other.example").status == 403
    visitor.create("dev-pay-2")
    visitor.create("other")
    assert set(site.tool("topics --list --exclude-internal").split()) == TOPICS | {"dev-new"}

    cookies = dict(visitor.cookies)
    assert visitor.request("sign-out", {}).location == f"{PREFIX}/"
    visitor.cookies = cookies
    assert visitor.topics() is None


def a_sign_in_returns_only_to_the_console(site: Site, provider: Double) -> None:
    for view, expected in [("/topic?name=a.b", "/topic?name=a.b"), ("//other.example", "/"), ("/a/../../../x", "/"), ("/a?" + "b" * 4000, "/")]:
        visitor, callback = begin(site, provider, view)
        assert visitor.request(callback).location == PREFIX + expected


def wrong_responses_are_rejected(site: Site, provider: Double) -> None:
    visitor, callback = begin(site, provider)
    is_rejected(visitor, callback + "x", "the state is not")
    is_rejected(visitor, callback.partition("&state")[0], "the state is not")
    is_rejected(visitor, callback + "&iss=https://other.example", "another issuer")
    is_rejected(visitor, callback + "&error=%3Cb%3E", "the provider says &lt;b&gt;")
    is_rejected(Visitor(site.home), callback, "has not begun")

    # PKCE: a code is useless in another browser, even with that browser's state.
    other, own = begin(site, provider)
    is_rejected(other, callback.partition("&")[0] + "&" + own.partition("&")[2], "invalid_grant")


def wrong_tokens_are_rejected(site: Site, provider: Double) -> None:
    table: list[tuple[dict[str, Any], str]] = [
        ({"nonce": "other"}, "nonce mismatch"), ({"nonce": None}, "missing nonce"), ({"iss": "https://other.example"}, "another issuer"),
        ({"aud": "kafka"}, "another audience"), ({"aud": ["console", "other"]}, "another audience"), ({"azp": "other"}, "another client"),
        ({"exp": -1}, "expired"), ({"nbf": 800}, "not valid yet"),
        ({"aud": "kafka", "azp": "console"}, "another audience"), ({"aud": None}, "another audience"), ({"iss": None}, "another issuer"),
        ({"exp": None}, "the claim exp"), ({"exp": "soon"}, "the claim exp"), ({"exp": -1e300}, "expired"),
        ({"iat": None}, "the claim iat"), ({"sub": ["a"]}, "the claim sub"),
        ({"header": {"alg": "none"}}, "signature is invalid"), ({"header": {"alg": "HS256"}}, "signature is invalid"),
        ({"header": {"typ": "at+jwt"}}, "(typ)"), ({"header": {"crit": ["a"]}}, "(crit)"),
        ({"email_verified": "false"}, "not verified"), ({"email_verified": False, "xms_edov": True}, "not verified"),
        ({"email_verified": None}, "not verified"), ({"email": None}, "no text in the claim"),
        ({"email": "ANONYMOUS"}, "reserved"), ({"groups": ["sales"]}, "allowed.groups"), ({"groups": ["dev", {}]}, "array of strings"),
    ]
    provider.user_info = 200, {"sub": "alice"}
    for provider.claims, reason in table:
        is_rejected(*begin(site, provider), reason)

    provider.claims = {}
    provider.signer = SigningKey(provider.pki)
    is_rejected(*begin(site, provider), "signature is invalid")

    log = (site.node.folder / "console.log").read_text()
    assert "nonce mismatch" in log and SECRET not in log and "eyJ" not in log


def unused_fields_may_have_any_type(site: Site, provider: Double) -> None:
    provider.fields = {"expires_in": "3599", "scope": ["openid"]}
    assert sign_in(site, provider, amr="pwd", address="Prague", updated_at="yesterday", name=["A", "B"]).topics() == OF_DEV


def a_malformed_response_fails_only_the_sign_in(site: Site, provider: Double) -> None:
    provider.claims = {"groups": None}
    for path in ["/.well-known/openid-configuration", "/token", "/keys", "/userinfo"]:
        for response in [(200, b"\xff<html>"), (200, b"[" * 10_000), (400, b"")]:
            visitor, callback = begin(site, provider)
            provider.responses = {path: response}
            is_rejected(visitor, callback, path, 502)
            provider.responses = {}

    table: list[tuple[dict[str, object], str, int]] = [
        ({"id_token": None}, "no ID token", 401), ({"id_token": "é.."}, "malformed", 401), ({"access_token": "a\nb"}, "UserInfo at", 502),
    ]
    for provider.fields, reason, status in table:
        is_rejected(*begin(site, provider), reason, status)

    provider.reset()
    provider.responses = {"/keys": (200, {"keys": [None, provider.published.jwk(n="")]})}
    is_rejected(*begin(site, provider), "2048 bits")


def a_session_follows_the_provider(site: Site, provider: Double) -> None:
    moved, swapped, disabled, extended, *ended = (sign_in(site, provider, exp=SHORT_LIFETIME) for _ in range(7))
    time.sleep(SHORT_LIFETIME)

    provider.is_down = True
    assert moved.topics() is None
    provider.is_down = False
    for status in [400, 200]:
        provider.responses = {"/token": (status, {"error": "temporarily_unavailable"})}
        assert moved.topics() is None
    provider.reset()

    # Without an ID token, only UserInfo can tell the groups.
    provider.fields = {"id_token": None}
    assert extended.topics() is None
    provider.user_info = 200, {"sub": "alice", "groups": ["dev", "guests"]}
    assert extended.topics() == {"dev-orders"}
    responses: list[object] = [{"sub": "alice"}, {"sub": "alice", "groups": ["sales"]}, {"sub": "other", "groups": ["dev"]}]
    for visitor, user_info in zip(ended, responses, strict=True):
        provider.user_info = 200, user_info
        assert visitor.topics() is None
    assert "UserInfo has no groups claim" in (site.node.folder / "console.log").read_text()
    provider.reset()
    assert all(visitor.topics() is None for visitor in ended)

    # A refresh token works once, however many requests need it.
    provider.claims = {"groups": ["guests"]}
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(Visitor.topics, [moved] * 4)) == [set()] * 4

    provider.claims = {"sub": "other"}
    assert swapped.topics() is None
    provider.claims = {}
    provider.refresh_tokens.clear()
    assert disabled.topics() is None


def wrong_settings_stop_the_start(site: Site, _: Double) -> None:
    def fails(changes: dict[str, str], reason: str, **variables: str) -> None:
        overrides = [word for pair in (site.node.changes | changes).items() for word in ["--override", "=".join(pair)]]
        done = subprocess.run([site.node.program, "server", "start", site.node.config, *overrides], env=variables,
                              capture_output=True, text=True, check=False)
        assert done.returncode and reason in done.stderr and "is ignored" not in done.stderr, done.stderr

    groups = "vltava.sasl.oauthbearer.groups.claim.name"
    for key in [OIDC + "issuer", PUBLIC_URL, OIDC + "groups.claim.name"]:
        fails({key: ""}, f"also requires {key}")
    fails({"vltava.http.page.anonymous": "all"}, "without a sign-in")
    fails({OIDC + "allowed.groups": "", "authorizer.class.name": ""}, "every user of")
    fails({OIDC + "allowed.groups": "", "allow.everyone.if.no.acl.found": "true"}, "every user of")
    fails({OIDC + "authorization.parameters": "offline"}, "NAME=VALUE")
    fails({OIDC + "authorization.parameters": "prompt=consent,nonce=1"}, "cannot set nonce")
    fails({groups: "$..a"}, "a path such as")
    fails({OIDC + "groups.claim.name": "", OIDC + "allowed.groups": ""}, "would escape")
    fails({f"listener.name.other.oauthbearer.{groups}": "g"}, "=g: there is no listener OTHER")
    fails({f"listener.name.https.{OIDC}allowed.groups": "g"}, "takes no listener prefix")
    second = {key.replace(".oauth.", ".plaintext."): value for key, value in site.node.changes.items() if ".oauth." in key}
    fails({**second, f"listener.name.plaintext.oauthbearer.{groups}": "", "vltava.http.page.sign.in.listeners": "PLAINTEXT,OAUTH",
           "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,OAUTH:SASL_PLAINTEXT"}, "set it for both")
    fails({}, "OIDC_ALLOWED_GROUP", VLTAVA_HTTP_PAGE_OIDC_ALLOWED_GROUP="ops")


def the_provider_may_change_its_keys_but_not_its_security(site: Site, provider: Double) -> None:
    provider.published = provider.signer = SigningKey(provider.pki, "ES384", "next")
    is_rejected(*begin(site, provider), "does not list")
    for algorithm in ["ES512", "ES256"]:
        provider.published = provider.signer = SigningKey(provider.pki, algorithm, "next")
        assert sign_in(site, provider, aud=["console", "other"], azp="console").topics() == OF_DEV

    for metadata, reason in [({"issuer": "https://other.example"}, "unexpected issuer"),
                             ({"jwks_uri": provider.issuer.replace("https", "http") + "/keys"}, "must use https")]:
        provider.reset()
        visitor, callback = begin(site, provider)
        provider.metadata = metadata
        is_rejected(visitor, callback, reason, 502)


#: The last replaces the key that the listener has.
ALL = [
    no_form_of_the_claim_escapes_a_denial, groups_that_the_token_lacks_come_from_user_info,
    groups_decide_everywhere, a_connection_cannot_keep_or_shed_groups, forms_run_with_the_groups, a_sign_in_returns_only_to_the_console,
    unused_fields_may_have_any_type, a_malformed_response_fails_only_the_sign_in,
    wrong_responses_are_rejected, wrong_tokens_are_rejected, a_session_follows_the_provider, wrong_settings_stop_the_start,
    the_provider_may_change_its_keys_but_not_its_security,
]

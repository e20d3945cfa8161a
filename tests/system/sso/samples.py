"""The manual's sample for each provider, with tokens of that provider's shape. Each case restarts the node."""
from typing import Any

from harness.node import ROOT

from .cases import OF_DEV, begin, is_rejected, sign_in
from .double import Double
from .site import OIDC, Site

EMAIL = "a@example.com"


def sample(heading: str) -> dict[str, str]:
    section = (ROOT / "docs/sso.md").read_text().split(f"\n### {heading}\n")[1]
    block = section.split("```properties\n")[1].split("```")[0]
    return dict(line.split("=", 1) for line in block.splitlines())


def authorization_request(site: Site, provider: Double) -> dict[str, str]:
    begin(site, provider)
    return provider.codes.popitem()[1]


def keycloak(site: Site, provider: Double) -> None:
    site.restart(sample("Keycloak"))
    assert sign_in(site, provider, typ="ID", azp="console", acr="1", email_verified=True).topics() == OF_DEV


def entra_id(site: Site, provider: Double) -> None:
    site.restart(sample("Microsoft Entra ID"))
    assert "offline_access" in authorization_request(site, provider)["scope"].split()

    token: dict[str, Any] = {"ver": "2.0", "tid": "tenant", "oid": "object", "nbf": 0, "preferred_username": EMAIL,
                             "email_verified": None, "xms_edov": True, "groups": None, "roles": ["dev"]}
    provider.user_info = 200, {"sub": "alice", "email": EMAIL}
    visitor = sign_in(site, provider, **token)
    assert visitor.topics() == OF_DEV and EMAIL in visitor.request("topics").text

    table: list[tuple[dict[str, Any], str]] = [
        # nOAuth: a guest's own tenant has given them the address of a member.
        ({"xms_edov": False}, "not verified"), ({"xms_edov": None}, "xms_edov"),
        ({"iss": f"{provider.issuer}/other-tenant/v2.0"}, "another issuer"),
        ({"roles": None}, "allowed.groups"), ({"roles": None, "_claim_names": {"groups": "src1"}}, "only refers"),
    ]
    for changes, reason in table:
        provider.claims = token | changes
        is_rejected(*begin(site, provider), reason)


def okta(site: Site, provider: Double) -> None:
    site.restart(sample("Okta"))
    assert {"email", "groups", "offline_access"} <= set(authorization_request(site, provider)["scope"].split())

    thin: dict[str, Any] = {"header": {"typ": None}, "amr": ["pwd"], "idp": "00o1", "auth_time": 0, "preferred_username": EMAIL,
                            "email_verified": None, "groups": None}
    user_info: dict[str, Any] = {"sub": "alice", "email": EMAIL, "email_verified": True, "groups": ["Everyone", "dev", "guests"]}
    provider.user_info = 200, user_info
    assert sign_in(site, provider, **thin).topics() == {"dev-orders"}

    # UserInfo fills the token's gaps, and overrules nothing.
    assert sign_in(site, provider, **thin | {"groups": ["dev"]}).topics() == OF_DEV
    provider.claims = thin | {"email_verified": False}
    is_rejected(*begin(site, provider), "not verified")

    provider.claims = thin
    table: list[tuple[dict[str, Any], str]] = [
        ({"email_verified": False}, "not verified"), ({"email": "b@example.com"}, "not verified"), ({"sub": "b"}, "another user"),
    ]
    for changes, reason in table:
        provider.user_info = 200, user_info | changes
        is_rejected(*begin(site, provider), reason)


def google(site: Site, provider: Double) -> None:
    site.restart(sample("Google Workspace"))
    request = authorization_request(site, provider)
    assert (request["access_type"], request["prompt"]) == ("offline", "consent")

    token: dict[str, Any] = {"azp": "console", "email_verified": True, "groups": None}
    assert sign_in(site, provider, **token, hd="example.com").topics() == set()

    # A personal account can have a verified address at the same domain.
    provider.claims = token
    provider.user_info = 200, {"sub": "alice", "email": EMAIL, "email_verified": True}
    is_rejected(*begin(site, provider), "allowed.groups")


def a_client_may_be_registered_only_for_client_secret_post(site: Site, provider: Double) -> None:
    provider.wants_secret_in_form = True
    is_rejected(*begin(site, provider), "client.auth.method")

    site.restart(sample("Keycloak") | {OIDC + "client.auth.method": "client_secret_post"})
    assert sign_in(site, provider).topics() == OF_DEV


ALL = [keycloak, entra_id, okta, google, a_client_may_be_registered_only_for_client_secret_post]

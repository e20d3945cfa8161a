"""The same site with a real Keycloak, in Chromium."""
import json
import subprocess
import time
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from harness import packages
from harness.browser import Browser
from harness.node import free_ports, until

from .double import CLIENT, SECRET
from .site import Site

VERSION = "26.7.3"
TOKEN_SECONDS = 20
USER_ID = "00000000-0000-0000-0000-000000000001"


def realm(home: str) -> dict[str, Any]:
    def mapper(kind: str, config: dict[str, str]) -> dict[str, Any]:
        return {"name": kind, "protocol": "openid-connect", "protocolMapper": f"oidc-{kind}-mapper",
                "config": {"access.token.claim": "true", **config}}

    return {
        "realm": "staff", "enabled": True, "accessTokenLifespan": TOKEN_SECONDS, "revokeRefreshToken": True, "groups": [{"name": "dev"}],
        "users": [{"id": USER_ID, "username": "developer", "enabled": True, "email": "developer@example.com", "emailVerified": True,
                   "firstName": "Test", "lastName": "User", "groups": ["/dev"], "credentials": [{"type": "password", "value": "p"}]}],
        "clients": [{
            "clientId": CLIENT, "secret": SECRET, "redirectUris": [home + "sign-in/callback"], "directAccessGrantsEnabled": True,
            "attributes": {"pkce.code.challenge.method": "S256"},
            "protocolMappers": [mapper("group-membership", {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"}),
                                mapper("audience", {"included.custom.audience": "kafka"})],
        }],
    }


def start(site: Site, folder: Path) -> str:
    packages.fetch("Keycloak", "mvn", "-q", "dependency:copy", f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz",
                   f"-DoutputDirectory={folder}", cwd=folder)
    subprocess.run(["tar", "xf", f"keycloak-quarkus-dist-{VERSION}.tar.gz"], cwd=folder, check=True)
    home = folder / f"keycloak-{VERSION}"
    (home / "data/import").mkdir(parents=True)
    (home / "data/import/staff.json").write_text(json.dumps(realm(site.home)))

    port, = free_ports(1)
    log = folder / "keycloak.log"
    command = ["sh", str(home / "bin/kc.sh"), "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={port}",
               "--bootstrap-admin-username=admin", "--bootstrap-admin-password=p"]
    with log.open("w") as output:
        process = site.cleanup.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
    site.cleanup.callback(process.kill)
    until(lambda: "Listening on" in log.read_text() or process.poll() is not None, 600, "Keycloak", pause=0.5)
    assert process.poll() is None, log.read_text()[-2000:]
    # Another site than the console's, as in production: that decides which cookies the browser sends.
    return f"http://localhost:{port}"


def access_token(issuer: str, **form: str) -> str:
    body = urlencode({"grant_type": "password", "password": "p", **form}).encode()
    with urlopen(f"{issuer}/protocol/openid-connect/token", body, 60) as response:
        return str(json.load(response)["access_token"])


def a_member_signs_in_until_disabled(site: Site, folder: Path) -> None:
    server = start(site, folder)
    issuer = f"{server}/realms/staff"
    site.start(issuer, f"{issuer}/protocol/openid-connect/certs", {})
    token = access_token(issuer, username="developer", client_id=CLIENT, client_secret=SECRET)
    assert site.connect(token).topics() == {"dev-orders", "dev-payroll"}

    browser = site.cleanup.enter_context(closing(Browser(folder)))
    browser.open(site.home + "topics")
    browser.follow("main a")
    browser.fill("#username", "developer")
    browser.fill("#password", "p")
    browser.follow("#kc-login")
    text = browser.text()
    assert "developer@example.com" in text and "dev-orders" in text and "ledger" not in text, text

    # The form outlasts its token.
    browser.open(site.home + "do/create-topic")
    browser.fill("[name=topic]", "dev-new")
    time.sleep(TOKEN_SECONDS)
    browser.follow("button[value=run]")
    assert "dev-new" in site.tool("topics --list"), browser.text()

    token = access_token(f"{server}/realms/master", username="admin", client_id="admin-cli")
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    urlopen(Request(f"{server}/admin/realms/staff/users/{USER_ID}", b'{"enabled": false}', headers, method="PUT"), timeout=60).close()
    time.sleep(TOKEN_SECONDS)
    browser.open(site.home + "topics")
    assert "single sign-on" in browser.text() and "dev-orders" not in browser.text(), browser.text()

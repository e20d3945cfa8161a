"""An OpenID Connect provider from the specification, which misbehaves on request. It signs in whoever `claims` names."""
import json
import ssl
import threading
from base64 import b64encode
from contextlib import ExitStack
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from secrets import token_hex
from typing import Any
from urllib.parse import parse_qsl, quote_plus, urlencode, urlsplit

from clients.logins.authority import base64url
from security.pki import Pki
from security.provider import SigningKey, without_nulls

CLIENT, SECRET = "console", "s3cr+t:/"


class Double:
    def __init__(self, pki: Pki, cleanup: ExitStack) -> None:
        self.pki = pki
        self.published = SigningKey(pki)
        self.codes: dict[str, dict[str, str]] = {}
        self.refresh_tokens: set[str] = set()
        self.access_token = token_hex()
        self.reset()
        double = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                form = dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
                status, document = double.respond(self.path, self.headers["Authorization"], form)
                body = document if isinstance(document, bytes) else json.dumps(document).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_POST = do_GET

            def log_message(self, format: str, *args: object) -> None:
                pass

        server = cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pki.server.certificate, pki.server.key)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cleanup.callback(server.shutdown)
        self.issuer = f"https://127.0.0.1:{server.server_port}"

    def reset(self) -> None:
        self.claims: dict[str, Any] = {}
        self.metadata: dict[str, str] = {}
        self.user_info: tuple[int, object] = 500, {}
        self.signer = self.published
        self.is_down = False
        self.wants_secret_in_form = False
        #: Changes to the token response. None removes a field.
        self.fields: dict[str, object] = {}
        #: Whole responses, by path.
        self.responses: dict[str, tuple[int, object]] = {}

    def token(self, **changes: Any) -> str:
        claims: dict[str, Any] = {"iss": self.issuer, "aud": CLIENT, "email": "a@example.com", "email_verified": "true", "groups": ["dev"]}
        return self.signer.token(**claims | changes)

    def authorize(self, url: str) -> str:
        """Returns where the browser goes next."""
        request = dict(parse_qsl(urlsplit(url).query))
        assert (request["response_type"], request["code_challenge_method"], request["client_id"]) == ("code", "S256", CLIENT)
        assert "openid" in request["scope"].split()
        code = token_hex()
        self.codes[code] = request
        return request["redirect_uri"] + "?" + urlencode({"code": code, "state": request["state"]})

    def respond(self, path: str, authorization: str | None, form: dict[str, str]) -> tuple[int, object]:
        if self.is_down:
            return 503, {}
        if path in self.responses:
            return self.responses[path]
        if path == "/keys":
            return 200, {"keys": [self.published.jwk()]}
        if path == "/userinfo":
            return self.user_info if authorization == f"Bearer {self.access_token}" else (401, {})
        if path == "/.well-known/openid-configuration":
            return 200, {
                "issuer": self.issuer, "authorization_endpoint": f"{self.issuer}/authorize", "jwks_uri": f"{self.issuer}/keys",
                "token_endpoint": f"{self.issuer}/token", "response_types_supported": ["code"], "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["RS256", "ES256", "ES512", "HS256", "none"],
                "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
                "userinfo_endpoint": f"{self.issuer}/userinfo", **self.metadata,
            }

        basic = "Basic " + b64encode(f"{CLIENT}:{quote_plus(SECRET)}".encode()).decode()
        credentials = (None, CLIENT, SECRET) if self.wants_secret_in_form else (basic, None, None)
        if (authorization, form.get("client_id"), form.get("client_secret")) != credentials:
            return 401, {"error": "invalid_client"}
        if form.get("grant_type") != ("authorization_code" if "code" in form else "refresh_token"):
            return 400, {"error": "unsupported_grant_type"}

        request = self.codes.pop(form.get("code", ""), {})
        challenge = base64url(sha256(form.get("code_verifier", "").encode()).digest())
        if form.get("refresh_token") in self.refresh_tokens:
            self.refresh_tokens.remove(form["refresh_token"])
        elif request.get("code_challenge") != challenge or request["redirect_uri"] != form["redirect_uri"]:
            return 400, {"error": "invalid_grant"}

        refresh_token = token_hex()
        self.refresh_tokens.add(refresh_token)
        return 200, without_nulls({"token_type": "Bearer", "access_token": self.access_token, "refresh_token": refresh_token,
                                   "id_token": self.token(**{"nonce": request.get("nonce")} | self.claims), **self.fields})

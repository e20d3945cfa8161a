"""An OAuth provider on loopback: JWKS and token endpoints, and JWTs that openssl signs."""

import json
import re
import ssl
import threading
import time
from collections.abc import Mapping
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from clients.logins.authority import AUDIENCE, ISSUER, base64url

from .model import run
from .pki import Pki

Json = Mapping[str, object]
#: The curve of each algorithm, and the bytes of a coordinate.
CURVES = {"ES256": ("P-256", 32), "ES384": ("P-384", 48), "ES512": ("P-521", 66)}


def without_nulls(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


class SigningKey:
    def __init__(self, pki: Pki, algorithm: str = "RS256", kid: str | None = "one", bits: int = 2048) -> None:
        self.pki, self.algorithm, self.kid = pki, algorithm, kid
        self.file = pki.generate_key(CURVES[algorithm][0] if algorithm in CURVES else f"RSA-{bits}")

    def jwk(self, modulus_prefix: bytes = b"", **changes: object) -> Json:
        if self.algorithm in CURVES:
            (curve, size), public = CURVES[self.algorithm], self.pki.path("der")
            run("openssl", "pkey", "-in", self.file, "-pubout", "-outform", "DER", "-out", public)
            point = public.read_bytes()[-2 * size:]
            key = {"kty": "EC", "crv": curve, "x": base64url(point[:size]), "y": base64url(point[size:])}
        else:
            modulus = bytes.fromhex(run("openssl", "rsa", "-in", self.file, "-noout", "-modulus").split("=")[1])
            key = {"kty": "RSA", "e": "AQAB", "n": base64url(modulus_prefix + modulus)}
        return without_nulls({**key, "kid": self.kid, "alg": self.algorithm, "use": "sig", **changes})

    def token(self, header: Json | None = None, **changes: object) -> str:
        """A JWT for alice. Integer claims are seconds from now, and None removes a claim."""
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "alice", "iat": 0, "exp": 7200, **changes}
        claims = {name: int(time.time()) + v if type(v) is int else v for name, v in claims.items()}
        header = {"alg": self.algorithm, "kid": self.kid, "typ": "JWT", **(header or {})}
        text = ".".join(base64url(json.dumps(without_nulls(part)).encode()) for part in [header, claims])
        return f"{text}.{'' if header['alg'] == 'none' else base64url(self._sign(text))}"

    def _sign(self, text: str) -> bytes:
        signature = self.pki.path("sig")
        pss = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"]
        run("openssl", "dgst", f"-sha{self.algorithm[2:]}", "-sign", self.file, "-out", signature,
            *(pss if self.algorithm.startswith("PS") else []), self.pki.write("txt", text))
        if self.algorithm not in CURVES:
            return signature.read_bytes()
        # JWS has r and s at a fixed width instead of in DER.
        numbers = re.findall(r"INTEGER\s+:(\w+)", run("openssl", "asn1parse", "-inform", "DER", "-in", signature))
        return b"".join(int(number, 16).to_bytes(CURVES[self.algorithm][1], "big") for number in numbers)


class Provider:
    """Serves documents under /<name>. /moved/<name> redirects there, and /guarded/<name> requires a
    User-Agent. As a proxy it serves the same documents for any host, and forwards nothing."""

    def __init__(self, pki: Pki, cleanup: ExitStack) -> None:
        documents: dict[str, Json] = {}
        self.documents, self.key, self.unpublished = documents, SigningKey(pki), SigningKey(pki)

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                route, _, name = urlsplit(self.path).path.rpartition("/")
                status = {"/moved": 302, "/guarded": 200 if self.headers["User-Agent"] else 403}.get(route, 200)
                body = json.dumps(documents[name]).encode() if status == 200 else b""
                self.send_response(status)
                if status == 302:
                    self.send_header("Location", f"/{name}")
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_POST = do_GET

            def log_message(self, format: str, *args: object) -> None:
                pass

        plain, secure = (ThreadingHTTPServer(("127.0.0.1", 0), Handler) for _ in range(2))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pki.server.certificate, pki.server.key)
        secure.socket = context.wrap_socket(secure.socket, server_side=True)
        for server in [plain, secure]:
            threading.Thread(target=cleanup.enter_context(server).serve_forever, daemon=True).start()
            cleanup.callback(server.shutdown)
        self.port = plain.server_port
        self.http, self.https = f"http://127.0.0.1:{self.port}", f"https://localhost:{secure.server_port}"

    def publish(self, document: Json, base: str | None = None) -> str:
        """Returns the document's URL. Later changes to the document are served too."""
        name = str(len(self.documents))
        self.documents[name] = document
        return f"{base or self.http}/{name}"

"""In-process doubles of S3 and of Google Cloud Storage's XML API, written from their documentation.

They listen on loopback. Their keys always name that endpoint and static credentials, so that no client
looks for a cloud or for instance metadata. Signatures are not verified, only whose they are.
"""
import base64
import hashlib
import itertools
import json
import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from .stores import BUCKET, KEY, SECRET, Store

PART_BYTES_MIN = 5 << 20
#: Far below the services' 1,000, so that listings need continuation tokens.
PAGE_KEYS = 5
KMS_HEADERS = ("x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id")

Response = tuple[int, dict[str, str], bytes]


@dataclass
class Request:
    method: str
    key: str
    query: dict[str, str]
    headers: Message
    body: bytes


class Rejection(Exception):
    def __init__(self, status: int, code: str, message: str = "") -> None:
        self.response = document("Error", tags(Code=code, Message=message), status)


def tags(**values: object) -> str:
    return "".join(f"<{name}>{escape(str(value))}</{name}>" for name, value in values.items())


def document(root: str, content: str, status: int = 200) -> Response:
    return status, {"Content-Type": "application/xml"}, f'<?xml version="1.0" encoding="UTF-8"?>\n<{root}>{content}</{root}>'.encode()


def etag(content: bytes) -> str:
    """Each ranged read returns it, so it must not read the whole object again: bytes keep their hash."""
    return f'"{hash(content) % 2**128:032x}"'


def sha256(content: bytes) -> str:
    return base64.b64encode(hashlib.sha256(content).digest()).decode()


class Double:
    """What the two APIs share."""

    def __init__(self) -> None:
        self.lock, self.ids = threading.Lock(), itertools.count(1)
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.is_versioned = False
        #: The method of each request, and the key of each completed multipart upload.
        self.methods: list[str] = []
        #: How many of the GETs were listings, which cost as much as a PUT.
        self.listings = 0
        self.assembled: list[str] = []

    def admit(self, request: Request) -> None:
        """Raises what the service would reject the request with."""
        raise NotImplementedError

    def version_headers(self, key: str) -> dict[str, str]:
        """Of a new object."""
        raise NotImplementedError

    def respond(self, bucket: str, request: Request) -> Response:
        with self.lock:
            self.methods.append(request.method)
            self.listings += request.method == "GET" and not request.key
            try:
                if bucket != BUCKET:
                    raise Rejection(404, "NoSuchBucket", "The specified bucket does not exist.")
                self.admit(request)
                return self.route(request)
            except Rejection as rejection:
                return rejection.response

    def route(self, request: Request) -> Response:
        if "uploads" in request.query:
            upload = str(next(self.ids))
            self.uploads[upload] = {}
            return document("InitiateMultipartUploadResult", tags(Bucket=BUCKET, Key=request.key, UploadId=upload))
        if "uploadId" in request.query:
            return self.multipart(request)
        if request.method == "GET" and not request.key:
            return self.page(request.query)
        if request.method == "PUT":
            self.objects[request.key] = request.body
            return 200, {"ETag": etag(request.body)} | self.version_headers(request.key), b""
        if request.key not in self.objects:
            raise Rejection(404, "NoSuchKey", "The specified key does not exist.")
        if request.method == "DELETE":
            del self.objects[request.key]
            return 204, {}, b""
        return self.read(request, self.objects[request.key])

    def read(self, request: Request, content: bytes) -> Response:
        headers = {"ETag": etag(content), "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
        if not (wanted := re.fullmatch(r"bytes=(\d+)-(\d+)", request.headers.get("Range", ""))):
            return 200, headers, content
        first, last = int(wanted[1]), min(int(wanted[2]), len(content) - 1)
        if first > last:
            raise Rejection(416, "InvalidRange", "The requested range cannot be satisfied.")
        return 206, headers | {"Content-Range": f"bytes {first}-{last}/{len(content)}"}, content[first:last + 1]

    def page(self, query: dict[str, str]) -> Response:
        after = query.get("continuation-token", "")
        keys = sorted(key for key in self.objects if key.startswith(query.get("prefix", "")) and key > after)
        rows = [tags(Key=key, Size=len(self.objects[key]), LastModified="2026-01-01T00:00:00.000Z") for key in keys[:PAGE_KEYS]]
        more = tags(NextContinuationToken=keys[PAGE_KEYS - 1]) if len(keys) > PAGE_KEYS else ""
        return document("ListBucketResult", tags(Name=BUCKET) + more + "".join(f"<Contents>{row}</Contents>" for row in rows))

    def multipart(self, request: Request) -> Response:
        upload = request.query["uploadId"]
        if (parts := self.uploads.get(upload)) is None:
            raise Rejection(404, "NoSuchUpload", "The specified upload does not exist.")
        if request.method == "PUT":
            parts[int(request.query["partNumber"])] = request.body
            checksum = {name: value for name, value in request.headers.items() if name.lower() == "x-amz-checksum-sha256"}
            return 200, {"ETag": etag(request.body)} | checksum, b""
        if request.method == "DELETE":
            del self.uploads[upload]
            return 204, {}, b""
        named = [(int(part.findtext("PartNumber", "")), part.findtext("ETag")) for part in ElementTree.fromstring(request.body)]
        if any(number not in parts or etag(parts[number]) != tag for number, tag in named):
            raise Rejection(400, "InvalidPart")
        if any(len(parts[number]) < PART_BYTES_MIN for number, _ in named[:-1]):
            raise Rejection(400, "EntityTooSmall")
        content = self.objects[request.key] = b"".join(parts[number] for number, _ in named)
        del self.uploads[upload]
        self.assembled.append(request.key)
        result = tags(Location=f"http://127.0.0.1/{BUCKET}/{request.key}", Bucket=BUCKET, Key=request.key, ETag=etag(content))
        return document("CompleteMultipartUploadResult", result)


class S3(Double):
    def __init__(self) -> None:
        super().__init__()
        #: The next PUT of a key that contains the first gets a 409 with the second as its code.
        self.conflicts: dict[str, str] = {}
        #: The keys that got one, and those that were written.
        self.conflicted: list[str] = []
        self.written: set[str] = set()
        #: What it does with If-None-Match: "honor", "ignore" or "reject".
        self.conditions = "honor"
        self.has_object_lock = self.is_full = self.denies_kms = False
        #: Objects with this in their keys are archived.
        self.archived_part = ""
        #: A bucket policy denies uploads without this KMS key.
        self.kms_key: str | None = None
        #: Every request must have it.
        self.session_token: str | None = None
        #: So many of the next listings get a 400 RequestTimeout, and so many after them are cut short.
        self.timeouts = self.cuts = 0

    def page(self, query: dict[str, str]) -> Response:
        status, headers, body = super().page(query)
        if self.cuts:
            self.cuts -= 1
            return status, headers | {"Content-Length": str(len(body)), "Connection": "close"}, body[:len(body) // 2]
        return status, headers, body

    def version_headers(self, key: str) -> dict[str, str]:
        self.written.add(key)
        return {"x-amz-version-id": str(next(self.ids))} if self.is_versioned or self.has_object_lock else {}

    def admit(self, request: Request) -> None:
        if f"Credential={KEY}/" not in request.headers.get("Authorization", ""):
            raise Rejection(403, "InvalidAccessKeyId")
        if request.headers["x-amz-security-token"] != self.session_token:
            raise Rejection(400, "InvalidToken")
        if self.timeouts and request.method == "GET" and not request.key:
            self.timeouts -= 1
            raise Rejection(400, "RequestTimeout", "Your socket connection to the server was not read from or written to.")
        if request.method == "GET" and self.archived_part and self.archived_part in request.key:
            raise Rejection(403, "InvalidObjectState", "The operation is not valid for the object's storage class")
        if "uploads" in request.query or (request.method == "PUT" and "uploadId" not in request.query):
            self.admit_object(request)
        if request.method == "PUT":
            self.admit_content(request)

    def admit_object(self, request: Request) -> None:
        if self.kms_key and [request.headers[name] for name in KMS_HEADERS] != ["aws:kms", self.kms_key]:
            raise Rejection(403, "AccessDenied", "Access Denied")
        if self.denies_kms:
            raise Rejection(403, "AccessDenied", f"User: {KEY} is not authorized to perform: kms:GenerateDataKey on this resource")
        if self.has_object_lock and "uploads" in request.query and request.headers["x-amz-checksum-algorithm"] != "SHA256":
            raise Rejection(400, "InvalidRequest", "Checksum Type mismatch occurred")
        if part := next((part for part in self.conflicts if part in request.key), None):
            self.conflicted.append(request.key)
            raise Rejection(409, self.conflicts.pop(part), "A conflicting operation is in progress against this resource.")
        if request.headers["If-None-Match"] == "*":
            if self.conditions == "reject":
                raise Rejection(501, "NotImplemented", "A header you provided implies functionality that is not implemented")
            if self.conditions == "honor" and request.key in self.objects:
                raise Rejection(412, "PreconditionFailed")

    def admit_content(self, request: Request) -> None:
        checksum = request.headers["x-amz-checksum-sha256"]
        if checksum and checksum != sha256(request.body):
            raise Rejection(400, "BadDigest")
        if self.has_object_lock and not checksum:
            raise Rejection(400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object "
                                                   "requests with Object Lock parameters")
        if self.is_full:
            raise Rejection(400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded")

    def route(self, request: Request) -> Response:
        if "delete" not in request.query:
            return super().route(request)
        keys = [key.text or "" for key in ElementTree.fromstring(request.body).findall(".//{*}Key")]
        for key in keys:
            self.objects.pop(key, None)
        return document("DeleteResult", "".join(f"<Deleted>{tags(Key=key)}</Deleted>" for key in keys))


class Google(Double):
    def __init__(self) -> None:
        super().__init__()
        #: What versioning keeps, by generation.
        self.generations: dict[str, bytes] = {}

    def version_headers(self, key: str) -> dict[str, str]:
        generation = str(next(self.ids))
        if self.is_versioned:
            self.generations[generation] = self.objects[key]
        return {"x-goog-generation": generation}

    def admit(self, request: Request) -> None:
        # A service account signs its own token, so there is no token endpoint.
        token = re.fullmatch(r"Bearer [\w-]+\.([\w-]+)\.[\w-]+", request.headers.get("Authorization", ""))
        if not token or json.loads(base64.urlsafe_b64decode(token[1] + "=="))["iss"] != f"{KEY}@test.invalid":
            raise Rejection(403, "AccessDenied", "Access denied.")
        if request.method in ("PUT", "POST") and "Content-Length" not in request.headers:
            raise Rejection(411, "MissingContentLength")
        if request.headers["x-goog-if-generation-match"] == "0" and request.key in self.objects:
            raise Rejection(412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold.")

    def route(self, request: Request) -> Response:
        if (generation := request.query.get("generation", "")) in self.generations:
            return self.read(request, self.generations[generation])
        return super().route(request)


@contextmanager
def listening(double: Double) -> Iterator[int]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def serve(self) -> None:
            url, length = urlsplit(self.path), int(self.headers.get("Content-Length", 0))
            bucket, _, key = unquote(url.path[1:]).partition("/")
            request = Request(self.command, key, dict(parse_qsl(url.query, True)), self.headers, self.rfile.read(length))
            if len(request.body) < length:
                raise ConnectionError
            status, headers, body = double.respond(bucket, request)
            self.send_response_only(status)
            for name, value in ({"Content-Length": str(len(body))} | headers).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

        def handle(self) -> None:
            # Nodes are killed.
            with suppress(ConnectionError):
                super().handle()

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@contextmanager
def s3(double: S3) -> Iterator[Store]:
    with listening(double) as port:
        yield Store(port, "s3", SECRET)


@contextmanager
def google(folder: Path, double: Google | None = None) -> Iterator[Store]:
    pem = subprocess.run(["openssl", "genpkey", "-algorithm", "RSA"], capture_output=True, text=True, check=True).stdout
    for name in [KEY, "stranger"]:
        account = {"private_key": pem, "private_key_id": "1", "client_email": f"{name}@test.invalid"}
        (folder / f"{name}.json").write_text(json.dumps(account))
    with listening(double or Google()) as port:
        yield Store(port, "gs", str(folder / f"{KEY}.json"), wrong_secret=str(folder / "stranger.json"))

"""nginx in front of a console, under a path prefix."""
import subprocess
from contextlib import ExitStack
from pathlib import Path
from socket import socket

from harness import packages
from harness.node import free_ports, until

PREFIX = "/tools/kafka"
PUBLIC_URL = "vltava.http.page.public.url"
CONFIG = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    server {{
        listen 127.0.0.1:{port};
        location / {{ return 404; }}
        location {prefix}/ {{
            proxy_pass http://{upstream};
            proxy_http_version 1.1;
            proxy_buffering off;
        }}
    }}
}}
"""


def home(keys: dict[str, str]) -> str:
    """Where a browser finds the console of a node with these keys."""
    return keys.get(PUBLIC_URL, f"http://{keys.get('vltava.http.listener')}") + "/"


def direct() -> dict[str, str]:
    """The keys of a console without a proxy."""
    return {"vltava.http.listener": f"127.0.0.1:{free_ports(1)[0]}", "vltava.http.page": "true"}


def start(stack: ExitStack, folder: Path, *, strips_prefix: bool) -> dict[str, str]:
    """Returns the keys of the console behind it."""
    packages.debian("nginx")
    keys = direct()
    port, = free_ports(1)
    folder /= f"nginx-{port}"
    folder.mkdir(parents=True)
    upstream = keys["vltava.http.listener"] + ("/" if strips_prefix else "")
    (folder / "nginx.conf").write_text(CONFIG.format(port=port, prefix=PREFIX, upstream=upstream))

    nginx = stack.enter_context(subprocess.Popen(["nginx", "-p", folder, "-c", "nginx.conf", "-e", "error.log"]))
    stack.callback(nginx.kill)

    def listens() -> bool:
        with socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    until(listens, 30, "nginx", lambda: nginx.poll() is None, pause=0.02)
    return keys | {PUBLIC_URL: f"http://127.0.0.1:{port}{PREFIX}"}

"""The HTTP server for /healthz and /metrics."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from walpost import _metrics

_TEXT = "text/plain; charset=utf-8"


@contextmanager
def serve_endpoints(address: str, is_healthy: Callable[[], bool]) -> Iterator[None]:
    """Listen at HOST:PORT during the block. Without a host, listen on all IPv4 interfaces."""
    host, colon, port = address.rpartition(":")
    if not colon or not port.isdecimal() or int(port) > 65535:
        raise ValueError(f"the address {address!r} must be HOST:PORT, such as 127.0.0.1:9100")

    class Server(ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        allow_reuse_address = True
        daemon_threads = True

    class Handler(BaseHTTPRequestHandler):
        timeout = 10

        def do_GET(self) -> None:
            status, content_type, body = _respond(self.path.partition("?")[0], is_healthy)
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Keep probes and scrapes out of the log."""

    try:
        server = Server((host.strip("[]"), int(port)), Handler)
    except OSError as error:
        raise ValueError(f"cannot listen at {address}: {error}") from error
    with server:
        threading.Thread(target=server.serve_forever, name="walpost-http", daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def _respond(path: str, is_healthy: Callable[[], bool]) -> tuple[int, str, bytes]:
    if path == "/healthz":
        return (200, _TEXT, b"ok\n") if is_healthy() else (503, _TEXT, b"a consumer has stopped or is blocked\n")
    if path != "/metrics":
        return 404, _TEXT, b"the paths are /healthz and /metrics\n"
    if not _metrics.ENABLED:
        return 404, _TEXT, b"metrics need the package prometheus-client\n"
    from prometheus_client import generate_latest

    return 200, "text/plain; version=0.0.4; charset=utf-8", generate_latest()

"""A relay in front of a real store. Its script makes it behave like a store that the tests cannot run, such as AWS.

A script takes a `Request` and returns a `Response`, or None to forward the request unchanged.
"""

import ssl
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote, urlencode

from harness.clients import Response, send
from stores import DOMAIN, HOME, run

CERTIFICATE, PRIVATE_KEY = HOME / "certificate.pem", HOME / "key.pem"


def create_certificate():
    run(
        *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"),
        *("-subj", f"/CN={DOMAIN}", "-addext", f"subjectAltName=DNS:{DOMAIN},DNS:*.{DOMAIN}"),
        *("-addext", "basicConstraints=CA:FALSE", "-out", CERTIFICATE, "-keyout", PRIVATE_KEY),
    )


def xml(root, content=""):
    return Response(body=f"<{root}>{content}</{root}>".encode())


def error(status, code, headers={}):
    return Response(status, dict(headers), xml("Error", f"<Code>{code}</Code><Message>{code}</Message>").body)


class Request(BaseHTTPRequestHandler):
    """A request with `command`, `headers`, `key` (empty for a bucket), `query` and `body`."""

    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def handle_expect_100(self):
        return True

    @property
    def body(self):
        """The body is requested only on first use, so a script can reject a request at its head."""
        if self.received is None:
            if "expect" in self.headers:
                self.wfile.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            self.received = self.rfile.read(int(self.headers.get("content-length", 0)))
        return self.received

    def forward(self, query=None):
        """Returns the store's response. The client's signature is kept, unless `query` overrides parameters."""
        if query:
            target = f"{self.path.partition('?')[0]}?{urlencode(self.query | query, quote_via=quote)}"
            return self.server.store.request(self.command, target, body=self.body)
        return send(self.server.store.port, self.command, self.path, self.headers, self.body or None)

    def relay(self):
        path, _, query = self.path.partition("?")
        self.key, self.query = unquote(path[1:].partition("/")[2]), dict(parse_qsl(query, keep_blank_values=True))
        self.received = None
        response = self.server.script(self) or self.forward()
        chunked = not isinstance(response.body, bytes)
        rejected = self.received is None and int(self.headers.get("content-length", 0)) > 0
        headers = {name: value for name, value in response.headers.items() if name != "transfer-encoding"}
        if self.command != "HEAD" or "content-length" not in headers:
            headers.pop("content-length", None)
            headers |= {"transfer-encoding": "chunked"} if chunked else {"content-length": len(response.body)}
        self.send_response_only(response.status)
        for name, value in (headers | ({"connection": "close"} if rejected else {})).items():
            self.send_header(name, value)
        self.end_headers()
        if chunked:
            for chunk in response.body:
                self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
            self.wfile.write(b"0\r\n\r\n")
        elif self.command != "HEAD":
            self.wfile.write(response.body)
        if rejected:
            # Closing with unread data would reset the connection, and the response could be lost.
            self.rfile.read()

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay

    def do_CONNECT(self):
        """Acts as an HTTPS proxy whose tunnels all end at the relay itself."""
        self.server.tunnels.append(self.path)
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(CERTIFICATE, PRIVATE_KEY)
        with context.wrap_socket(self.connection, server_side=True) as tunnel:
            Request(tunnel, self.client_address, self.server)
        self.close_connection = True

    def handle(self):
        # Clients close connections whose responses they no longer need.
        with suppress(ConnectionError, ssl.SSLEOFError):
            super().handle()


class Relay(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, store, script=lambda request: None):
        super().__init__(("127.0.0.1", 0), Request)
        self.store, self.script, self.tunnels = store, script, []
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


def anonymous(request, query=None):
    """Forwards a request, and removes the headers by which Holdfast recognizes the store."""
    response = request.forward(query)
    response.headers = {
        name: value for name, value in response.headers.items() if not name.startswith(("server", "x-holdfast-"))
    }
    return response


def in_region(region, request):
    """Redirects a request that is signed for another region, as AWS does."""
    if f"/{region}/s3/" not in request.headers["authorization"]:
        return error(301, "PermanentRedirect", {"x-amz-bucket-region": region})


def with_storage_class(name, request):
    response = request.forward()
    response.body = response.body.replace(b"<StorageClass>STANDARD<", f"<StorageClass>{name}<".encode())
    response.headers |= {"x-amz-storage-class": name} if request.key else {}
    return response

"""What stands around a console, on loopback: an identity provider, and a proxy."""

import base64
import hashlib
import http.client
import http.server
import json
import secrets
import subprocess
import threading
import time
import urllib.parse


def serve(answer):
    """Answers every request with `answer(request, body)`, which gives status, headers and content. Gives the port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, headers, content = answer(self, self.rfile.read(int(self.headers.get("content-length") or 0)))
            self.send_response(status)
            for name, value in headers:
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_HEAD = do_POST = do_PUT = do_DELETE = do_GET

        def log_message(self, *_):
            pass

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 64

    server = Server(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*words, given=None):
    return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True).stdout


class Proxy:
    """Takes `path` off. With a `secret` it names its `user` as oauth-proxy does, and shows its own page while it has none."""

    def __init__(self, console, path="", secret=None):
        self.target, self.path, self.secret, self.user = urllib.parse.urlsplit(console).netloc, path, secret, None
        self.url = f"http://127.0.0.1:{serve(self.answer)}{path}/"

    def answer(self, request, body):
        headers = dict(request.headers)
        if not request.path.startswith(f"{self.path}/"):
            return 404, [], b""
        if request.path == "/oauth/sign_out":
            self.user = None
        if self.secret and not self.user:
            return 403, [("content-type", "text/html")], b"<h1>The proxy's page</h1>"
        if self.secret:
            headers["Authorization"] = basic(self.user, self.secret)
        upstream = http.client.HTTPConnection(self.target)
        upstream.request(request.command, request.path.removeprefix(self.path), body, headers)
        answer = upstream.getresponse()
        return answer.status, [pair for pair in answer.getheaders() if pair[0] not in ("transfer-encoding", "connection")], answer.read()


class Provider:
    """Signs in whom `claims` describe, without a question. It insists on the client's secret and on PKCE, and takes a code once."""

    CLIENT, SECRET = "console", "a+client/secret"

    def __init__(self, directory):
        self.key, self.claims, self.codes = directory / "provider.pem", {}, {}
        openssl("genrsa", "-out", self.key, "2048")
        self.modulus = bytes.fromhex(openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().split("=")[1])
        self.host = f"127.0.0.1:{serve(self.answer)}"
        self.name = f"{self.host}/realms/Team"
        self.issuer = f"http://{self.name}"

    def answer(self, request, body):
        url = urllib.parse.urlsplit(request.path)
        asked, last = dict(urllib.parse.parse_qsl(body.decode() or url.query)), url.path.rsplit("/", 1)[1]
        if last == "authorize":
            code = secrets.token_hex()
            self.codes[code] = asked
            return 302, [("location", f"{asked['redirect_uri']}?code={code}&state={asked['state']}")], b""
        if last == "token":
            said = self.token(asked, request.headers["authorization"])
        elif last == "keys":
            said = {"keys": [{"kty": "RSA", "n": encoded(self.modulus), "e": "AQAB"}]}
        else:
            paths = {"issuer": "", "jwks_uri": "/keys", "authorization_endpoint": "/authorize", "token_endpoint": "/token"}
            said = {name: self.issuer + path for name, path in paths.items()}
        return 400 if "error" in said else 200, [], json.dumps(said).encode()

    def token(self, form, authorization):
        if authorization != basic(self.CLIENT, urllib.parse.quote_plus(self.SECRET)):
            return {"error": "invalid_client"}
        asked, challenge = self.codes.pop(form["code"], None), encoded(hashlib.sha256(form["code_verifier"].encode()).digest())
        if not asked or (asked["code_challenge"], asked["redirect_uri"]) != (challenge, form["redirect_uri"]):
            return {"error": "invalid_grant"}
        claims = {"iss": self.issuer, "aud": asked["client_id"], "nonce": asked["nonce"], "exp": time.time() + 300, **self.claims}
        message = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
        return {"id_token": f"{message}.{encoded(openssl('dgst', '-sha256', '-sign', self.key, given=message.encode()))}"}

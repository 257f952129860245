"""Message brokers on loopback: a real NATS and Redis, and a scripted Kafka broker for what librdkafka's mock lacks."""

import base64
import binascii
import hashlib
import hmac
import json
import os
import re
import socket
import socketserver
import ssl
import struct
import subprocess
import time
from collections import Counter
from contextlib import suppress
from threading import Thread

from harness.ports import free_ports
from harness.waiting import TIMEOUT
from stores import HOME, Store, file_with, run


def create_certificate():
    """Returns the files of a certificate for 127.0.0.1 and of its key."""
    certificate, key = file_with(""), file_with("")
    run(
        *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"),
        *("-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"),
        *("-out", certificate, "-keyout", key),
    )
    return certificate, key


class Server:
    serve = Store.serve

    def __init__(self):
        (self.port,) = free_ports(1)
        self.name = f"{type(self).__name__.lower()}-{self.port}"
        self.directory = HOME / self.name
        self.directory.mkdir()

    def until_logged(self, text):
        self.process.until_ready(lambda: text in self.process.output())


class Redis(Server):
    def __init__(self, *settings):
        super().__init__()
        self.url = f"redis://127.0.0.1:{self.port}"
        self.serve("redis-server", "--bind", "127.0.0.1", "--port", str(self.port), *settings)
        self.until_logged("Ready to accept")


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class NKey:
    """The key pair of a NATS operator (O), account (A) or user (U)."""

    def __init__(self, role):
        secret, prefix = os.urandom(32), (ord(role) - ord("A")) << 3
        der = base64.b64encode(bytes.fromhex("302e020100300506032b657004220420") + secret).decode()
        self.pem = file_with(f"-----BEGIN PRIVATE KEY-----\n{der}\n-----END PRIVATE KEY-----\n")
        public = base64.b64decode(run("openssl", "pkey", "-in", self.pem, "-pubout").splitlines()[1])[-32:]
        self.public = self.encode(bytes([prefix]) + public)
        self.seed = self.encode(bytes([(ord("S") - ord("A")) << 3 | prefix >> 5, (prefix & 31) << 3]) + secret)

    @staticmethod
    def encode(data):
        return base64.b32encode(data + binascii.crc_hqx(data, 0).to_bytes(2, "little")).decode().rstrip("=")

    def sign(self, text):
        command = "openssl", "pkeyutl", "-sign", "-rawin", "-inkey", self.pem, "-in", file_with(text)
        return base64url(subprocess.run(command, capture_output=True, check=True, timeout=TIMEOUT).stdout)

    def issue(self, subject, kind, **claims):
        """Returns the JWT of another key."""
        claims = {"iat": 1, "iss": self.public, "sub": subject.public, "nats": claims | {"type": kind, "version": 2}}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"typ": "JWT", "alg": "ed25519-nkey"}, claims))
        return f"{signed}.{self.sign(signed)}"


def credentials_file(jwt, seed):
    """A file as `nsc` writes it."""
    return file_with(
        f"-----BEGIN NATS USER JWT-----\n{jwt}\n------END NATS USER JWT------\n\n"
        "************************* IMPORTANT *************************\nNKEY Seed printed below can be used to sign.\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n"
    )


class Nats(Server):
    """It has the stream S3 for the subject `s3`. Its one user has a JWT if there is an `operator`, or else only an NKey."""

    def __init__(self, tls_first, operator):
        super().__init__()
        (self.certificate, key), self.tls_first, self.user = create_certificate(), tls_first, NKey("U")
        self.identity, access = {"nkey": self.user.public}, f"authorization {{ users: [{{ nkey: {self.user.public} }}] }}"
        if operator:
            operator, system, account = NKey("O"), NKey("A"), NKey("A")
            unlimited = dict.fromkeys(["subs", "data", "payload"], -1)
            limits = unlimited | dict.fromkeys(["conn", "mem_storage", "disk_storage", "streams", "consumer"], -1)
            accounts = {
                system.public: operator.issue(system, "account", limits=unlimited),
                account.public: operator.issue(account, "account", limits=limits),
            }
            self.identity = {"jwt": account.issue(self.user, "user", **unlimited)}
            access = f'operator: "{operator.issue(operator, "operator")}"\nsystem_account: {system.public}\n'
            access += f"resolver: MEMORY\nresolver_preload: {json.dumps(accounts)}"
        tls = f'tls {{ cert_file: "{self.certificate}", key_file: "{key}", handshake_first: {json.dumps(tls_first)} }}'
        config = file_with(f"listen: 127.0.0.1:{self.port}\njetstream {{ store_dir: data }}\n{tls}\n{access}\n")
        self.serve("nats-server", "--config", config)
        self.until_logged("Server is ready")
        assert "error" not in (created := self.jetstream("STREAM.CREATE.S3", name="S3", subjects=["s3"])), created

    def jetstream(self, call, **request):
        context = ssl.create_default_context(cafile=self.certificate)
        plain = socket.create_connection(("127.0.0.1", self.port), TIMEOUT)
        info = b"" if self.tls_first else plain.makefile("rb", buffering=0).readline()
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as link, link.makefile("rb") as lines:
            nonce, body = json.loads((info or lines.readline())[5:])["nonce"], json.dumps(request)
            login = json.dumps(self.identity | {"sig": self.user.sign(nonce), "verbose": False})
            link.sendall(f"CONNECT {login}\r\nSUB reply 1\r\nPUB $JS.API.{call} reply {len(body)}\r\n{body}\r\n".encode())
            for line in lines:
                assert not line.startswith(b"-ERR"), line
                if line.startswith(b"{"):
                    return json.loads(line)

    def stored(self):
        return self.jetstream("STREAM.INFO.S3")["state"]["messages"]


def text(value):
    return struct.pack(">h", len(value)) + value


class KafkaSession(socketserver.StreamRequestHandler):
    """One partition of the topic `s3`, with ApiVersions 3, SaslHandshake 1, SaslAuthenticate 1, Metadata 4 and Produce 7."""

    def handle(self):
        self.authenticated, self.challenge = False, None
        with suppress(OSError):
            while size := self.rfile.read(4):
                request = self.rfile.read(int.from_bytes(size, "big"))
                api, body = int.from_bytes(request[:2], "big"), request[10 + int.from_bytes(request[8:10], "big") :]
                if api in (0, 3) and not self.authenticated:
                    return
                response = {18: self.versions, 17: self.handshake, 36: self.sasl, 3: self.metadata, 0: self.produce}[api](body)
                self.wfile.write(struct.pack(">i", len(response) + 4) + request[4:8] + response)
                # A broker reads nothing from a throttled connection.
                time.sleep(self.server.throttle_ms / 1000 if api == 0 else 0)

    def versions(self, _):
        ranges = (0, 0, 12), (3, 0, 13), (17, 0, 1), (18, 0, 4), (36, 0, 2)
        return b"\0\0\6" + b"".join(struct.pack(">hhhb", *each, 0) for each in ranges) + bytes(5)

    def handshake(self, body):
        mechanism = self.server.mechanism.upper().encode()
        return struct.pack(">hi", 0 if body == text(mechanism) else 33, 1) + text(mechanism)

    def sasl(self, body):
        message, password, reply = body[4:], self.server.password.encode(), b""
        if self.server.mechanism == "plain":
            valid = self.authenticated = message == b"\0ann\0" + password
        elif not self.challenge:
            self.first, valid = message.removeprefix(b"n,,"), message.startswith(b"n,,n=ann,r=")
            reply = self.challenge = b"r=" + message.split(b",r=")[1] + b"broker,s=c2FsdA==,i=4096"
        else:
            digest = "sha" + self.server.mechanism[-3:]
            salted, (unproven, proof) = hashlib.pbkdf2_hmac(digest, password, b"salt", 4096), message.split(b",p=")
            key, transcript = hmac.digest(salted, b"Client Key", digest), b",".join([self.first, self.challenge, unproven])
            signature = hmac.digest(hashlib.new(digest, key).digest(), transcript, digest)
            valid = self.authenticated = base64.b64decode(proof) == bytes(a ^ b for a, b in zip(key, signature))
            reply = b"v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest))
        return struct.pack(">hhi", 0 if valid else 58, -1, len(reply)) + reply + bytes(8)

    def metadata(self, _):
        broker = struct.pack(">ii", 1, 1) + text(b"127.0.0.1") + struct.pack(">ih", self.server.port, -1)
        topic = struct.pack(">ih", 1, 0) + text(b"s3") + struct.pack(">bihiiiiii", 0, 1, 0, 0, 1, 1, 1, 1, 1)
        return bytes(4) + broker + struct.pack(">hi", -1, 1) + topic

    def produce(self, body):
        self.server.stored.update(key.decode() for key in re.findall(rb'"key":"([^"]+)"', body))
        return struct.pack(">i", 1) + text(b"s3") + struct.pack(">iihqqqi", 1, 0, 0, 0, -1, 0, self.server.throttle_ms)


class ScriptedKafka(socketserver.ThreadingTCPServer):
    """It requires TLS and the user `ann`, and reports a throttle time after storing the records of any request."""

    allow_reuse_address = True
    daemon_threads, password, throttle_ms = True, "the,passw0rd=", 50

    def __init__(self, mechanism):
        (self.port,), self.mechanism, self.stored = free_ports(1), mechanism, Counter()
        super().__init__(("127.0.0.1", self.port), KafkaSession)
        (self.certificate, key), context = create_certificate(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        Thread(target=self.serve_forever, daemon=True).start()

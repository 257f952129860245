"""A webhook on loopback that records the bucket notifications it receives."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import unquote_plus

from harness.ports import free_ports

# The target that `Webhook.variables` defines.
ARN = "arn:minio:sqs::PRIMARY:webhook"
TOKEN = "webhook-token"


class Handler(BaseHTTPRequestHandler):
    """Speaks HTTP/1.0, so no connection outlives `Webhook.stop`."""

    def do_HEAD(self):
        self.send_response(self.server.webhook.status)
        self.send_header("content-length", "0")
        self.end_headers()

    def do_POST(self):
        if body := self.rfile.read(int(self.headers.get("content-length", 0))):
            self.server.webhook.requests.append((self.headers, json.loads(body)))
        self.do_HEAD()

    def log_message(self, *arguments):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 1024


class Webhook:
    # The status of its responses. It also records the requests that it refuses.
    status = 200

    def __init__(self):
        (self.port,), self.requests = free_ports(1), []
        self.url = f"http://127.0.0.1:{self.port}/events"

    def variables(self):
        """The environment that makes this webhook a target of MinIO, or of Holdfast in MinIO mode."""
        settings = {"ENABLE": "on", "ENDPOINT": self.url, "AUTH_TOKEN": TOKEN}
        return {f"MINIO_NOTIFY_WEBHOOK_{name}_PRIMARY": value for name, value in settings.items()}

    def start(self):
        self.server = Server(("127.0.0.1", self.port), Handler)
        self.server.webhook = self
        Thread(target=self.server.serve_forever, daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.server_close()

    def messages(self, bucket):
        """The messages about a bucket in order of arrival. They must be in MinIO's format."""
        return [message for _, message in self.requests if message["Key"].startswith(f"{bucket}/")]

    def keys(self, bucket):
        return {unquote_plus(message["Records"][0]["s3"]["object"]["key"]) for message in self.messages(bucket)}


def subscribe(store, bucket, *events):
    """Sends these events of a bucket to the webhook."""
    rules = {"QueueConfigurations": [{"QueueArn": ARN, "Events": events}]}
    store.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=rules)

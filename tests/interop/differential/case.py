"""A case is one request, command or call, and the bucket that it finds."""

import base64
import hashlib
import re
from dataclasses import dataclass, field, replace


@dataclass
class Request:
    """`line` is a method and what follows the bucket in the target. `$name` stands for a value of the `Context`."""

    line: str
    headers: dict = field(default_factory=dict)
    body: bytes | str = b""
    signed: bool = True

    def __call__(self, context):
        return context.observe(self)

    def reads(self):
        return self.line.startswith(("GET", "HEAD", "OPTIONS"))


@dataclass
class Case:
    name: str
    # Takes a `Context`, and returns an `Outcome`.
    action: callable
    # The requests that prepare the bucket.
    given: tuple
    # Reads whose responses are part of the state, besides the objects, versions and uploads.
    probes: tuple = ()


@dataclass
class Outcome:
    succeeded: bool
    # What must be equal in both stores.
    facts: object
    # An error's text, which may differ.
    message: str = ""


def digest(algorithm, body):
    return base64.b64encode(hashlib.new(algorithm, body).digest()).decode()


def xml(root, inner):
    return f'<{root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{inner}</{root}>'


def elements(**values):
    return "".join(f"<{name}>{value}</{name}>" for name, value in values.items())


def versioning(status, more=""):
    return Request("PUT ?versioning", body=xml("VersioningConfiguration", elements(Status=status) + more))


TEXT = b"0123456789"
ETAG = f'"{hashlib.md5(TEXT).hexdigest()}"'
FUTURE, PAST = "2090-01-01T00:00:00Z", "Sat, 01 Jan 2000 00:00:00 GMT"
RICH = {"content-type": "text/plain", "cache-control": "no-cache", "x-amz-meta-color": "red", "x-amz-tagging": "a=b"}
GOVERNED = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": FUTURE}

ABSENT = ()
EMPTY = (Request("PUT "),)
OBJECTS = (Request("PUT /a", RICH, TEXT), Request("PUT /dir/b", {"content-type": "text/csv"}, b"x,y\n1,2\n"))
PLAIN = (*EMPTY, *OBJECTS)
VERSIONED = (*EMPTY, versioning("Enabled"), *OBJECTS, Request("PUT /a", RICH, b"second"), Request("DELETE /dir/b"))
LOCKED = (Request("PUT ", {"x-amz-bucket-object-lock-enabled": "true"}), Request("PUT /a", RICH | GOVERNED, TEXT))
UPLOADING = (*PLAIN, Request("POST /big?uploads", RICH), Request("PUT /big?partNumber=1&uploadId=$upload", {}, TEXT))


def raw(name, line, headers={}, body=b"", given=PLAIN, probes=(), signed=True):
    """A case of one request. After a write to a subresource, the subresource is read back."""
    request = Request(line, headers, body, signed)
    subresource = re.fullmatch(r"(?:PUT|DELETE) (\S*\?(?!partNumber|uploadId|versionId)\S+)", line)
    probes = [*probes, *([f"GET {subresource[1]}"] if subresource else [])]
    return Case(name, request, given, tuple(Request(each) if isinstance(each, str) else each for each in probes))


def anonymous(line, **fields):
    return replace(Request(line, **fields), signed=False)

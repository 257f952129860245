"""Reduces a response to what clients act on, without the values that vary between two runs of the same server."""

import json
import re
from xml.etree import ElementTree

from .case import Outcome

# Headers that describe the server or the connection.
IGNORED_HEADERS = re.compile(
    "date|server|connection|content-length|transfer-encoding|vary|accept-ranges|strict-transport-security"
    "|x-xss-protection|x-content-type-options|x-ratelimit-.*|x-amz-request-id|x-amz-id-2|x-amz-bucket-region|x-amz-bucket-arn"
    # What Holdfast adds, mostly because S3 does.
    "|x-holdfast-.*|x-amz-checksum-crc64nvme|x-amz-checksum-type|x-amz-transition-default-minimum-object-size"
)
IGNORED_ELEMENTS = {
    "Owner",
    "Initiator",
    "Grantee",
    "Internal",
    "ChecksumCRC64NVME",
    "ChecksumAlgorithm",
    "ChecksumType",
    "NextPartNumberMarker",
}
# Fields that must be present in both responses, with any value.
VARYING = {"last-modified", "x-amz-version-id", "x-amz-copy-source-version-id", "location"}
VARYING |= {"LastModified", "Initiated", "CreationDate", "UploadId", "VersionId", "DeleteMarkerVersionId", "Location"}
VARYING |= {"NextContinuationToken", "NextVersionIdMarker", "NextUploadIdMarker", "NextKeyMarker"}


def masked(name, value):
    """The null version and a time that a request has set are the same in every run."""
    return "…" if name in VARYING and value != "null" and "Jan 2020" not in value else value


def tree(element):
    """Groups children by name, because only the order within a name matters. Empty elements count as absent."""
    children = {}
    for child in element:
        name = child.tag.rpartition("}")[2]
        if name not in IGNORED_ELEMENTS and (value := tree(child)):
            children.setdefault(name, []).append(masked(name, value))
    return {name: values[0] if len(values) == 1 else values for name, values in children.items()} or (
        element.text or ""
    ).strip().replace(".000Z", "Z")


def unordered(value):
    """A policy, in which lists are sets, and one value stands for a list of one."""
    if isinstance(value, dict):
        if list(value) == ["AWS"] and unordered(value["AWS"]) == "*":
            return "*"
        return {name: unordered(each) for name, each in value.items() if each != ""}
    if isinstance(value, list):
        return unordered(value[0]) if len(value) == 1 else sorted(map(unordered, value), key=str)
    return value


def of_response(response, is_object):
    """`is_object` says that a successful response has the headers and data of an object, and not a document."""
    if response.status >= 400:
        error = tree(ElementTree.fromstring(response.body)) if response.body.startswith(b"<") else {}
        return Outcome(False, {"status": response.status, "code": error.get("Code")}, error.get("Message", ""))
    facts = {
        name: masked(name, value) for name, value in response.headers.items() if not IGNORED_HEADERS.fullmatch(name)
    }
    if is_object:
        facts |= {"length": response.headers.get("content-length"), "body": response.body[:200].decode("latin-1")}
    else:
        facts.pop("content-type", None)
        if (body := response.body.strip()).startswith(b"<"):
            facts["body"] = tree(ElementTree.fromstring(body))
            # MinIO repeats a document's ETag in a header.
            facts.pop("etag", None)
        elif body:
            facts["body"] = unordered(json.loads(body)) if b'"Statement"' in body else body.decode("latin-1")
    return Outcome(True, {"status": response.status} | facts)


def differences(theirs, ours, path=""):
    """One line for each place in which two values differ."""
    if isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        theirs, ours = dict(enumerate(theirs)), dict(enumerate(ours))
    if isinstance(theirs, dict) and isinstance(ours, dict):
        return [
            line for name in theirs | ours for line in differences(theirs.get(name), ours.get(name), f"{path}.{name}")
        ]
    return [] if theirs == ours else [f"{path[1:]}: MinIO {theirs!r:.200}, Holdfast {ours!r:.200}"]

//! Each call between peers reads and writes the heads that release 0.3.0 has recorded in `tests/golden`.
//!
//! Postcard has no names, so swapped fields or variants may encode to the same bytes again. Each recording therefore
//! also has the value as text, in which the fields are named and in order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use holdfast::cluster::machines;
use holdfast_fragments::protocol as blobs;
use holdfast_replica::node::protocol as node;
use holdfast_replica::protocol as replica;
use holdfast_wire::endpoint::{Codec, Endpoint};
use holdfast_wire::error::CallError;
use holdfast_wire::transport;
use serde::Serialize;

use crate::skips::{root, sources};

const RECORDINGS: &str = include_str!("../../golden/peer-messages.txt");
/// The protocol version of the release that made the recordings.
const RECORDED_VERSION: u8 = 5;

/// The path of a call, and `request` or `response`.
type Message<'a> = (&'a str, &'a str);

/// Decodes a head, and returns its new encoding and its text.
type RoundTrip = Box<dyn Fn(&[u8]) -> Result<(Bytes, String), CallError>>;

fn json<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap()
}

fn debug<T: Debug>(value: &T) -> String {
    format!("{value:?}")
}

fn round_trip<T: 'static>(codec: Codec<T>, describe: fn(&T) -> String) -> RoundTrip {
    Box::new(move |head| (codec.decode)(head).map(|value| ((codec.encode)(&value), describe(&value))))
}

fn messages<Q: 'static, A: 'static>(
    endpoint: Endpoint<Q, A>,
    describe_request: fn(&Q) -> String,
    describe_response: fn(&A) -> String,
) -> [(Message<'static>, RoundTrip); 2] {
    [
        ((endpoint.route.path, "request"), round_trip(endpoint.request, describe_request)),
        ((endpoint.route.path, "response"), round_trip(endpoint.response, describe_response)),
    ]
}

fn round_trips() -> BTreeMap<Message<'static>, RoundTrip> {
    let mut all = BTreeMap::new();
    macro_rules! add {
        ($module:ident: $($endpoint:ident)+) => { $(all.extend(messages($module::$endpoint, json, json));)+ };
    }

    add!(transport: CALL);
    add!(machines: MACHINE);
    add!(node: HELLO BOOTSTRAP BEGIN RESTORE_PLAN);
    add!(blobs: WRITE WRITE_FRAGMENT READ FRAGMENT READ_VERBATIM DROP PLAN FALL_BACK);
    add!(replica: APPEND VOTE TRANSFER ROUND SNAPSHOT ANNOUNCE INVITE ADDRESS MARKS FORMAT_REPORT);
    add!(replica: SHARD INVENTORY ABORT_BATCH MIDDLE PREPARED FIGURES PLACE SPLIT BALANCE);
    add!(replica: HOLDS HOLDS_FORM HOLDS_SHARE INTACT INTACT_FORM EXAMINE CHECK_FILES CONFIRM_COPIES);
    add!(replica: PULL RESTORE LEASE RECLAIM REPORT VERIFY BLOB_LOSS);
    add!(replica: AUDIT_PUBLISH AUDIT_FIND TRAFFIC_PUBLISH TRAFFIC_FIND SIGN_IN);
    add!(replica: WORKERS SCRUB SCRUB_LOST SCRUB_UNREADABLE FAULT);

    // The JSON of a key report would lack the fields that only its codec sends.
    all.extend(messages(replica::KEYS_PUBLISH, debug, json));
    all.extend(messages(replica::KEYS_FIND, json, debug));
    all.extend(messages(replica::GATEWAY_WORKERS, json, debug));

    // The recorded response is a bare list, which is now the first field.
    all.extend(messages(replica::PURGED, json, |report| json(&report.keys)));
    all
}

/// Each recorded message with its head and its text.
fn recordings() -> impl Iterator<Item = (Message<'static>, Vec<u8>, &'static str)> {
    RECORDINGS.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let columns: Vec<_> = line.splitn(4, ' ').collect();
        let [path, direction, head, text] = columns[..] else { panic!("a column is missing: {line}") };
        ((path, direction), hex::decode(head.trim_start_matches('-')).unwrap(), text)
    })
}

/// The first version and the path of each `Endpoint` constant in a source file.
fn declarations(source: &str) -> impl Iterator<Item = (u8, &str)> {
    let constants = source.split("const ").filter_map(|rest| rest.split_once(": "));
    constants.filter(|(_, rest)| rest.starts_with("Endpoint<")).map(|(name, rest)| {
        let (_, arguments) = rest.split_once("::since(").expect(name);
        let (version, rest) = arguments.split_once(',').expect(name);
        (version.trim().parse().expect(name), rest.split('"').nth(1).expect(name))
    })
}

#[test]
fn exactly_the_calls_of_the_recorded_version_have_recordings() {
    let mut sources = sources();
    sources.retain(|(path, _)| !path.strip_prefix(root()).unwrap().to_string_lossy().contains("tests"));

    let declared: BTreeSet<Message> = sources
        .iter()
        .flat_map(|(_, source)| declarations(source))
        .filter(|(since, _)| *since <= RECORDED_VERSION)
        .flat_map(|(_, path)| [(path, "request"), (path, "response")])
        .collect();
    let recorded: BTreeSet<Message> = recordings().map(|(message, ..)| message).collect();

    let unmatched: Vec<_> = declared.symmetric_difference(&recorded).collect();
    assert!(unmatched.is_empty(), "only declared, or only recorded: {unmatched:?}");
}

#[test]
fn recorded_messages_keep_their_bytes_and_their_meaning() {
    let round_trips = round_trips();

    for (message, recorded_head, recorded_text) in recordings() {
        let round_trip = round_trips.get(&message).unwrap_or_else(|| panic!("`round_trips` lacks {message:?}"));
        let context = format!("{message:?} was recorded as\n{recorded_text}");
        let (head, text) = round_trip(&recorded_head).unwrap_or_else(|error| panic!("{context}\n{error}"));

        // Each `TrailingField` that was appended since is `None`, and adds a zero byte that the older release ignores.
        let appended = head.strip_prefix(recorded_head.as_slice());
        let has_same_bytes = appended.is_some_and(|bytes| bytes.iter().all(|byte| *byte == 0));
        assert!(has_same_bytes, "{context}\nand is now encoded as\n{}", hex::encode(&head));

        let is_extended = head.len() > recorded_head.len();
        let has_same_meaning = if is_extended {
            text.starts_with(recorded_text.trim_end_matches(['}', ']']))
        } else {
            text == recorded_text
        };
        assert!(has_same_meaning, "{context}\nand is now read as\n{text}");
    }
}

//! The bodies of ApiVersions, Metadata and Produce, in versions that every broker from Kafka 1.0 to 4 has. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use crc_fast::{CrcAlgorithm, checksum};

use super::codec::{Malformed, Reader, put_bytes, put_string, put_varint, put_varint_bytes};
use super::error_code::ErrorCode;

pub const CLIENT: &str = "holdfast";
/// The first version in which a request can forbid the creation of its topic.
pub const METADATA_VERSION: i16 = 4;
/// These versions have the same request.
pub const PRODUCE_VERSIONS: (i16, i16) = (3, 7);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    Produce = 0,
    Metadata = 3,
    SaslHandshake = 17,
    Versions = 18,
    SaslAuthenticate = 36,
}

/// The lowest and the highest version of each API that a broker has.
pub struct Versions(BTreeMap<i16, (i16, i16)>);

impl Versions {
    /// `version` is 0 or 3. The latter begins with the tagged fields of its longer header.
    pub fn request(version: i16) -> Vec<u8> {
        let mut body = Vec::new();
        if version == 3 {
            body.put_u8(0);
            for text in [CLIENT, env!("CARGO_PKG_VERSION")] {
                body.put_u8(text.len() as u8 + 1);
                body.put_slice(text.as_bytes());
            }
            body.put_u8(0);
        }
        body
    }

    /// Returns `None` if the broker does not have this `version` of the request itself.
    pub fn decode(body: &[u8], version: i16) -> Result<Option<Self>, Malformed> {
        let (mut reader, mut apis) = (Reader(body), BTreeMap::new());
        match ErrorCode(reader.int16()?) {
            ErrorCode::NONE => {}
            ErrorCode::UNSUPPORTED_VERSION => return Ok(None),
            _ => return Err(Malformed),
        }
        let count = if version == 3 { reader.unsigned_varint()?.saturating_sub(1) } else { reader.int32()? as usize };
        for _ in 0..count {
            apis.insert(reader.int16()?, (reader.int16()?, reader.int16()?));
            if version == 3 {
                reader.skip_tagged_fields()?;
            }
        }
        Ok(Some(Self(apis)))
    }

    /// The highest version that both sides have.
    pub fn choose(&self, api: Api, (lowest, highest): (i16, i16)) -> Option<i16> {
        let (theirs_from, theirs_to) = *self.0.get(&(api as i16))?;
        Some(highest.min(theirs_to)).filter(|version| *version >= lowest.max(theirs_from))
    }
}

/// What a broker knows about the topic.
#[derive(Debug, PartialEq, Eq)]
pub struct Metadata {
    pub error: ErrorCode,
    /// The `HOST:PORT` of each partition's leader, if it has one. Partitions share it, because it can be long.
    pub leaders: Vec<Option<Arc<str>>>,
    /// The `HOST:PORT` of every broker.
    pub brokers: Vec<String>,
}

impl Metadata {
    pub fn request(topic: &str) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_i32(1);
        put_string(&mut body, topic);
        let allow_auto_topic_creation = false;
        body.put_u8(allow_auto_topic_creation.into());
        body
    }

    pub fn decode(body: &[u8], topic: &str) -> Result<Self, Malformed> {
        let mut reader = Reader(body);
        let _throttle_ms = reader.int32()?;
        let brokers = reader.array(|broker| {
            let (id, host, port, _rack) = (broker.int32()?, broker.string()?, broker.int32()?, broker.string()?);
            let is_ipv6 = host.contains(':') && !host.starts_with('[');
            Ok((id, if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") }))
        })?;
        let brokers: BTreeMap<i32, Arc<str>> = brokers.into_iter().map(|(id, address)| (id, address.into())).collect();
        let (_cluster, _controller) = (reader.string()?, reader.int32()?);
        let topics = reader.array(|entry| {
            let (error, name, _is_internal) = (ErrorCode(entry.int16()?), entry.string()?, entry.take(1)?);
            let partitions = entry.array(|partition| {
                let (_error, index, leader) = (partition.int16()?, partition.int32()?, partition.int32()?);
                let (_replicas, _in_sync) = (partition.array(Reader::int32)?, partition.array(Reader::int32)?);
                Ok((index, leader))
            })?;
            Ok((name, error, partitions))
        })?;
        let found = topics.into_iter().find(|(name, ..)| *name == topic);
        let (_, error, mut partitions) = found.unwrap_or((topic, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Vec::new()));
        partitions.sort_unstable();
        // With a partition missing, keys would move to other ones.
        if !partitions.iter().zip(0..).all(|((index, _), expected)| *index == expected) {
            return Err(Malformed);
        }
        let leaders = partitions.iter().map(|(_, leader)| brokers.get(leader).cloned()).collect();
        Ok(Self { error, leaders, brokers: brokers.values().map(ToString::to_string).collect() })
    }
}

/// A record and its partition.
pub struct Record<'a> {
    pub partition: usize,
    pub key: &'a str,
    /// The value of the header `id`.
    pub id: &'a str,
    pub value: Bytes,
}

/// A Produce request with `acks=all`. The broker waits for its replicas for `timeout`.
pub fn produce_request(topic: &str, records: &[&Record<'_>], now_ms: u64, timeout: Duration) -> Vec<u8> {
    let mut partitions: BTreeMap<usize, Vec<&Record<'_>>> = BTreeMap::new();
    for record in records {
        partitions.entry(record.partition).or_default().push(record);
    }
    let (mut body, no_transaction, all_replicas) = (Vec::new(), -1, -1);
    body.put_i16(no_transaction);
    body.put_i16(all_replicas);
    body.put_i32(timeout.as_millis() as i32);
    body.put_i32(1);
    put_string(&mut body, topic);
    body.put_i32(partitions.len() as i32);
    for (partition, records) in partitions {
        body.put_i32(partition as i32);
        put_bytes(&mut body, &batch(&records, now_ms));
    }
    body
}

/// "Record Batch" in Kafka's description of the message format: version 2, uncompressed, without a producer ID.
fn batch(records: &[&Record<'_>], now_ms: u64) -> Vec<u8> {
    let (mut summed, attributes, absent) = (Vec::new(), 0, -1);
    summed.put_i16(attributes);
    summed.put_i32(records.len() as i32 - 1);
    summed.put_u64(now_ms);
    summed.put_u64(now_ms);
    // The producer's ID, its epoch and the first sequence number.
    summed.put_bytes(0xFF, 8 + 2 + 4);
    summed.put_i32(records.len() as i32);
    for (offset, record) in records.iter().enumerate() {
        // No attributes, and the time of the batch.
        let mut fields = vec![0, 0];
        put_varint(&mut fields, offset);
        put_varint_bytes(&mut fields, record.key.as_bytes());
        put_varint_bytes(&mut fields, &record.value);
        put_varint(&mut fields, 1);
        put_varint_bytes(&mut fields, b"id");
        put_varint_bytes(&mut fields, record.id.as_bytes());
        put_varint_bytes(&mut summed, &fields);
    }
    let (mut batch, base_offset, leader_epoch, magic) = (Vec::new(), 0, absent, 2);
    batch.put_i64(base_offset);
    batch.put_i32((4 + 1 + 4 + summed.len()) as i32);
    batch.put_i32(leader_epoch);
    batch.put_u8(magic);
    batch.put_u32(checksum(CrcAlgorithm::Crc32Iscsi, &summed) as u32);
    batch.extend(summed);
    batch
}

/// The response to Produce.
pub struct Produced {
    pub partitions: BTreeMap<usize, ErrorCode>,
    /// How long a quota makes the broker ignore the connection. It has stored the records nevertheless (KIP-219).
    pub throttle: Duration,
}

impl Produced {
    /// A result counts only if it is the one result for a partition of `topic`.
    pub fn decode(body: &[u8], version: i16, topic: &str) -> Result<Self, Malformed> {
        let mut reader = Reader(body);
        let topics = reader.array(|entry| {
            if entry.string()? != topic {
                return Err(Malformed);
            }
            entry.array(|partition| {
                let (index, error) = (partition.int32()? as usize, ErrorCode(partition.int16()?));
                // The base offset and the time, and later the start of the log.
                partition.take(if version >= 5 { 24 } else { 16 })?;
                Ok((index, error))
            })
        })?;
        let throttle = Duration::from_millis(reader.int32()?.max(0) as u64);

        let mut partitions = BTreeMap::new();
        for (index, error) in topics.into_iter().flatten() {
            if partitions.insert(index, error).is_some() {
                return Err(Malformed);
            }
        }
        Ok(Self { partitions, throttle })
    }
}

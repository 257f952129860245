//! A reference reader of Produce requests and responses in versions 3 to 7. See the Kafka protocol guide.

use bytes::Buf;

const PRODUCE: i16 = 0;

/// The record batches of a connection's requests that the broker has reported as stored in `topic`.
pub fn stored_batches<'a>(requests: &'a [Vec<u8>], mut responses: &[u8], topic: &str) -> Vec<&'a [u8]> {
    let mut stored = Vec::new();
    for request in requests {
        let Some(response) = long_bytes(&mut responses) else { break };
        stored.extend(confirmed(&request[4..], response, topic.as_bytes()).unwrap_or_default());
    }
    stored
}

/// `None` unless this is a Produce request and its complete response.
fn confirmed<'a>(mut request: &'a [u8], mut response: &[u8], topic: &[u8]) -> Option<Vec<&'a [u8]>> {
    let api = request.get_i16();
    let version = request.get_i16();
    let correlation = request.get_i32();
    if api != PRODUCE || response.try_get_i32() != Ok(correlation) {
        return None;
    }

    let errors = errors(response, version, topic)?;
    let is_stored = |partition: i32| {
        let mut codes = errors.iter().filter(|(index, _)| *index == partition).peekable();
        codes.peek().is_some() && codes.all(|(_, code)| *code == 0)
    };
    let batches = batches(request, topic).expect("the client's request is well-formed");
    Some(batches.into_iter().filter(|(partition, _)| is_stored(*partition)).map(|(_, batch)| batch).collect())
}

/// The partitions and batches of a request, which is read from its client ID on.
fn batches<'a>(mut request: &'a [u8], topic: &[u8]) -> Option<Vec<(i32, &'a [u8])>> {
    let _client = short_bytes(&mut request)?;
    let _transaction = short_bytes(&mut request)?;
    assert_eq!(request.get_i16(), -1, "all replicas must acknowledge");
    let _timeout = request.get_i32();
    assert_eq!((request.get_i32(), short_bytes(&mut request)?), (1, topic));

    (0..request.get_i32()).map(|_| Some((request.get_i32(), long_bytes(&mut request)?))).collect()
}

/// The partitions of `topic` in a response, with their error codes.
fn errors(mut response: &[u8], version: i16, topic: &[u8]) -> Option<Vec<(i32, i16)>> {
    let mut errors = Vec::new();
    for _ in 0..response.try_get_i32().ok()? {
        let name = short_bytes(&mut response)?;
        for _ in 0..response.try_get_i32().ok()? {
            let entry = (response.try_get_i32().ok()?, response.try_get_i16().ok()?);
            let offsets_and_time = if version < 5 { 2 } else { 3 };
            response = response.get(8 * offsets_and_time..)?;
            errors.extend((name == topic).then_some(entry));
        }
    }
    let _throttle_ms = response.try_get_i32().ok()?;
    Some(errors)
}

fn short_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_i16().ok()?).unwrap_or(0);
    rest.split_off(..length)
}

fn long_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_i32().ok()?).ok()?;
    rest.split_off(..length)
}

//! The responses of Kafka brokers. An event counts as delivered only if a reference reader finds that a broker has stored
//! it, and SCRAM never reveals the password.
//!
//! The first byte of an input selects the authentication and the size of reads. The rest are the replies to the client's
//! requests, with [`SEPARATOR`] between them. A reply begins with a letter:
//!
//! | letter | the rest of the reply |
//! |---|---|
//! | `r` | is sent as it is |
//! | `c` | is sent as it is, and the broker closes the connection |
//! | any other | is the body of a response with the right size and correlation ID |

use holdfast_gateway_sync::feed::targets::TargetInput;
use holdfast_wire::feed::target::TargetKind;

use crate::scripted::{self, CALLS, Reply, TOPIC};
use crate::second::kafka::stored_batches;

const SEPARATOR: u8 = b'~';
const MECHANISMS: [Option<&str>; 4] = [None, Some("plain"), Some("scram-sha-256"), Some("scram-sha-512")];
const PIECES: [usize; 4] = [usize::MAX, 1, 7, 30];
const PASSWORD: &str = "the password";

pub fn run(data: &[u8]) {
    delivered(data);
}

/// Returns the number of events that count as delivered.
fn delivered(data: &[u8]) -> usize {
    let Some((&choice, script)) = data.split_first() else { return 0 };
    let mechanism = MECHANISMS[usize::from(choice % 4)];
    let input = TargetInput {
        url: "kafka://broker:9092".to_owned(),
        sasl: mechanism.map(str::to_owned),
        user: mechanism.map(|_| "ann".to_owned()),
        password: mechanism.map(|_| PASSWORD.to_owned()),
        ..TargetInput::default()
    };
    let replies: Vec<Vec<u8>> = script.split(|byte| *byte == SEPARATOR).map(<[u8]>::to_vec).collect();
    let mut replies = replies.into_iter();
    let broker =
        move |request: Option<&[u8]>| request.and_then(|request| reply(request, &replies.next()?)).unwrap_or_default();
    let outcome = scripted::send(TargetKind::Kafka, input, PIECES[usize::from(choice / 4 % 4)], broker);

    if mechanism.is_some_and(|name| name.starts_with("scram")) {
        let mut requests = outcome.transcripts.iter().flat_map(|transcript| &transcript.requests);
        assert!(!requests.any(|request| contains(request, PASSWORD)), "the password was sent");
    }

    let stored: Vec<&[u8]> =
        outcome.transcripts.iter().flat_map(|it| stored_batches(&it.requests, &it.responses, TOPIC)).collect();
    let mut count = 0;
    for (events, result) in CALLS.iter().zip(&outcome.results) {
        for (position, event) in events.iter().enumerate() {
            if result.as_ref().err().is_none_or(|error| error.confirmed().contains(&position)) {
                assert!(stored.iter().any(|batch| contains(batch, &event.id)), "no broker has stored {}", event.id);
                count += 1;
            }
        }
    }
    count
}

fn reply(request: &[u8], scripted: &[u8]) -> Option<Reply> {
    let (&letter, rest) = scripted.split_first()?;
    let bytes = match letter {
        b'r' | b'c' => rest.to_vec(),
        _ => [&(rest.len() as u32 + 4).to_be_bytes(), &request[8..12], rest].concat(),
    };
    Some(Reply { bytes, closes: letter == b'c' })
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_working_broker_takes_all_events() {
        let versions: &[u8] = b"f\0\0\x03\0\0\0\x03\0\x04\0\0\x03\0\x04\0\x04\0\0\0\0\0\0";
        let metadata: &[u8] =
            b"f\0\0\0\0\0\0\0\x01\0\0\0\x01\0\x01b\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\x01\0\0\0\x02s3\0\
                                \0\0\0\x01\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0";
        let stored = [&b"f\0\0\0\x01\0\x02s3\0\0\0\x01"[..], &[0; 4 + 2 + 16 + 4]].concat();
        let script = [versions, metadata, versions, &stored, &stored].join(&SEPARATOR);
        assert_eq!(delivered(&[&[0], &script[..]].concat()), 3);
        assert_eq!(delivered(&[&[0], &script[..script.len() - 1]].concat()), 2);
    }
}

//! The responses of a NATS server. A call succeeds only if a reference reader finds a stream's acknowledgement of each
//! event, and the result does not depend on how the network divides the bytes.
//!
//! The first byte of an input selects the size of reads, and whether the server closes the connection at the end. The
//! rest is what the server sends on each connection, where `@` stands for the client's inbox.

use holdfast_gateway_sync::feed::targets::TargetInput;
use holdfast_wire::feed::target::TargetKind;

use crate::scripted::{self, CALLS, Outcome, Reply, Transcript};
use crate::second::nats::acknowledgements;

const INBOX: &[u8] = b"_INBOX.00000000000000000000000000000000";

pub fn run(data: &[u8]) {
    successes(data);
}

/// Returns the number of calls that have succeeded.
fn successes(data: &[u8]) -> usize {
    let Some((&choice, script)) = data.split_first() else { return 0 };
    let stream = script.split(|byte| *byte == b'@').collect::<Vec<_>>().join(INBOX);
    let closes = choice % 2 == 1;

    let whole = send(&stream, closes, usize::MAX);
    let divided = send(&stream, closes, usize::from(choice / 2) + 1);
    assert_eq!(whole.results, divided.results, "the division of the bytes matters");

    let succeeded: Vec<_> = CALLS.iter().zip(&whole.results).filter(|(_, result)| result.is_ok()).collect();
    for event in succeeded.iter().flat_map(|(events, _)| *events) {
        let is_stored = whole.transcripts.iter().any(|transcript| is_acknowledged(transcript, &event.id));
        assert!(is_stored, "no stream has acknowledged {}", event.id);
    }
    succeeded.len()
}

fn send(stream: &[u8], closes: bool, piece: usize) -> Outcome {
    let input = TargetInput { url: "nats://token@server:4222".to_owned(), ..TargetInput::default() };
    let bytes = stream.to_vec();
    let server = move |request: Option<&[u8]>| match request {
        None => Reply { bytes: bytes.clone(), closes },
        Some(_) => Reply::default(),
    };
    scripted::send(TargetKind::Nats, input, piece, server)
}

/// Whether the event with this ID was published on the connection, and acknowledged on its reply subject.
fn is_acknowledged(transcript: &Transcript, id: &str) -> bool {
    let sent = String::from_utf8(transcript.requests.concat()).expect("the client sends text");
    let publication = sent.split("HPUB ").find(|publication| publication.contains(&format!(":{id}\r\n")));
    let reply = publication.and_then(|publication| publication.split(' ').nth(1));
    reply.is_some_and(|reply| acknowledgements(&transcript.responses).get(reply) == Some(&true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_working_server_takes_all_events() {
        let stored = |number: u8| format!("MSG @.{number} 1 22\r\n{{\"stream\":\"S\",\"seq\":1}}\r\n");
        let greeting = "0INFO {\"headers\":true,\"max_payload\":4096}\r\nPONG\r\n";
        assert_eq!(successes(format!("{greeting}{}{}{}", stored(2), stored(1), stored(3)).as_bytes()), 2);
        assert_eq!(successes(format!("{greeting}{}{}", stored(2), stored(1)).as_bytes()), 1);
    }
}

//! The bodies of form uploads, as plain bytes. Their fields and file do not depend on how the network divides them, take
//! bounded memory, and come back from a form that is written from them.
//!
//! The first byte of an input is the size of the pieces, and the rest is the body.

use std::convert::Infallible;

use bytes::Bytes;
use futures::stream;
use holdfast_gateway::form::fields;
use holdfast_gateway::form::file::ReceivedFile;
use holdfast_gateway::form::policy::SizeRange;
use http_body::Frame;
use http_body_util::StreamBody;

use super::{form, wait};
use crate::bounds::measured;

#[derive(Debug, PartialEq, Eq)]
struct Form {
    fields: Vec<(String, String)>,
    file: Bytes,
}

pub fn run(data: &[u8]) {
    let Some((&piece, body)) = data.split_first() else { return };
    let (whole, held) = measured(|| read(body, usize::MAX));
    assert!(held <= (256 << 10) + 64 * body.len(), "{held} bytes of memory for {}", body.len());
    let divided = read(body, usize::from(piece) + 1);
    assert_eq!(divided, whole, "the division of the bytes matters");

    let Some(read_form) = whole else { return };
    let needs_quoting = read_form.fields.iter().any(|(name, _)| name.contains(['"', '\\', '\r', '\n']));
    // A file name and a repeated field are joined with other text, which could then look like a boundary.
    let is_joined =
        read_form.fields.iter().any(|(_, value)| value.contains("${filename}") || value.contains("xx-edge"));
    if !needs_quoting && !is_joined {
        assert_eq!(read(&form::body(&read_form.fields, &read_form.file), usize::MAX).as_ref(), Some(&read_form));
    }
}

fn read(body: &[u8], piece: usize) -> Option<Form> {
    let request = http::Request::post("/bucket")
        .header("content-type", "multipart/form-data; boundary=xx-edge")
        .header("content-length", body.len());
    let (head, ()) = request.body(()).expect("a valid head").into_parts();
    let frame = |piece| Ok::<_, Infallible>(Frame::data(Bytes::copy_from_slice(piece)));
    let frames: Vec<_> = body.chunks(piece).map(frame).collect();
    let body = s3s::Body::http_body_unsync(StreamBody::new(stream::iter(frames)));

    wait(async {
        let (fields, file) = fields::read(&head, body).await.ok()?;
        let ReceivedFile::Whole(file) = file.receive(SizeRange::ANY).await.ok()? else { return None };
        let fields = fields.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Some(Form { fields, file })
    })
}

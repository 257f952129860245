use bytes::Bytes;
use holdfast_wire::seam::Random;
use http_body_util::BodyExt as _;

use super::fields::read;
use super::file::FormFile;
use super::plain::NormalizedForm;
use super::*;
use crate::call::FormFields;

struct ConstantRandom;

impl Random for ConstantRandom {
    fn fill(&self, buffer: &mut [u8]) {
        buffer.fill(7);
    }
}

fn head(boundary: &str, body: &str) -> Parts {
    let request = http::Request::post("/bucket")
        .header("content-type", format!("multipart/form-data; boundary={boundary}"))
        .header("content-length", body.len());
    request.body(()).unwrap().into_parts().0
}

fn part(name: &str, value: &str) -> String {
    format!("--edge\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
}

fn form(fields: &[(&str, &str)], file: &str) -> String {
    let parts: String = fields.iter().map(|(name, value)| part(name, value)).collect();
    format!(
        "{parts}--edge\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f.txt\"\r\n\r\n{file}\r\n--edge--\r\n"
    )
}

async fn refused(body: &str) -> &'static str {
    match read(&head("edge", body), s3s::Body::from(body.to_owned())).await {
        Ok(_) => "nothing",
        Err(refusal) => refusal.code,
    }
}

#[tokio::test]
async fn what_is_no_form_is_refused_as_what_it_is() {
    assert_eq!(refused("hello").await, "MalformedPOSTRequest");
    assert_eq!(refused(&format!("{}--edge--\r\n", part("key", "k"))).await, "InvalidArgument");
    assert_eq!(refused(&form(&[("key", &"k".repeat(70_000))], "")).await, "MaxPostPreDataLengthExceededError");
    let many: Vec<(&str, &str)> = std::iter::repeat_n(("x-ignore", "1"), 101).collect();
    assert_eq!(refused(&form(&many, "")).await, "MaxPostPreDataLengthExceededError");
    let nameless = "--edge\r\nContent-Disposition: form-data\r\n\r\nx\r\n--edge--\r\n";
    assert_eq!(refused(nameless).await, "MalformedPOSTRequest");
    assert_eq!(refused(&form(&[("key", "k")], "hello")).await, "nothing");
}

/// The fields and the file of the form that s3s would get.
async fn plain(fields: &[(&str, &str)], file: &str) -> Result<(Vec<(String, String)>, String), GuardRefusal> {
    let body = form(fields, file);
    let (read_fields, found) = read(&head("edge", &body), s3s::Body::from(body.clone())).await?;
    assert_eq!(found.max_len(), file.len() as u64);
    let plain = NormalizedForm::of(&read_fields, &ConstantRandom)?;
    let whole = Bytes::from(content(found, SizeRange::ANY).await.unwrap());
    let (kind, len) = (plain.content_type(), plain.length(&whole));
    let bytes = plain.body(whole).collect().await.unwrap().to_bytes();
    assert_eq!(bytes.len(), len, "the length that is declared");
    let mut parts = head("edge", "");
    parts.headers.insert(header::CONTENT_TYPE, kind.parse().unwrap());
    parts.headers.insert(header::CONTENT_LENGTH, len.into());
    let (fields, again) = read(&parts, s3s::Body::from(bytes)).await?;
    let fields = fields.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok((fields, String::from_utf8(content(again, SizeRange::ANY).await.unwrap()).unwrap()))
}

#[tokio::test]
async fn what_goes_on_is_the_object_alone() {
    let tags = "<Tagging><TagSet><Tag><Key>a b</Key><Value>1&amp;2</Value></Tag></TagSet></Tagging>";
    let (fields, file) = plain(
        &[
            ("Key", "up/${filename}"),
            ("acl", "public-read"),
            ("x-amz-acl", "private"),
            ("tagging", tags),
            ("policy", "p"),
            ("X-Amz-Signature", "s"),
            ("x-amz-meta-Colour", "red\r\n--edg"),
            ("success_action_redirect", "nonsense"),
            ("success_action_status", "418"),
            ("submit", "Send"),
        ],
        "hello\r\n--edg",
    )
    .await
    .unwrap();
    let expected = [
        ("key", "up/f.txt"),
        ("x-amz-acl", "public-read"),
        ("x-amz-meta-colour", "red\r\n--edg"),
        ("x-amz-tagging", "a%20b=1%262"),
    ];
    assert_eq!(fields, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    assert_eq!(file, "hello\r\n--edg");

    let (fields, _) =
        plain(&[("key", "k"), ("redirect", "https://there/"), ("success_action_status", "201")], "").await.unwrap();
    assert!(fields.contains(&("success_action_redirect".to_owned(), "https://there/".to_owned())), "{fields:?}");
    assert!(fields.contains(&("success_action_status".to_owned(), "200".to_owned())), "the operation makes it a 201");
    let event_hold = [("key", "k"), ("x-amz-object-lock-event-hold", "ON")];
    assert_eq!(plain(&event_hold, "").await.unwrap_err().code, "NotImplemented");
    assert_eq!(plain(&[("key", "k"), ("content-type", "a\r\nb: c")], "").await.unwrap_err().code, "InvalidArgument");
    assert_eq!(plain(&[], "").await.unwrap_err().code, "InvalidArgument");
    assert_eq!(plain(&[("key", "k"), ("tagging", "<a")], "").await.unwrap_err().code, "MalformedXML");
}

/// The content of a file, however it was received.
async fn content(file: FormFile, sizes: SizeRange) -> Result<Vec<u8>, String> {
    match file.receive(sizes).await.map_err(|refusal| refusal.code)? {
        ReceivedFile::Whole(bytes) => Ok(bytes.to_vec()),
        ReceivedFile::Large(file) => {
            let whole = file.body.collect().await.map_err(|error| error.to_string())?;
            Ok(whole.to_bytes().to_vec())
        }
    }
}

/// The key and the file of a form that arrives in chunks of `size` bytes.
async fn in_chunks(body: &str, size: usize, sizes: SizeRange) -> Result<(String, Vec<u8>), String> {
    let frame = |chunk: &[u8]| Ok::<_, std::io::Error>(http_body::Frame::data(Bytes::copy_from_slice(chunk)));
    let frames: Vec<_> = body.as_bytes().chunks(size).map(frame).collect();
    let chunked = s3s::Body::http_body_unsync(http_body_util::StreamBody::new(futures::stream::iter(frames)));
    let (fields, file) = read(&head("edge", body), chunked).await.unwrap();
    Ok((fields.get("key").unwrap().to_owned(), content(file, sizes).await?))
}

#[tokio::test]
async fn what_follows_the_file_is_ignored() {
    let later = format!("{}{}--edge--\r\n", part("key", "other"), part("file", "second"));
    for (file, chunks) in
        [(String::new(), 1..200), ("a\r\n--edg".to_owned(), 1..200), ("x".repeat(3 << 19), 9000..9001)]
    {
        let exact = SizeRange { least: file.len() as u64, most: file.len() as u64 };
        for end in [later.as_str(), "--edge--\r\n", "--edge--", "--edge--\r\nepilogue"] {
            let body = form(&[("key", "k")], &file).replace("--edge--\r\n", end);
            for size in chunks.clone() {
                let found = in_chunks(&body, size, exact).await;
                assert!(found == Ok(("k".to_owned(), file.clone().into_bytes())), "{end:?} {size} {:?}", found.err());
            }
        }
        let body = form(&[("key", "k")], &file).replace("--edge--\r\n", &later);
        let larger = SizeRange { least: exact.least + 1, most: u64::MAX };
        assert!(in_chunks(&body, 9000, larger).await.unwrap_err().contains("EntityTooSmall"));
    }
}

#[tokio::test]
async fn a_file_is_never_cut_short() {
    let whole = form(&[("key", "k")], "hello");
    let error = async |body: &str, sizes| in_chunks(body, 7, sizes).await.unwrap_err();
    assert_eq!(error(&form(&[("key", "k")], "a\r\n--edges"), SizeRange::ANY).await, "MalformedPOSTRequest");
    assert_eq!(error(&whole.replace("\r\n--edge--\r\n", ""), SizeRange::ANY).await, "MalformedPOSTRequest");
    assert_eq!(error(&whole, SizeRange { least: 0, most: 4 }).await, "EntityTooLarge");
}

#[test]
fn half_a_signature_is_none() {
    let code =
        |fields: FormFields| signature::signed(&fields).map(|found| found.is_some()).map_err(|refusal| refusal.code);
    assert_eq!(code(FormFields::default()), Ok(false));
    assert_eq!(code(FormFields::from([("policy", "p")])), Err("InvalidArgument"));
    assert_eq!(code(FormFields::from([("x-amz-signature", "s")])), Err("InvalidArgument"));
    assert_eq!(code(FormFields::from([("AWSAccessKeyId", "a"), ("signature", "s")])), Err("AccessDenied"));
    assert_eq!(code(FormFields::from([("x-amz-security-token", "t")])), Err("InvalidToken"));
    assert_eq!(code(FormFields::from([("x-amz-security-token", "")])), Ok(false));
}

#[tokio::test]
async fn headers_that_end_with_a_bare_line_feed_are_read_alike_in_any_pieces() {
    let file = "--edge\r\nContent-Disposition: form-data; name=\"file\"\n\nhello\r\n";
    let body = format!("{}{file}{}--edge--\r\n", part("key", "k"), part("submit", "Send"));
    for size in 1..=body.len() {
        let frame = |piece| Ok::<_, std::convert::Infallible>(http_body::Frame::data(Bytes::copy_from_slice(piece)));
        let frames: Vec<_> = body.as_bytes().chunks(size).map(frame).collect();
        let pieces = s3s::Body::http_body_unsync(http_body_util::StreamBody::new(futures::stream::iter(frames)));

        let (_, found) = read(&head("edge", &body), pieces).await.unwrap();
        assert_eq!(content(found, SizeRange::ANY).await.unwrap(), b"hello", "pieces of {size} bytes");
    }
}

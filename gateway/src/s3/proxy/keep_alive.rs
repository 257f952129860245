//! Keeps a client waiting during a long copy or completion as S3 does: with a 200, then spaces, then the result.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use holdfast_gateway_protocol::error_xml::element;
use http::{HeaderValue, Response, header};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{S3Error, S3Result};
use tokio::time::timeout;

/// How long the response head is held back. Clients time out after 30 seconds or more, but an early head lacks the
/// version ID.
const HEAD_DEADLINE: Duration = Duration::from_secs(25);

const SPACE_INTERVAL: Duration = Duration::from_secs(5);

pub async fn keep_alive(mut work: BoxFuture<'static, S3Result<Response<s3s::Body>>>) -> S3Result<Response<s3s::Body>> {
    if let Ok(response) = timeout(HEAD_DEADLINE, &mut work).await {
        return response;
    }
    let rest = stream::unfold(Some(work), |work| async {
        let mut work = work?;
        Some(match timeout(SPACE_INTERVAL, &mut work).await {
            Err(_) => (Bytes::from_static(b" "), Some(work)),
            Ok(Ok(response)) => (without_declaration(response.body().bytes().unwrap_or_default()), None),
            Ok(Err(error)) => (error_document(&error), None),
        })
    });
    let declaration = Bytes::from_static(b"<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let frames = stream::iter([declaration]).chain(rest).map(|bytes| Ok::<_, Infallible>(Frame::data(bytes)));
    let mut response = Response::new(s3s::Body::http_body_unsync(StreamBody::new(frames.boxed())));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    Ok(response)
}

fn without_declaration(document: Bytes) -> Bytes {
    let end =
        document.windows(2).position(|pair| pair == b"?>").filter(|_| document.trim_ascii().starts_with(b"<?xml"));
    document.slice(end.map_or(0, |end| end + 2)..)
}

fn error_document(error: &S3Error) -> Bytes {
    let mut xml = "<Error>".to_owned();
    element(&mut xml, "Code", error.code().as_str());
    element(&mut xml, "Message", error.message().unwrap_or_default());
    (xml + "</Error>").into()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_result_or_error_follows_the_spaces() {
        let done = Response::new(s3s::Body::from("<?xml version=\"1.0\"?><Done/>".to_owned()));
        let failed = s3s::s3_error!(InvalidPart, "m");
        for (result, end) in
            [(Ok(done), "<Done/>"), (Err(failed), "<Error><Code>InvalidPart</Code><Message>m</Message></Error>")]
        {
            let work = tokio::time::sleep(Duration::from_secs(37)).map(|()| result);
            let body = keep_alive(work.boxed()).await.unwrap().into_body();
            let body = BodyExt::collect(body).await.unwrap().to_bytes();
            assert_eq!(body, format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n  {end}"));
        }
    }
}

//! Repeats the authorization of a response that lasts, so that it ends soon after its caller loses access.

use std::time::Duration;

use futures::stream;
use http::{Response, header};
use http_body::Body as _;
use http_body_util::{BodyExt, StreamBody};
use tokio::time::{Instant, sleep_until};

use super::FrontendBody;

/// The interval at which a caller's permissions are checked again.
pub const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The time at which the next access check is due.
pub struct Renewal(Instant);

impl Renewal {
    /// The first check is due after `delay`.
    pub fn after(delay: Duration) -> Self {
        Self(Instant::now() + delay)
    }

    /// Waits for `work`, or cancels it and returns `None` when the caller has to check access. An overdue check comes
    /// first, so a client gains nothing by pausing.
    pub async fn unless_due<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let done = tokio::select! {
            biased;
            () = sleep_until(self.0) => None,
            done = work => Some(done),
        };
        if done.is_none() {
            *self = Self::after(RECHECK_INTERVAL);
        }
        done
    }
}

/// Aborts `response` once `is_allowed` returns false. A response of a known length was authorized as a whole, like a
/// `GetObject`, and is not checked again.
pub fn renewed<F>(
    response: Response<FrontendBody>,
    is_allowed: impl FnMut() -> F + Send + 'static,
) -> Response<FrontendBody>
where
    F: Future<Output = bool> + Send + 'static,
{
    if response.body().size_hint().exact().is_some() || response.headers().contains_key(header::CONTENT_LENGTH) {
        return response;
    }
    response.map(|body| {
        let state = (body, Renewal::after(RECHECK_INTERVAL), is_allowed);
        let frames = stream::try_unfold(state, |(mut body, mut renewal, mut is_allowed)| async move {
            loop {
                if let Some(frame) = renewal.unless_due(body.frame()).await {
                    return Ok(frame.transpose()?.map(|frame| (frame, (body, renewal, is_allowed))));
                }
                if !is_allowed().await {
                    return Err(s3s::StdError::from("the caller has lost access"));
                }
            }
        });
        StreamBody::new(frames).boxed_unsync()
    })
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use bytes::Bytes;
    use futures::StreamExt;
    use http_body::Frame;

    use super::*;

    /// A stream of `count` frames that then stays open, whose caller passes one check and fails the next.
    fn revoked(count: usize) -> FrontendBody {
        let frames = stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(b"x")))).take(count);
        let body = StreamBody::new(frames.chain(stream::pending())).boxed_unsync();
        let mut checks = [true].into_iter();
        renewed(Response::new(body), move || ready(checks.next().is_some())).into_body()
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_stream_ends_at_the_first_failed_check() {
        let (mut body, began) = (revoked(0), Instant::now());
        assert!(body.frame().await.unwrap().is_err());
        assert_eq!(began.elapsed().as_secs(), 2 * RECHECK_INTERVAL.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn an_overdue_check_precedes_data_that_is_ready() {
        let mut body = revoked(3);
        for expected in [true, false] {
            tokio::time::advance(2 * RECHECK_INTERVAL).await;
            assert_eq!(body.frame().await.unwrap().is_ok(), expected);
        }
    }
}

//! The server side of a shared connection.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::POLL_INTERVAL;
use super::frame::{Frame, FrameKind, FrameReader, SHARED_MAX, outbox};
use crate::error::CallError;
use crate::seam::Connection;
use crate::service::Body;
use crate::transport::{PeerHandler, encode};

/// The requests in flight on one connection.
#[derive(Default)]
struct Running(Mutex<HashMap<u32, AbortHandle>>);

/// Aborts the requests in flight once their responses can no longer be delivered.
struct CancelOnDrop(Arc<Running>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.0.lock().values().for_each(AbortHandle::abort);
    }
}

/// Serves requests until the client closes the connection. When `stop` is cancelled, asks the client to close it.
pub async fn serve_shared(
    stream: Box<dyn Connection>,
    handler: Arc<dyn PeerHandler>,
    stop: CancellationToken,
) -> io::Result<()> {
    let (read, mut write) = tokio::io::split(stream);
    let (outbox, outgoing) = outbox();
    let tasks = TaskTracker::new();
    let reading = async {
        let running = Arc::new(Running::default());
        let _give_up = CancelOnDrop(running.clone());
        let mut incoming = FrameReader::new(read);
        let mut asked_to_go = false;
        let mut reported = Instant::now();
        loop {
            // On a slow link, the client's pings are stuck behind its requests.
            let report_progress = || {
                if reported.elapsed() >= POLL_INTERVAL {
                    reported = Instant::now();
                    outbox.put(Frame::bare(FrameKind::Pong, 0));
                }
            };
            let frame = tokio::select! {
                frame = incoming.next(report_progress) => frame?,
                () = stop.cancelled(), if !asked_to_go => {
                    asked_to_go = true;
                    outbox.put(Frame::bare(FrameKind::GoAway, 0));
                    continue;
                }
            };
            match frame {
                Some(frame) if frame.kind == FrameKind::Ask => {
                    let id = frame.id;
                    let mut answering = Box::pin(answer(handler.clone(), frame));
                    // A response that is ready immediately needs no task.
                    if let Poll::Ready(answer) = futures::poll!(answering.as_mut()) {
                        outbox.put(answer);
                        continue;
                    }
                    let (outbox, ended) = (outbox.clone(), running.clone());
                    let mut under_way = running.0.lock();
                    let task = tasks.spawn(async move {
                        outbox.put(answering.await);
                        ended.0.lock().remove(&id);
                    });
                    under_way.insert(id, task.abort_handle());
                }
                Some(frame) if frame.kind == FrameKind::Cancel => {
                    if let Some(task) = running.0.lock().remove(&frame.id) {
                        task.abort();
                    }
                }
                Some(frame) if frame.kind == FrameKind::Ping => {
                    outbox.put(Frame::bare(FrameKind::Pong, frame.id));
                }
                Some(_) => return Err(io::Error::new(io::ErrorKind::InvalidData, "unexpected frame from a client")),
                None => return Ok(()),
            }
        }
    };
    tokio::select! {
        ended = reading => ended,
        written = outgoing.write_to(&mut write) => written,
    }
}

async fn answer(handler: Arc<dyn PeerHandler>, frame: Frame) -> Frame {
    let Frame { id, path, head, payload, .. } = frame;
    let answered = match std::str::from_utf8(&path) {
        Ok(path) => handler.handle(path, head, payload.into()).await,
        Err(_) => Err(CallError::Malformed { reason: "the path is not valid UTF-8".to_owned() }),
    };
    let whole = match answered {
        Ok((head, body)) => whole(head, body).await,
        Err(error) => Err(error),
    };
    match whole {
        Ok(Some((head, payload))) => Frame { kind: FrameKind::Answer, id, path: Bytes::new(), head, payload },
        Ok(None) => Frame::bare(FrameKind::TooLong, id),
        Err(error) => Frame { head: encode(&error), ..Frame::bare(FrameKind::Refusal, id) },
    }
}

/// Collects the whole response, if it fits into a frame.
async fn whole(head: Bytes, body: Body) -> Result<Option<(Bytes, Bytes)>, CallError> {
    let fits = |len: u64| head.len() as u64 + len <= SHARED_MAX as u64;
    match body.len {
        Some(0) if fits(0) => Ok(Some((head, Bytes::new()))),
        Some(len) if fits(len) => {
            let payload = body.collect(SHARED_MAX).await?;
            Ok(Some((head, payload)))
        }
        _ => Ok(None),
    }
}

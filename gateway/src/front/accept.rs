//! Accepts the connections of a listener, within the front's limit.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::refusal::RefusalCause;
use holdfast_wire::seam::{Accepted, Listener};
use hyper::rt::Executor;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::{FrontShared, Handler, Traffic, connection, overload};

/// How often a waiting connection looks for one that it can replace.
const QUEUE_INTERVAL: Duration = Duration::from_millis(10);

/// Accepts connections until the front stops.
pub async fn run<H: Handler>(shared: Arc<FrontShared>, listener: Box<dyn Listener>, secure: bool, handler: Arc<H>) {
    let acceptor = Acceptor { shared, secure, handler, surplus: Arc::new(Semaphore::new(overload::CONCURRENCY)) };
    let stop = &acceptor.shared.stop;
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(accepted) if acceptor.shared.config.traffic == Traffic::Data => acceptor.take(accepted),
            Ok(accepted) => match stop.run_until_cancelled(wait_for_place(&acceptor.shared)).await {
                Some(place) => acceptor.serve(accepted, place),
                None => acceptor.take(accepted),
            },
            Err(error) => {
                // Most likely out of file descriptors. Closing connections will free some.
                tracing::warn!(%error, "failed to accept a connection; will retry");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
    // The kernel has already accepted these connections, so their clients consider themselves connected.
    while let Some(Ok(accepted)) = listener.accepted() {
        acceptor.take(accepted);
    }
}

/// Waits until a connection ends or can be shed. Later connections wait in the kernel's queue meanwhile.
async fn wait_for_place(shared: &FrontShared) -> OwnedSemaphorePermit {
    loop {
        if shared.places.available_permits() == 0 {
            shared.crowd.shed_for_connection();
        }
        if let Ok(Ok(place)) = timeout(QUEUE_INTERVAL, shared.places.clone().acquire_owned()).await {
            return place;
        }
    }
}

struct Acceptor<H> {
    shared: Arc<FrontShared>,
    secure: bool,
    handler: Arc<H>,
    /// One permit for each connection over the limit that may wait for a place or for its 503.
    surplus: Arc<Semaphore>,
}

impl<H: Handler> Acceptor<H> {
    fn serve(&self, accepted: Accepted, place: OwnedSemaphorePermit) {
        let serving = connection::serve(self.shared.clone(), self.secure, self.handler.clone(), accepted, place);
        self.shared.executor.execute(serving);
    }

    /// Serves a connection if there is room or a slow one can be shed, and otherwise rejects it.
    fn take(&self, accepted: Accepted) {
        if let Ok(place) = self.shared.places.clone().try_acquire_owned() {
            return self.serve(accepted, place);
        }
        let (shared, secure, handler) = (self.shared.clone(), self.secure, self.handler.clone());
        match self.surplus.clone().try_acquire_owned() {
            Ok(waiting) if shared.crowd.shed_for_connection() => self.shared.executor.execute(async move {
                if let Ok(place) = shared.places.clone().acquire_owned().await {
                    drop(waiting);
                    connection::serve(shared, secure, handler, accepted, place).await;
                }
            }),
            Ok(waiting) => {
                shared.metrics.refused(RefusalCause::Connections);
                self.shared.executor.tasks.spawn(overload::reject_overloaded(shared, accepted.0, waiting));
            }
            Err(_) => shared.metrics.refused(RefusalCause::Connections),
        }
    }
}

//! Represents a request in the router's [admission](holdfast_cluster::admission) of writes.

use std::sync::Arc;

use futures::future::BoxFuture;
use holdfast_cluster::admission::{UploadPart, Writer};
use holdfast_gateway_protocol::query;

use super::GatewayShared;
use crate::auth::StandingCaller;
use crate::call::{Call, Invocation};
use crate::front::admission::RequestAdmission;

/// One in this many of the places for requests may be taken by a write that waits for disks, so that reads find room.
const PLACES_PER_WAITING_WRITE: u64 = 4;

struct RequestWriter {
    shared: Arc<GatewayShared>,
    call: Arc<Call>,
    admission: Arc<RequestAdmission>,
}

/// Returns `None` for a read.
pub fn of(shared: &Arc<GatewayShared>, call: &Arc<Call>, admission: &Arc<RequestAdmission>) -> Option<Arc<dyn Writer>> {
    if call.head.method.is_safe() {
        return None;
    }
    Some(Arc::new(RequestWriter { shared: shared.clone(), call: call.clone(), admission: admission.clone() }))
}

impl Writer for RequestWriter {
    fn tenant(&self) -> Arc<str> {
        self.admission.tenant()
    }

    fn is_retry(&self) -> bool {
        Invocation::attempt(&self.call.head).is_some_and(|attempt| attempt > 1)
    }

    fn part(&self) -> Option<UploadPart> {
        let query = self.call.head.uri.query()?;
        let value = |name: &str| query::pairs(query).find(|pair| pair.name == name).map(|pair| pair.value);
        Some(UploadPart { upload: value("uploadId")?.into_owned(), number: value("partNumber")?.parse().ok()? })
    }

    fn queue_limit(&self) -> usize {
        self.shared.limits.max_in_flight.div_ceil(PLACES_PER_WAITING_WRITE) as usize
    }

    fn begin_wait(&self) -> BoxFuture<'_, bool> {
        self.admission.release_work();
        let caller = StandingCaller::of(&self.shared.access, &self.call);
        Box::pin(async move { caller.is_still_allowed(&self.shared.access, &self.call).await })
    }

    fn refused(&self) {
        self.admission.note_disk_refusal();
    }
}

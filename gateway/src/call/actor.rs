//! Attributes a request's writes to its client, for the [change feed](holdfast_wire::feed).

use std::sync::Arc;

use holdfast_gateway_protocol::operation::Operation;
use holdfast_wire::context::RequestTag;
use holdfast_wire::feed::{Actor, ClientAction};

use super::{Call, CallerIdentity};

impl Call {
    /// The client of a request that may write; `None` for a read, and until it has been identified.
    pub fn actor(&self) -> Option<Arc<Actor>> {
        if self.head.method.is_safe() {
            return None;
        }

        let principal = match self.who()? {
            CallerIdentity::Anonymous => String::new(),
            CallerIdentity::Root { access_key: name } | CallerIdentity::User { name, .. } => name.to_string(),
            CallerIdentity::Session { role, session, .. } => format!("{role}:{session}"),
        };
        let action = match self.operation {
            Operation::PostObject => ClientAction::Form,
            Operation::CopyObject => ClientAction::Copy,
            _ => ClientAction::Other,
        };
        let address = Some(self.origin.address).filter(|address| !address.is_unspecified());
        let address = address.map(|address| address.to_string()).unwrap_or_default();
        Some(Arc::new(Actor { principal, address, request: Some(RequestTag(self.id.number())), action }))
    }
}

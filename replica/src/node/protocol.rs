//! The calls that give an empty node its identity. [`crate::protocol`] declares the rest of the peer protocol.

use holdfast_wire::endpoint::Endpoint;

use super::restore::RestorePlan;
use super::stamp::{BootstrapOffer, Hello};

pub const HELLO: Endpoint<(), Hello> = Endpoint::since(1, "/hello");
/// The bootstrapping node gives another founder its identity.
pub const BOOTSTRAP: Endpoint<BootstrapOffer, ()> = Endpoint::since(1, "/found");
/// The bootstrapping node announces that every node has stored its identity.
pub const BEGIN: Endpoint<(), ()> = Endpoint::since(1, "/begin");
pub const RESTORE_PLAN: Endpoint<(), Option<RestorePlan>> = Endpoint::since(4, "/restore/plan");

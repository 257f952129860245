//! The search in the recent [audit records](holdfast_logging::AuditLog) of the whole cluster.

pub mod activity;

//! The logs of a process: its lines on stderr, the spans that it exports, and the audit log. Requests write to all three.

mod audit;
mod lines;
mod spans;

pub use self::audit::AuditLog;
pub use self::lines::{LogFormat, is_text, start};
pub use self::spans::{SpanRecord, Spans};

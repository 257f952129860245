//! The access log setting: which requests are logged when they complete.

/// The access log level. A line says who asked for which object, and with what result. Signatures, tokens and other
/// parts of the query and the headers are never logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccessLog {
    /// No requests, except at log level debug, which logs all of them.
    Off,
    /// Requests with a status of 500 or above.
    #[default]
    Failures,
    /// Every request.
    All,
}

impl AccessLog {
    /// Whether a request with this status is logged.
    pub fn takes(self, status: http::StatusCode) -> bool {
        match self {
            Self::Off => false,
            Self::Failures => status.is_server_error(),
            Self::All => true,
        }
    }
}

impl std::str::FromStr for AccessLog {
    type Err = ParseAccessLogError;
    fn from_str(text: &str) -> Result<Self, ParseAccessLogError> {
        match text {
            "off" => Ok(Self::Off),
            "failures" => Ok(Self::Failures),
            "all" => Ok(Self::All),
            _ => Err(ParseAccessLogError),
        }
    }
}

/// The error for text that is not an access log level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected off, failures or all")]
pub struct ParseAccessLogError;

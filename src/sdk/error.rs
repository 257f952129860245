//! Converts the SDK's errors to one line each.

use std::error::Error;

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use holdfast_gateway_store::StoreError;

/// The HTTP status of a failed request.
pub fn status(error: &StoreError) -> Option<u16> {
    match error {
        StoreError::Sdk { status, .. } => *status,
        _ => None,
    }
}

pub fn read_error<E: Error + ProvideErrorMetadata + 'static>(error: SdkError<E>) -> StoreError {
    convert(&error, false)
}

pub fn write_error<E: Error + ProvideErrorMetadata + 'static>(error: SdkError<E>) -> StoreError {
    convert(&error, true)
}

fn convert<E: Error + ProvideErrorMetadata + 'static>(error: &SdkError<E>, write: bool) -> StoreError {
    let response = error.raw_response();
    let status = response.map(|response| response.status().as_u16());
    let mut message = match (error.code(), status, error.message()) {
        (Some(code), Some(status), Some(message)) => format!("{code} ({status}): {message}"),
        (Some(code), Some(status), None) => format!("{code} ({status})"),
        (None, Some(status), _) => format!("HTTP status {status}"),
        (_, None, _) => causes(error),
    };
    if let (Some(300..400), Some(region)) =
        (status, response.and_then(|response| response.headers().get("x-amz-bucket-region")))
    {
        message += &format!("; the bucket is in region {region}");
    }
    StoreError::Sdk { status, write, message }
}

/// Joins an error and its causes.
pub(super) fn causes(error: &dyn Error) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let text = error.to_string();
        // Wrappers often repeat what they wrap.
        if !line.ends_with(&text) {
            line += &format!(": {text}");
        }
        cause = error.source();
    }
    line
}

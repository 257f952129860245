//! Counts the retries of SDK clients, so that a test which allows them can report them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_sdk_s3::Client;
use aws_sdk_s3::config::interceptors::BeforeTransmitInterceptorContextRef;
use aws_sdk_s3::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_s3::error::BoxError;

/// Counts calls that needed another attempt. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct RetryCounter(Arc<AtomicU64>);

impl RetryCounter {
    /// Returns a copy of `client` whose retries are counted.
    pub fn attach(&self, client: &Client) -> Client {
        Client::from_conf(client.config().to_builder().interceptor(self.clone()).build())
    }

    /// The number of calls so far that were sent more than once.
    pub fn retried_calls(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Intercept for RetryCounter {
    fn name(&self) -> &'static str {
        "RetryCounter"
    }

    fn read_before_transmit(
        &self,
        context: &BeforeTransmitInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        // The SDK numbers its attempts in this header, from 1.
        let attempt = context.request().headers().get("amz-sdk-request");
        let attempt = attempt.ok_or_else(|| BoxError::from("the SDK does not number its attempts"))?;
        self.0.fetch_add(u64::from(attempt.contains("attempt=2;")), Ordering::Relaxed);
        Ok(())
    }
}

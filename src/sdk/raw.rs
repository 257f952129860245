//! Gives access to the headers of an SDK request, so that objects are described by the same code as in the gateway.

use std::sync::Arc;

use aws_sdk_s3::config::interceptors::{
    BeforeDeserializationInterceptorContextRef, BeforeTransmitInterceptorContextMut,
};
use aws_sdk_s3::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_s3::error::BoxError;
use http::HeaderMap;
use parking_lot::Mutex;

#[derive(Clone, Debug, Default)]
pub struct RawHeaders {
    /// Headers to add before the request is signed.
    pub request: Vec<(String, String)>,
    /// Whether to accept gzip. The header is not signed, because proxies rewrite it.
    pub gzip: bool,
    pub response: Arc<Mutex<HeaderMap>>,
}

impl Intercept for RawHeaders {
    fn name(&self) -> &'static str {
        "RawHeaders"
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        for (name, value) in &self.request {
            context.request_mut().headers_mut().try_insert(name.clone(), value.clone())?;
        }
        Ok(())
    }

    fn modify_before_transmit(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        if self.gzip {
            context.request_mut().headers_mut().insert("accept-encoding", "gzip");
        }
        Ok(())
    }

    fn read_after_transmit(
        &self,
        context: &BeforeDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let headers = context.response().headers().iter();
        *self.response.lock() =
            headers.filter_map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?))).collect();
        Ok(())
    }
}

//! A copy or completion that takes long gets its status early, and its result or error later.

use std::time::Duration;

use parking_lot::Mutex;
use s3s::dto::{
    CompleteMultipartUploadInput, CompleteMultipartUploadOutput, CopyObjectInput, CopyObjectOutput, CopyObjectResult,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};
use tokio::sync::Notify;

use super::*;
use crate::audit::{AuditRecord, AuditSink};

/// Operations that wait until they are released, and then deny the key `denied`.
#[derive(Clone, Default)]
struct SlowS3 {
    entered: Arc<Notify>,
    released: Arc<Notify>,
}

impl SlowS3 {
    async fn work(&self, key: &str) -> S3Result<()> {
        self.entered.notify_one();
        self.released.notified().await;
        if key == "denied" { Err(s3_error!(AccessDenied)) } else { Ok(()) }
    }
}

#[async_trait::async_trait]
impl s3s::S3 for SlowS3 {
    async fn copy_object(&self, request: S3Request<CopyObjectInput>) -> S3Result<S3Response<CopyObjectOutput>> {
        self.work(&request.input.key).await?;
        let copy_object_result = Some(CopyObjectResult::default());
        Ok(S3Response::new(CopyObjectOutput { copy_object_result, ..Default::default() }))
    }

    async fn complete_multipart_upload(
        &self,
        request: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        self.work(&request.input.key).await?;
        Ok(S3Response::new(CompleteMultipartUploadOutput::default()))
    }
}

#[derive(Default)]
struct AuditedStatuses(Mutex<Vec<u16>>);

impl AuditSink for AuditedStatuses {
    fn record(&self, record: &AuditRecord<'_>) {
        self.0.lock().push(record.status);
    }
}

#[tokio::test]
async fn a_long_operation_gets_a_200_before_it_ends_and_a_late_denial_is_audited() {
    let s3 = SlowS3::default();
    let audited = Arc::new(AuditedStatuses::default());
    let config = GatewayConfig { audit: Auditor(Some(audited.clone())), ..config(Limits::default()) };
    let gateway = Gateway::start(config, Seams::real(), s3.clone(), None, Arc::new(|| Ok(())), Arc::default());
    let gateway = gateway.await.unwrap();
    let host = gateway.local_addr().to_string();

    let copy = |target: &str| Request::new("PUT", target, &host).header("x-amz-copy-source", "bucket/source");
    let parts = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>";
    for (request, expected) in [
        (copy("/bucket/key"), "<CopyObjectResult"),
        (Request::new("POST", "/bucket/key?uploadId=u", &host).body(parts), "<CompleteMultipartUploadResult"),
        (copy("/bucket/denied"), "<Error><Code>AccessDenied</Code>"),
    ] {
        let mut connection = Connection::open(&host).await;
        connection.write(&request.sign().header("connection", "close").bytes()).await;
        s3.entered.notified().await;
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(26)).await;
        tokio::time::resume();
        assert_eq!(connection.response(true).await.unwrap().status, 200, "{expected}");

        s3.released.notify_one();
        let body = connection.remainder().await;
        assert!(body.contains(expected) && body.matches("<?xml").count() == 1, "{body}");
    }
    until("the denial is audited", || *audited.0.lock() == [403]).await;
}

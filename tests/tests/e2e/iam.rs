//! AWS's IAM API with a real client. The checks are in `tests/front/iam.py`.

#[tokio::test]
async fn boto3_manages_identities() {
    crate::listeners::run("iam.py").await;
}

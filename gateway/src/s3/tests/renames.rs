//! A rename marks its bucket, so that early splits leave its directories whole.

use holdfast_wire::configuration::Document;

use super::*;

#[tokio::test]
async fn only_the_first_rename_changes_the_bucket() {
    let gateway = stated_defaults::start().await;
    assert_eq!(gateway.send("PUT", "/bucket/d/0", &[], "body").await.status, StatusCode::OK);
    let router = gateway.node.router();
    let name = "bucket".parse().unwrap();
    let before = router.bucket_now(&name).await.unwrap();
    assert_eq!(before.document(Document::Renames), None);

    for number in 1..3 {
        let source = format!("d/{}", number - 1);
        let path = format!("/bucket/d/{number}?renameObject");
        let reply = gateway.as_root("PUT", &path, &[("x-amz-rename-source", source.as_str())], "").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());

        let after = router.bucket_now(&name).await.unwrap();
        assert!(after.document(Document::Renames).is_some());
        assert_eq!(after.revision, before.revision + 1);
    }
}

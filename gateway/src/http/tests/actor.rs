//! Writes reach the shard with the client that sent them.

use holdfast_wire::feed::ClientAction;

use super::forged::Stand;
use super::*;

#[tokio::test]
async fn every_write_names_its_client_even_from_another_task() {
    let stand = Stand::start().await;
    let send = async |request: Request, action| {
        let writes = stand.node.writes();
        let response = stand.send(&request.sign()).await;
        assert!(response.status < 300, "{}", response.text());
        assert!(stand.node.writes() > writes);
        let actor = stand.node.requests().last_actor.expect("the write has an actor");
        assert_eq!((&*actor.principal, &*actor.address, actor.action), (ACCESS_KEY, "127.0.0.1", action));
        assert_eq!(actor.request.map(|tag| tag.to_string()).as_deref(), response.header("x-amz-request-id"));
        response
    };
    let request = |method: &str, target: &str| Request::new(method, target, &stand.host());
    send(request("PUT", "/bucket/a/key").body("bytes"), ClientAction::Other).await;
    send(request("PUT", "/bucket/b/key").header("x-amz-copy-source", "/bucket/a/key"), ClientAction::Copy).await;
    let objects = "<Delete><Object><Key>a/key</Key></Object></Delete>";
    send(request("POST", "/bucket?delete=").body(objects), ClientAction::Other).await;

    let created = send(request("POST", "/bucket/key?uploads="), ClientAction::Other).await;
    let upload = format!("uploadId={}", created.element("UploadId").unwrap());
    let part = send(request("PUT", &format!("/bucket/key?partNumber=1&{upload}")).body("a"), ClientAction::Other).await;
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag").unwrap());
    let parts = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    send(request("POST", &format!("/bucket/key?{upload}")).body(&parts), ClientAction::Other).await;
}

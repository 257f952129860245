//! Tests that an upload that is refused before `100 Continue` does not break the client's next request, with and
//! without HAProxy in between.

use std::process::Stdio;
use std::time::Duration;

use holdfast_tests::cluster::ports::Ports;
use holdfast_tests::cluster::{Options, tool};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

type Test = Result<(), Failure>;

const WITHIN: Duration = Duration::from_secs(20);

fn one_node() -> Options {
    Options { nodes: 1, shards: 1, ..Options::default() }
}

/// Announces an upload of `length` bytes to a missing bucket, and returns all that arrives until the connection closes.
async fn refusal(address: &str, length: u64) -> Result<String, Failure> {
    let mut stream = TcpStream::connect(address).await?;
    let head =
        format!("PUT /bucket/key HTTP/1.1\r\nhost: s3\r\nexpect: 100-continue\r\ncontent-length: {length}\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;
    let mut response = Vec::new();
    let closed = timeout(WITHIN, stream.read_to_end(&mut response)).await;
    let response = String::from_utf8(response)?;
    closed.map_err(|_| Failure::new(format!("the connection stays open after {response}")))??;
    assert!(response.starts_with("HTTP/1.1 404 ") && response.trim_end().ends_with("</Error>"), "{response}");
    assert!(response.contains("connection: close\r\n"), "{response}");
    Ok(response)
}

#[tokio::test]
async fn a_refusal_before_the_body_ends_with_its_connection() {
    on_cluster(one_node(), async |cluster| -> Test {
        for length in [0, 5, 1 << 30] {
            let response = refusal(&cluster.gateways()[0], length).await?;
            assert!(!response.contains("content-length") && !response.contains("transfer-encoding"), "{response}");
        }
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn haproxy_closes_the_connection_of_a_client_that_withholds_its_body() {
    let Some(haproxy) = tool::find("haproxy") else {
        return skip(Need::Package("haproxy"), "a refused upload behind HAProxy", &"it is not installed");
    };
    on_cluster(one_node(), async |cluster| -> Test {
        let ports = Ports::take()?;
        let (front, back) = (format!("127.0.0.1:{}", ports.of(0).s3), &cluster.gateways()[0]);
        let config = cluster.dir().join("haproxy.cfg");
        let timeouts = "timeout connect 1m\n timeout client 1m\n timeout server 1m";
        std::fs::write(&config, format!("listen s3\n mode http\n {timeouts}\n bind {front}\n server n1 {back}\n"))?;
        let mut command = Command::new(&haproxy);
        let _haproxy =
            command.args(["-db", "-n", "50", "-f"]).arg(&config).stdin(Stdio::null()).kill_on_drop(true).spawn()?;
        let listening = async || TcpStream::connect(&front).await.map(drop).map_err(|error| error.to_string());
        wait::until("HAProxy to listen", WITHIN, listening).await?;
        for length in [0, 5, 1 << 30] {
            refusal(&front, length).await?;
        }
        Ok(())
    })
    .await;
}

//! A request that is cut off on its way to the standby is an error, and no sign of an older release.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};

use holdfast_tests::sites::SETTLES_WITHIN;
use holdfast_tests::wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::snapshot::restart;
use super::{FOR, PRIMARY, STANDBY, create_versioned, get, on_sites, put, reads, small};
use crate::remote::{Test, done, must, refused};

/// The positions of these calls in `PartnerCall`. They have no fields, so that is the last byte of a request's head.
const REHEARSE: u8 = 11;
const RECALL: u8 = 14;
const NO_CALL: u8 = u8::MAX;
/// The bytes of a frame before its head.
const PREFIX_LEN: usize = 16;

/// Which call is cut off, and how often that has happened.
struct Damage {
    call: AtomicU8,
    count: AtomicU32,
}

/// Where the frame of `call` begins, if `bytes` have one.
fn frame_of(call: u8, bytes: &[u8]) -> Option<usize> {
    let start = bytes.windows(3).position(|window| window == b"HFR")?;
    let head_len = u32::from_be_bytes(bytes.get(start + 4..start + 8)?.try_into().ok()?) as usize;
    let has_no_fields = head_len < 96;
    (has_no_fields && *bytes.get(start + PREFIX_LEN + head_len - 1)? == call).then_some(start)
}

async fn relay(mut client: TcpStream, server: String, damage: Arc<Damage>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let ((mut requests, mut to_client), (mut responses, mut to_server)) = (client.split(), server.split());
    let forward = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let len = requests.read(&mut buffer).await?;
            let cut_at = frame_of(damage.call.load(Ordering::SeqCst), &buffer[..len]).map(|start| start + PREFIX_LEN);
            to_server.write_all(&buffer[..cut_at.unwrap_or(len)]).await?;
            damage.count.fetch_add(cut_at.is_some().into(), Ordering::SeqCst);
            if len == 0 || cut_at.is_some() {
                return to_server.shutdown().await;
            }
        }
    };
    tokio::try_join!(forward, tokio::io::copy(&mut responses, &mut to_client)).map(drop)
}

async fn accept(listener: TcpListener, server: String, damage: Arc<Damage>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(relay(client, server.clone(), damage.clone()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_is_cut_off_skips_neither_the_rehearsal_nor_the_check_for_a_rollback() {
    on_sites(small(), small(), async |sites| -> Test {
        let damage = Arc::new(Damage { call: NO_CALL.into(), count: 0.into() });
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("http://{}", listener.local_addr()?);
        let mut tasks = JoinSet::new();
        tasks.spawn(accept(listener, sites.west.cluster.gateways().remove(0), damage.clone()));

        sites.connect(FOR).await?;
        sites.east.add_remote(&sites.west, &endpoint, &format!("--for {FOR}")).await?;
        create_versioned(&mut sites.east.client(), PRIMARY).await?;
        sites.pair(PRIMARY, STANDBY).await?;
        sites.east.drained(PRIMARY).await?;

        damage.call.store(REHEARSE, Ordering::SeqCst);
        let (code, output) = sites.east.attempt("replicate demote photos").await?;
        must(code == Some(1) && output.contains("was not demoted") && output.contains("damaged"), output)?;

        // A process compares the sites before it first sends.
        damage.call.store(RECALL, Ordering::SeqCst);
        restart(&mut sites.east, |_| Ok(())).await?;
        done(&mut sites.east.client(), put(PRIMARY, "k", "data")).await?;
        let earlier = damage.count.load(Ordering::SeqCst);
        let has_tried = async || match damage.count.load(Ordering::SeqCst) - earlier {
            count @ ..3 => Err(format!("{count} calls were cut off")),
            _ => Ok(()),
        };
        wait::until("three more attempts", SETTLES_WITHIN, has_tried).await?;
        refused(&mut sites.west.client(), get(STANDBY, "k"), 404, "NoSuchKey").await?;

        damage.call.store(NO_CALL, Ordering::SeqCst);
        sites.east.drained(PRIMARY).await?;
        reads(&mut sites.west.client(), get(STANDBY, "k"), "data").await
    })
    .await;
}

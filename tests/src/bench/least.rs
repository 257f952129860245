//! The minimum CPU cost of a request to three nodes on this machine: the sum of its unavoidable steps, each measured in
//! isolation. Work that requests can share is excluded: log entries, their syncs and read index queries.

use std::fmt;
use std::hint::black_box;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crc_fast::CrcAlgorithm;
use holdfast_replica::file::{ALIGNED, Files, OpenMode, RealFiles};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use rustix::time::{ClockId, clock_gettime};
use s3s::dto::{HeadObjectInput, HeadObjectOutput};
use s3s::service::S3ServiceBuilder;
use s3s::{S3Request, S3Response, S3Result};

use super::Measured;
use super::load::{self, Case, Kind, Target};
use crate::client::sign::Keys;
use crate::rng::Rng;

const MIB: usize = 1 << 20;
/// Bytes per socket or file call.
const PIECE: usize = 256 << 10;
/// MiB processed to time each step; more than fits in the CPU caches.
const AMOUNT: usize = 128;
/// A body up to this size is part of a log entry.
const INLINE: u64 = 64 << 10;

/// CPU time in microseconds: per request for the first field, and per MiB for the others.
pub struct Steps {
    /// A signed request to hyper and s3s with an empty backend.
    request: f64,
    md5: f64,
    crc32c: f64,
    crc64: f64,
    send: f64,
    receive: f64,
    /// Reading from the page cache.
    read: f64,
    dir: PathBuf,
}

impl Steps {
    /// Measures the steps on the file system of `dir`.
    pub async fn measure(dir: &Path) -> Measured<Self> {
        let piece = Rng::new(1).bytes(PIECE);
        let crc = |algorithm| per_mib(|_| Ok(crc_fast::checksum(algorithm, black_box(&piece))));
        let (send, receive) = loopback(&piece)?;
        let path = dir.join("least-read");
        std::fs::write(&path, piece.repeat(AMOUNT * MIB / PIECE))?;
        let (file, mut buffer) = (RealFiles.open(&path, OpenMode::Read)?, piece.clone());
        std::fs::remove_file(path)?;
        Ok(Self {
            md5: per_mib(|_| Ok(fast_md5::digest(black_box(&piece))))?,
            crc32c: crc(CrcAlgorithm::Crc32Iscsi)?,
            crc64: crc(CrcAlgorithm::Crc64Nvme)?,
            read: per_mib(|at| file.read_exact_at(&mut buffer, at))?,
            request: request().await?,
            send,
            receive,
            dir: dir.to_owned(),
        })
    }

    /// Microseconds per operation, or `None` if most of its cost is shared or is in the index.
    pub fn least(&self, case: &Case) -> io::Result<Option<f64>> {
        let mib = case.size as f64 / MIB as f64;
        Ok(match case.kind {
            Kind::Head => Some(self.request),
            Kind::Get => Some(self.request + mib * (self.read + self.crc32c + self.send)),
            Kind::Put | Kind::Create | Kind::Parts if case.size > INLINE => {
                let bytes = self.md5 + self.crc64 + 2.0 * self.send + 3.0 * (self.receive + self.crc32c);
                Some(self.request + mib * bytes + 3.0 * self.file(case.size as usize)?)
            }
            Kind::Put | Kind::Create | Kind::Parts | Kind::Delete | Kind::List | Kind::Prefixes | Kind::Mixed => None,
        })
    }

    /// Writes `size` bytes and their checksums, bypassing the page cache, and syncs the file and its directory.
    fn file(&self, size: usize) -> io::Result<f64> {
        let dir = tempfile::tempdir_in(&self.dir)?;
        let memory = Rng::new(2).bytes(MIB + ALIGNED);
        let run = &memory[memory.as_ptr().align_offset(ALIGNED)..][..size.min(MIB)];
        let (count, began) = ((AMOUNT * MIB / size).clamp(1, 100), cpu_us());
        for number in 0..count {
            let staged = dir.path().join("staged");
            let file = RealFiles.open(&staged, OpenMode::Create)?;
            (0..size).step_by(MIB).try_for_each(|at| file.write_direct_at(run, at as u64))?;
            file.write_all_at(&run[..100], size as u64)?;
            file.sync_data()?;
            RealFiles.rename(&staged, &dir.path().join(number.to_string()))?;
            RealFiles.sync_dir(dir.path())?;
        }
        Ok((cpu_us() - began) / count as f64)
    }
}

impl fmt::Display for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { request, md5, crc32c, crc64, send, receive, read, .. } = self;
        write!(
            f,
            "µs of CPU: bare request {request:.0}; per MiB: MD5 {md5:.0}, CRC-32C {crc32c:.0}, CRC-64 {crc64:.0}, "
        )?;
        write!(f, "sent {send:.0}, received {receive:.0}, read from the page cache {read:.0}")
    }
}

/// CPU time of this thread.
fn cpu_us() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

/// `step` gets the offset of each piece.
fn per_mib<T>(mut step: impl FnMut(u64) -> io::Result<T>) -> io::Result<f64> {
    let began = cpu_us();
    for at in (0..AMOUNT * MIB).step_by(PIECE) {
        black_box(step(at as u64)?);
    }
    Ok((cpu_us() - began) / AMOUNT as f64)
}

/// The cost of both sending and receiving.
fn loopback(piece: &[u8]) -> io::Result<(f64, f64)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut to = TcpStream::connect(listener.local_addr()?)?;
    std::thread::scope(|scope| {
        let (mut from, mut buffer) = (listener.accept()?.0, piece.to_vec());
        let sender = scope.spawn(move || per_mib(|_| to.write_all(piece)));
        let received = per_mib(|_| from.read_exact(&mut buffer))?;
        Ok((sender.join().expect("it does not panic")?, received))
    })
}

struct Bare;

#[async_trait::async_trait]
impl s3s::S3 for Bare {
    async fn head_object(&self, _: S3Request<HeadObjectInput>) -> S3Result<S3Response<HeadObjectOutput>> {
        Ok(S3Response::new(HeadObjectOutput { content_length: Some(1), ..Default::default() }))
    }
}

async fn request() -> Measured<f64> {
    let keys = Keys { access: "bare".into(), secret: "a-secret-of-nobody".into() };
    let mut service = S3ServiceBuilder::new(Bare);
    service.set_auth(s3s::auth::SimpleAuth::from_single(keys.access.clone(), keys.secret.clone()));
    let service = service.build();
    let listener = TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let target = Target::new(vec![listener.local_addr()?.to_string()], keys, "bare", 1);
    let case =
        Case { kind: Kind::Head, size: 1, clients: 32, objects: 1, span: Duration::from_secs(2), operations: None };
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let serve = async move {
        let listener = tokio::net::TcpListener::from_std(listener)?;
        loop {
            let (stream, _) = tokio::select! {
                accepted = listener.accept() => accepted?,
                _ = &mut stopped => return io::Result::Ok(cpu_us()),
            };
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
        }
    };
    let server =
        std::thread::spawn(|| tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(serve));
    let outcome = load::run(&target, &case).await;
    drop(stop);
    match outcome.first_error {
        Some(error) => Err(error.into()),
        None => Ok(server.join().expect("it does not panic")? / outcome.operations as f64),
    }
}

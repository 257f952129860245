//! The minimum CPU cost of a request to three nodes on this machine: the sum of its unavoidable steps, each measured in
//! isolation. Work that requests can share is excluded: log entries, their syncs and read index queries.

use std::fmt;
use std::hint::black_box;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crc_fast::CrcAlgorithm;
use holdfast_gateway_lanes::{Hashes, Kernels, LANES_MAX};
use holdfast_replica::file::{ALIGNED, Files, OpenMode, RealFiles};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::agreement::{self, EphemeralPrivateKey, UnparsedPublicKey, X25519};
use ring::error::Unspecified;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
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
/// The most bytes that a TLS record holds.
const RECORD: usize = 16 << 10;
/// Handshakes to time.
const HANDSHAKES: usize = 200;

/// What decides which steps a request has. The default is copies, HTTP and an unsigned body.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// Whether large objects are coded 2+1.
    pub is_coded: bool,
    /// Whether clients and peers use TLS.
    pub has_tls: bool,
    /// Whether objects are encrypted at rest.
    pub has_sse: bool,
    pub hashing: Hashing,
}

/// How a gateway can hash the uploaded bodies.
#[derive(Clone, Copy, Debug, Default)]
pub enum Hashing {
    /// The MD5 of one body at a time.
    #[default]
    Alone,
    /// The MD5 of enough bodies to fill the lanes.
    Lanes,
    /// Their SHA-256 too.
    SignedLanes,
}

/// CPU time in microseconds: per request for the first two fields, and per MiB for the others.
pub struct Steps {
    /// A signed request to hyper and s3s with an empty backend.
    request: f64,
    /// A server's key exchange and signature.
    handshake: f64,
    md5: f64,
    md5_in_lanes: f64,
    sha256_in_lanes: f64,
    /// AES-128-GCM, the cheapest cipher of TLS.
    link_cipher: f64,
    /// AES-256-GCM, which encrypts objects.
    object_cipher: f64,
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
        let md5_in_lanes = hash_in_lanes(&piece, false)?;
        Ok(Self {
            handshake: handshake().map_err(|_| "the cryptography of a handshake failed")?,
            md5: per_mib(|_| Ok(fast_md5::digest(black_box(&piece))))?,
            md5_in_lanes,
            sha256_in_lanes: hash_in_lanes(&piece, true)? - md5_in_lanes,
            link_cipher: encrypt(&aead::AES_128_GCM)?,
            object_cipher: encrypt(&aead::AES_256_GCM)?,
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
    pub fn least(&self, case: &Case, conditions: Conditions) -> io::Result<Option<f64>> {
        let mib = case.size as f64 / MIB as f64;
        let is_inline = case.size <= INLINE;
        let conditions = Conditions { is_coded: conditions.is_coded && !is_inline, ..conditions };
        let handshake = if conditions.has_tls { self.handshake } else { 0.0 };

        Ok(match case.kind {
            Kind::Head => Some(self.request),
            Kind::Get => Some(self.request + mib * self.download(conditions)),
            Kind::Connect => Some(handshake + self.request + mib * self.download(conditions)),
            Kind::Put | Kind::Create | Kind::Parts => {
                let file_size = if conditions.is_coded { case.size / 2 } else { case.size };
                let file = if is_inline { 0.0 } else { self.file(file_size as usize)? };
                Some(self.request + mib * self.upload(conditions) + 3.0 * file)
            }
            Kind::Delete | Kind::List | Kind::Prefixes | Kind::Mixed => None,
        })
    }

    /// The cost of a MiB. With 2+1, half of it comes from another node.
    fn download(&self, conditions: Conditions) -> f64 {
        let crossings = if conditions.is_coded { 0.5 } else { 0.0 };
        self.read + self.crc32c + self.send + self.transport(crossings, conditions)
    }

    /// The cost of a MiB, without its files. Two other nodes get a copy each, or with 2+1 half as much.
    fn upload(&self, conditions: Conditions) -> f64 {
        let hashes = match conditions.hashing {
            Hashing::Alone => self.md5,
            Hashing::Lanes => self.md5_in_lanes,
            Hashing::SignedLanes => self.md5_in_lanes + self.sha256_in_lanes,
        };
        let crossings = if conditions.is_coded { 1.0 } else { 2.0 };
        // With 2+1, both the body and its fragments have checksums.
        let checksummed = if conditions.is_coded { 2.5 } else { 3.0 };
        self.receive + hashes + self.crc64 + checksummed * self.crc32c + self.transport(crossings, conditions)
    }

    /// The cost of sending a MiB between nodes `crossings` times, and of all its encryption and decryption.
    fn transport(&self, crossings: f64, conditions: Conditions) -> f64 {
        let link_cipher = if conditions.has_tls { self.link_cipher } else { 0.0 };
        let object_cipher = if conditions.has_sse { self.object_cipher } else { 0.0 };
        crossings * (self.send + self.receive + 2.0 * link_cipher) + link_cipher + object_cipher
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
        writeln!(f, "sent {send:.0}, received {receive:.0}, read from the page cache {read:.0},")?;

        let Self { handshake, md5_in_lanes, sha256_in_lanes, link_cipher, object_cipher, .. } = self;
        write!(f, "MD5 in lanes {md5_in_lanes:.0}, SHA-256 in lanes {sha256_in_lanes:.0}, ")?;
        write!(f, "AES-128-GCM {link_cipher:.0}, AES-256-GCM {object_cipher:.0}; TLS handshake {handshake:.0}")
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

/// The MD5, and optionally the SHA-256, of as many bodies as there are lanes. They share `piece`.
fn hash_in_lanes(piece: &[u8], with_sha256: bool) -> io::Result<f64> {
    let kernels = Kernels::detect();
    let shares: Vec<[&[u8]; 1]> = piece.chunks(PIECE / LANES_MAX).map(|share| [share]).collect();
    let mut hashes = vec![Hashes::new(with_sha256); LANES_MAX];
    let mut bodies: Vec<_> = hashes.iter_mut().zip(&shares).map(|(hashes, share)| (hashes, &share[..])).collect();
    per_mib(|_| {
        kernels.update(&mut bodies);
        Ok(())
    })
}

/// Encrypts records in place. Decrypting them takes about as long.
fn encrypt(algorithm: &'static aead::Algorithm) -> io::Result<f64> {
    let failed = |_: Unspecified| io::Error::other("the cipher failed");
    let key = LessSafeKey::new(UnboundKey::new(algorithm, &vec![1; algorithm.key_len()]).map_err(failed)?);
    let mut piece = vec![0; PIECE];
    per_mib(|_| {
        piece.chunks_mut(RECORD).try_for_each(|record| {
            let nonce = Nonce::assume_unique_for_key([0; aead::NONCE_LEN]);
            key.seal_in_place_separate_tag(nonce, Aad::empty(), record).map(drop).map_err(failed)
        })
    })
}

/// The public-key operations of a server in a full TLS 1.3 handshake: X25519, and a signature with ECDSA P-256.
fn handshake() -> Result<f64, Unspecified> {
    let random = SystemRandom::new();
    let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
    let key = EcdsaKeyPair::from_pkcs8(algorithm, EcdsaKeyPair::generate_pkcs8(algorithm, &random)?.as_ref(), &random)?;
    let client =
        UnparsedPublicKey::new(&X25519, EphemeralPrivateKey::generate(&X25519, &random)?.compute_public_key()?);

    let began = cpu_us();
    for _ in 0..HANDSHAKES {
        let own = EphemeralPrivateKey::generate(&X25519, &random)?;
        let share = own.compute_public_key()?;
        black_box(agreement::agree_ephemeral(own, &client, <[u8]>::len)?);
        black_box(key.sign(&random, share.as_ref())?);
    }
    Ok((cpu_us() - began) / HANDSHAKES as f64)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step costs a power of ten, so the digits of a sum say how often it counts.
    fn steps() -> Steps {
        Steps {
            request: 0.0,
            handshake: 0.0,
            md5: 0.0,
            md5_in_lanes: 0.0,
            crc32c: 0.0,
            crc64: 0.0,
            read: 0.0,
            sha256_in_lanes: 10_000.0,
            object_cipher: 1000.0,
            link_cipher: 100.0,
            receive: 10.0,
            send: 1.0,
            dir: PathBuf::new(),
        }
    }

    #[test]
    fn a_byte_is_encrypted_or_decrypted_at_each_end_of_each_link() {
        let coded = Conditions { is_coded: true, ..Conditions::default() };
        let encrypted = Conditions { has_tls: true, has_sse: true, ..coded };

        assert_eq!(steps().upload(Conditions::default()), 32.0);
        assert_eq!(steps().upload(Conditions { hashing: Hashing::SignedLanes, ..coded }), 10_021.0);
        assert_eq!(steps().upload(encrypted), 1321.0);
        assert_eq!(steps().download(Conditions::default()), 1.0);
        assert_eq!(steps().download(encrypted), 1206.5);
    }
}

//! `x-amz-meta-snowball-auto-extract`: stores each file of an uploaded tar archive with a PutObject of its own.
//!
//! No byte is stored before the checksum or signature that covers it has been verified. The extraction is not atomic,
//! and the response is a success only when every file is stored.

use std::io;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{join, join_all};
use futures::{SinkExt, StreamExt, TryStreamExt, stream};
use holdfast_gateway_protocol::body::{IntakeError, Verification};
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::document_limits::ARCHIVE_VERIFIED_BYTES;
use holdfast_gateway_protocol::minio_extension::{
    self, ARCHIVE_IGNORE_DIRS, ARCHIVE_IGNORE_ERRORS, ARCHIVE_PREFIX, EXTRACT_ARCHIVE, Place,
};
use holdfast_wire::seam::scheduler;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, header};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, S3Error, S3Result, s3_error};
use tokio_util::io::StreamReader;

use super::steps::{self, Steps};
use super::tar_reader::{CHUNK, TarEntry, TarReader};
use crate::s3::input::ClientBody;
use crate::s3::put::client_body;

/// The number of small files that are stored at a time. Together they fit the memory that a request is admitted with.
const CONCURRENCY: usize = 16;
/// The beginnings of the headers that every file gets from the request. MinIO does not pass on metadata or tags.
const OF_ARCHIVE: [&str; 5] =
    ["x-amz-acl", "x-amz-grant-", "x-amz-object-lock-", "x-amz-server-side-encryption", "x-amz-storage-class"];
/// The beginnings of the headers that a file gets from its own records.
const OF_FILE: [&str; 10] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-meta-",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-minio-",
];

/// Extracts the archive, and returns its MD5 in hex.
pub async fn extract(steps: &Steps<'_>, body: ClientBody) -> S3Result<String> {
    if steps.shared.minio.is_none() {
        let advice = "Holdfast extracts archives only when it is started under the name minio. Upload each file as an \
                      object, or omit the header to store the archive itself.";
        return Err(minio_extension::refusal(Place::Header, EXTRACT_ARCHIVE, advice).into());
    }
    let (head, claim) = (&steps.call.head, ChecksumClaim::of_headers(&steps.call.head.headers)?);
    let hash = head.payload_hash().unwrap_or_default();
    let has_claim = claim != ChecksumClaim::NONE;
    let intake = client_body(Some(steps.call), body.body, body.len, claim)?;
    let has_checksum = has_claim || intake.has_signed_hash();
    let fits = intake.len <= ARCHIVE_VERIFIED_BYTES as u64;
    // The stream withholds each signed chunk until it is verified.
    if has_checksum && !fits && !hash.starts_with("STREAMING-AWS4-") {
        return Err(s3_error!(
            EntityTooLarge,
            "An archive is verified before it is extracted, and can have at most {ARCHIVE_VERIFIED_BYTES} bytes. Split it."
        ));
    }
    scheduler::heavy();
    let (mut bytes, verification) = intake.stream();
    if has_checksum && fits {
        let mut chunks = Vec::new();
        while let Some(chunk) = bytes.next().await {
            let chunk = chunk.map_err(|_| S3Error::from(failure(&verification).unwrap_or(IntakeError::Incomplete)))?;
            if let Some(admission) = steps.admission {
                admission.grow((chunk.len() + size_of::<Bytes>()) as u64)?;
            }
            chunks.push(chunk);
        }
        bytes = stream::iter(chunks.into_iter().map(Ok)).boxed();
    }
    let source = StreamReader::new(bytes.fuse().map_err(io::Error::other));
    let mut extraction = Extraction { steps, waiting: Vec::new(), stored: 0, skipped: None };
    let extracted = match TarReader::open(source).await {
        Ok(reader) => extraction.run(reader).await,
        Err(error) => Err(unreadable(error)),
    };
    let error = match (verification.take(), extracted) {
        (Some(Ok(received)), Ok(())) => return Ok(received.etag),
        (Some(Err(error)), _) => error.into(),
        (_, Err(error)) => error,
        (None, Ok(())) => IntakeError::Incomplete.into(),
    };
    Err(steps::with_sentence(error, &format!("Files extracted from the archive: {}.", extraction.stored)))
}

fn failure(verification: &Verification) -> Option<IntakeError> {
    verification.take()?.err()
}

fn unreadable(error: io::Error) -> S3Error {
    match error.kind() {
        io::ErrorKind::Unsupported => s3_error!(NotImplemented, "The archive cannot be extracted: {error}"),
        _ => s3_error!(InvalidRequest, "The body is not a valid tar archive: {error}"),
    }
}

struct Extraction<'a> {
    steps: &'a Steps<'a>,
    /// Small files with different keys, which are stored together.
    waiting: Vec<(Parts, Bytes)>,
    stored: u64,
    /// The error of the first file that was skipped.
    skipped: Option<S3Error>,
}

impl Extraction<'_> {
    fn option(&self, name: &str) -> String {
        let value = self.steps.call.head.headers.get(name);
        value.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).unwrap_or_default()
    }

    async fn run(&mut self, mut reader: TarReader) -> S3Result<()> {
        let prefix = cleaned(&self.option(ARCHIVE_PREFIX))?;
        let ignores_directories = self.option(ARCHIVE_IGNORE_DIRS).eq_ignore_ascii_case("true");
        while let Some(entry) = reader.next().await.map_err(unreadable)? {
            if entry.is_directory && ignores_directories {
                continue;
            }
            let head = match self.head(&prefix, &entry) {
                Ok(Some(head)) => head,
                Ok(None) => continue,
                Err(error) => {
                    self.count(Err(error))?;
                    continue;
                }
            };
            // Of two files with one name, the later must be stored last.
            let is_repeated = self.waiting.iter().any(|(other, _)| other.uri == head.uri);
            if is_repeated || entry.size > CHUNK || self.waiting.len() == CONCURRENCY {
                self.flush().await?;
            }
            if entry.size > CHUNK {
                self.stream(head, &mut reader).await?;
            } else {
                let content = reader.chunk().await.map_err(unreadable)?;
                self.waiting.push((head, content.unwrap_or_default()));
            }
        }
        self.flush().await?;
        match self.skipped.take() {
            None => Ok(()),
            // The fault is that of the request, such as an unknown encryption key.
            Some(error) if self.stored == 0 => Err(error),
            // Files must not count as skipped because the caller's key or session has ended.
            Some(_) => self.steps.identify().await.map(drop),
        }
    }

    /// The head of the PutObject for an entry; `None` for the archive's own directory.
    fn head(&self, prefix: &str, entry: &TarEntry) -> S3Result<Option<Parts>> {
        let name = cleaned(&entry.path)?;
        if name.is_empty() {
            return Ok(None);
        }
        if entry.records.contains_key("minio.versionId") {
            return Err(s3_error!(
                NotImplemented,
                "Choosing a version ID is not implemented. Omit it from the archive"
            ));
        }
        let (before, after) = (if prefix.is_empty() { "" } else { "/" }, if entry.is_directory { "/" } else { "" });
        let mut head = self.steps.head(Method::PUT, &format!("{prefix}{before}{name}{after}"), &[])?;
        head.headers.insert(header::CONTENT_LENGTH, entry.size.into());
        self.steps.inherit(&mut head.headers, |name| OF_ARCHIVE.iter().any(|start| name.starts_with(start)));
        // MinIO guesses the type only of a file without records.
        let guessed = mime_guess::from_path(&name).first_raw().filter(|_| !entry.is_directory);
        let kind = if entry.records.is_empty() {
            guessed.unwrap_or("application/octet-stream")
        } else {
            "binary/octet-stream"
        };
        head.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        for (record, value) in &entry.records {
            let Some(name) = record.strip_prefix("minio.metadata.").map(str::to_ascii_lowercase) else { continue };
            if OF_FILE.iter().any(|start| name.starts_with(start)) {
                let pair = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value).ok());
                let (name, value) = pair.ok_or_else(|| s3_error!(InvalidArgument, "{record} is not a valid header"))?;
                head.headers.insert(name, value);
            }
        }
        Ok(Some(head))
    }

    async fn flush(&mut self) -> S3Result<()> {
        let mut puts = Vec::new();
        for (head, content) in std::mem::take(&mut self.waiting) {
            puts.push(self.steps.send(head, content.into()));
        }
        let mut first = Ok(());
        for result in join_all(puts).await {
            first = first.and(self.count(result));
        }
        first
    }

    /// Stores the current entry while it is read.
    async fn stream(&mut self, head: Parts, reader: &mut TarReader) -> S3Result<()> {
        let (mut sender, frames) = mpsc::channel::<io::Result<Frame<Bytes>>>(0);
        let reading = async move {
            // If reading fails, the body ends early and is not stored.
            while let Some(chunk) = reader.chunk().await? {
                if sender.send(Ok(Frame::data(chunk))).await.is_err() {
                    break;
                }
            }
            Ok::<_, io::Error>(())
        };
        let storing = self.steps.send(head, Body::http_body_unsync(StreamBody::new(frames)));
        let (read, stored) = join(reading, storing).await;
        read.map_err(unreadable)?;
        self.count(stored)
    }

    /// A client may ask to skip files that are refused, but never those that a retry could store.
    fn count(&mut self, result: S3Result<Bytes>) -> S3Result<()> {
        let is_final = |error: &S3Error| {
            error.status_code().is_some_and(|status| matches!(status.as_u16(), 400 | 403))
                && error.code().as_str() != "QuotaExceeded"
        };
        match result {
            Ok(_) => self.stored += 1,
            Err(error) if is_final(&error) && self.option(ARCHIVE_IGNORE_ERRORS).eq_ignore_ascii_case("true") => {
                self.skipped.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// A path without `.`, `..`, or slashes that are repeated or at its ends.
fn cleaned(path: &str) -> S3Result<String> {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." if segments.pop().is_some() => {}
            ".." => return Err(s3_error!(InvalidArgument, "The path {path:?} leaves the archive")),
            name => segments.push(name),
        }
    }
    Ok(segments.join("/"))
}

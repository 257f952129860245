//! Reads a tar archive from a stream, with bounded memory. The `tar` crate decodes the headers; its own reader blocks,
//! and holds extended headers of any size.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::pin::Pin;

use async_compression::tokio::bufread::GzipDecoder;
use bytes::Bytes;
use holdfast_gateway_protocol::document_limits::ARCHIVE_HEADER_BYTES;
use tar::{EntryType, Header};
use tokio::io::{AsyncBufRead, AsyncRead, AsyncReadExt};

const BLOCK: u64 = 512;
/// The most bytes that [`TarReader::chunk`] returns.
pub const CHUNK: u64 = 64 << 10;
const GZIP: &[u8] = b"\x1f\x8b\x08";
/// The first bytes of the other compressed formats that MinIO reads.
const UNSUPPORTED: [(&[u8], &str); 4] =
    [(b"\xff\x06\0\0", "S2"), (b"\x28\xb5\x2f\xfd", "Zstandard"), (b"\x04\x22\x4d\x18", "LZ4"), (b"BZh", "bzip2")];

/// The records of an entry's PAX header.
pub type Records = BTreeMap<String, Vec<u8>>;

/// A file or a directory.
pub struct TarEntry {
    pub path: String,
    pub is_directory: bool,
    pub size: u64,
    pub records: Records,
}

pub struct TarReader {
    source: Pin<Box<dyn AsyncRead + Send>>,
    /// The unread bytes of the current entry, and the padding after them.
    left: u64,
    padding: u64,
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

fn unsupported(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

impl TarReader {
    /// Opens an archive that is plain or compressed with gzip.
    pub async fn open(mut source: impl AsyncBufRead + Send + Unpin + 'static) -> io::Result<Self> {
        let mut start = Vec::new();
        (&mut source).take(4).read_to_end(&mut start).await?;
        if let Some((_, name)) = UNSUPPORTED.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(unsupported(format!("{name} compression is not implemented; use gzip or no compression")));
        }
        let is_gzip = start.starts_with(GZIP);
        let whole = AsyncReadExt::chain(Cursor::new(start), source);
        let source: Pin<Box<dyn AsyncRead + Send>> = if is_gzip {
            let mut decoder = GzipDecoder::new(whole);
            decoder.multiple_members(true);
            Box::pin(decoder)
        } else {
            Box::pin(whole)
        };
        Ok(Self { source, left: 0, padding: 0 })
    }

    /// Skips to the next file or directory. Links are skipped too. `None` once the source has been read to its end.
    pub async fn next(&mut self) -> io::Result<Option<TarEntry>> {
        let (mut records, mut long_name) = (Records::new(), None);
        loop {
            let Some(header) = self.header().await? else { return Ok(None) };
            let kind = header.entry_type();
            if matches!(kind, EntryType::XHeader | EntryType::GNULongName) {
                let text = self.extended_header(header.entry_size()?).await?;
                match kind {
                    EntryType::XHeader => records = pax_records(&text).ok_or_else(|| invalid("invalid PAX header"))?,
                    _ => long_name = text.split(|byte| *byte == 0).next().map(<[u8]>::to_vec),
                }
                continue;
            }
            if kind == EntryType::GNUSparse || records.keys().any(|name| name.starts_with("GNU.sparse.")) {
                return Err(unsupported("sparse files are not implemented; create the archive without them".into()));
            }
            let is_special =
                matches!(kind, EntryType::Directory | EntryType::Char | EntryType::Block | EntryType::Fifo);
            let size = match records.get("size") {
                _ if is_special || matches!(kind, EntryType::Link | EntryType::Symlink) => 0,
                Some(text) => String::from_utf8_lossy(text).parse().map_err(|_| invalid("invalid PAX size"))?,
                None => header.entry_size()?,
            };
            self.begin(size);
            if is_special || matches!(kind, EntryType::Regular | EntryType::Continuous) {
                let path = records.get("path").cloned().or(long_name).unwrap_or_else(|| header.path_bytes().to_vec());
                let path = String::from_utf8(path).map_err(|_| invalid("a file name is not UTF-8"))?;
                let is_directory = kind == EntryType::Directory || (size == 0 && path.ends_with('/'));
                return Ok(Some(TarEntry { path, is_directory, size, records }));
            }
            if kind != EntryType::GNULongLink {
                (records, long_name) = (Records::new(), None);
            }
        }
    }

    /// The next bytes of the current entry; `None` at its end.
    pub async fn chunk(&mut self) -> io::Result<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        let chunk = self.read(self.left.min(CHUNK)).await?;
        if chunk.len() as u64 != self.left.min(CHUNK) {
            return Err(invalid("it ends within a file"));
        }
        self.left -= chunk.len() as u64;
        Ok(Some(chunk.into()))
    }

    /// Reads `len` bytes, or fewer at the end of the source.
    async fn read(&mut self, len: u64) -> io::Result<Vec<u8>> {
        // Decompressing what is in memory never waits, and would keep other tasks from running.
        tokio::task::yield_now().await;
        let mut bytes = Vec::with_capacity(len as usize);
        (&mut self.source).take(len).read_to_end(&mut bytes).await?;
        Ok(bytes)
    }

    fn begin(&mut self, size: u64) {
        (self.left, self.padding) = (size, (BLOCK - size % BLOCK) % BLOCK);
    }

    async fn extended_header(&mut self, size: u64) -> io::Result<Bytes> {
        if size > ARCHIVE_HEADER_BYTES as u64 {
            return Err(invalid(format!("an extended header can have at most {ARCHIVE_HEADER_BYTES} bytes")));
        }
        self.begin(size);
        Ok(self.chunk().await?.unwrap_or_default())
    }

    /// Skips the rest of the current entry, and reads the next header. MinIO's Go SDK ends an archive without a marker.
    async fn header(&mut self) -> io::Result<Option<Header>> {
        while self.chunk().await?.is_some() {}
        let padding = std::mem::take(&mut self.padding);
        let read = self.read(padding + BLOCK).await?;
        let mut block = read.get(padding as usize..).unwrap_or_default().to_vec();
        if block.iter().all(|byte| *byte == 0) {
            // Files after the marker would be lost silently, and the checksums are at the end.
            while !block.is_empty() {
                block = self.read(CHUNK).await?;
                if block.iter().any(|byte| *byte != 0) {
                    return Err(invalid("data follows its end marker"));
                }
            }
            return Ok(None);
        }
        if block.len() as u64 != BLOCK {
            return Err(invalid("it ends within a header"));
        }
        let mut header = Header::from_byte_slice(&block).clone();
        let declared = header.cksum().ok();
        header.set_cksum();
        if declared == header.cksum().ok() { Ok(Some(header)) } else { Err(invalid("a header has a wrong checksum")) }
    }
}

/// Parses records of the form `LENGTH NAME=VALUE\n`, whose values may contain any bytes.
fn pax_records(mut text: &[u8]) -> Option<Records> {
    let mut records = Records::new();
    while !text.is_empty() {
        let space = text.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = text.split_at_checked(str::from_utf8(&text[..space]).ok()?.parse().ok()?)?;
        let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = pair.iter().position(|byte| *byte == b'=')?;
        records.insert(String::from_utf8_lossy(&pair[..equals]).into_owned(), pair[equals + 1..].to_vec());
        text = rest;
    }
    Some(records)
}

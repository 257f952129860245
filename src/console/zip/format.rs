//! Encodes a streamed zip archive without compressing it. Does no I/O.
//!
//! ```text
//! (local header, content, data descriptor)…  central header…  Zip64 end  Zip64 locator  end
//! ```
//! The records are those of PKWARE's APPNOTE.TXT, section 4.3. A streaming reader such as Java's can find the end of an
//! entry only if it is deflated, so the content is wrapped in uncompressed deflate blocks (RFC 1951, section 3.2.4). It
//! also expects Zip64 sizes only where they are needed.

use bytes::{BufMut, Bytes};
use crc_fast::{CrcAlgorithm, Digest};
use time::OffsetDateTime;

/// 4.5: the first that has Zip64.
const VERSION: u16 = 45;

const MADE_ON_UNIX: u16 = (3 << 8) | VERSION;

/// Checksum and sizes follow the content; names are UTF-8.
const FLAGS: u16 = (1 << 3) | (1 << 11);

const DEFLATED: u16 = 8;

const ZIP64_EXTRA: u16 = 1;

/// Placeholder for a value that is stored in a Zip64 field.
const ZIP64_MARKER: u32 = u32::MAX;

/// The maximum content of a deflate block, in bytes.
const BLOCK: u64 = u16::MAX as u64;

/// An empty block that is marked as the last one. Every block has a header of this length.
const LAST_BLOCK: [u8; 5] = [1, 0, 0, 0xFF, 0xFF];

/// An archive being written.
#[derive(Default)]
pub struct Archive {
    offset: u64,
    entries: u64,
    directory: Vec<u8>,
}

/// An entry being written.
pub struct ZipEntry {
    name: String,
    modified: u32,
    offset: u64,
    size: u64,
    written: u64,
    crc: Digest,
}

impl ZipEntry {
    /// Returns the next piece of content as it is stored; `None` if it exceeds the entry's size.
    pub fn encode(&mut self, mut content: &[u8]) -> Option<Bytes> {
        self.size.checked_sub(self.written + content.len() as u64)?;
        self.crc.update(content);
        let mut out = Vec::with_capacity(content.len() + 64);
        while !content.is_empty() {
            if self.written.is_multiple_of(BLOCK) {
                let len = (self.size - self.written).min(BLOCK) as u16;
                out.put_u8(0);
                out.put_u16_le(len);
                out.put_u16_le(!len);
            }
            let (piece, rest) = content.split_at(content.len().min((BLOCK - self.written % BLOCK) as usize));
            out.put_slice(piece);
            (self.written, content) = (self.written + piece.len() as u64, rest);
        }
        Some(out.into())
    }

    pub fn is_complete(&self) -> bool {
        self.written == self.size
    }

    fn stored_size(&self) -> u64 {
        self.size + (self.size.div_ceil(BLOCK) + 1) * LAST_BLOCK.len() as u64
    }

    fn is_large(&self) -> bool {
        self.stored_size() > u64::from(ZIP64_MARKER)
    }

    /// Writes the fields that local and central headers have in common.
    fn describe(&self, out: &mut Vec<u8>, [crc, stored_size, size]: [u32; 3], zip64: &[u64]) {
        out.put_u16_le(VERSION);
        out.put_u16_le(FLAGS);
        out.put_u16_le(DEFLATED);
        [self.modified, crc, stored_size, size].into_iter().for_each(|field| out.put_u32_le(field));
        out.put_u16_le(self.name.len() as u16);
        out.put_u16_le(if zip64.is_empty() { 0 } else { 4 + size_of_val(zip64) as u16 });
    }

    fn name_and_extra(&self, out: &mut Vec<u8>, zip64: &[u64]) {
        out.put_slice(self.name.as_bytes());
        if !zip64.is_empty() {
            out.put_u16_le(ZIP64_EXTRA);
            out.put_u16_le(size_of_val(zip64) as u16);
            zip64.iter().for_each(|number| out.put_u64_le(*number));
        }
    }
}

impl Archive {
    /// Begins an entry of `size` bytes and returns its local header. The name must be shorter than 64 KiB.
    pub fn begin(&mut self, name: String, modified: OffsetDateTime, size: u64) -> (ZipEntry, Bytes) {
        let crc = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        let entry = ZipEntry { name, modified: dos_time(modified), offset: self.offset, size, written: 0, crc };
        let (size, zip64) = if entry.is_large() { (ZIP64_MARKER, &[0, 0][..]) } else { (0, &[][..]) };
        let mut out = b"PK\x03\x04".to_vec();
        entry.describe(&mut out, [0, size, size], zip64);
        entry.name_and_extra(&mut out, zip64);
        self.offset += out.len() as u64;
        (entry, out.into())
    }

    /// Ends a complete entry, and returns its last block and its data descriptor.
    pub fn end(&mut self, entry: ZipEntry) -> Bytes {
        let crc = entry.crc.finalize() as u32;
        let numbers = [entry.size, entry.stored_size(), entry.offset];
        let [size, stored_size, offset] = numbers.map(|number| u32::try_from(number).unwrap_or(ZIP64_MARKER));
        let zip64: Vec<_> = numbers.into_iter().filter(|number| *number >= u64::from(ZIP64_MARKER)).collect();
        let mode: u32 = if entry.name.ends_with('/') { 0o040_755 } else { 0o100_644 };
        let central = &mut self.directory;
        central.put_slice(b"PK\x01\x02");
        central.put_u16_le(MADE_ON_UNIX);
        entry.describe(central, [crc, stored_size, size], &zip64);
        central.put_bytes(0, 6); // No comment, the first disk, no internal attributes.
        central.put_u32_le(mode << 16);
        central.put_u32_le(offset);
        entry.name_and_extra(central, &zip64);
        let mut descriptor = b"PK\x07\x08".to_vec();
        descriptor.put_u32_le(crc);
        let width = if entry.is_large() { 8 } else { 4 };
        descriptor.put_uint_le(entry.stored_size(), width);
        descriptor.put_uint_le(entry.size, width);
        self.offset += entry.stored_size() + descriptor.len() as u64;
        self.entries += 1;
        [&LAST_BLOCK[..], &descriptor].concat().into()
    }

    /// Size of the central directory, which stays in memory until the end.
    pub fn held(&self) -> usize {
        self.directory.len()
    }

    /// Returns the central directory and the end records.
    pub fn finish(self) -> Bytes {
        let Self { offset, entries, directory: mut out } = self;
        let size = out.len() as u64;
        out.put_slice(b"PK\x06\x06");
        out.put_u64_le(44); // The rest of this record.
        out.put_u16_le(MADE_ON_UNIX);
        out.put_u16_le(VERSION);
        out.put_bytes(0, 8); // Everything is on the first disk.
        [entries, entries, size, offset].into_iter().for_each(|number| out.put_u64_le(number));

        out.put_slice(b"PK\x06\x07");
        out.put_u32_le(0);
        out.put_u64_le(offset + size);
        out.put_u32_le(1); // Disks.

        out.put_slice(b"PK\x05\x06");
        out.put_bytes(0, 4);
        out.put_bytes(0xFF, 12); // Counts, size and offset are in the Zip64 record.
        out.put_u16_le(0);
        out.into()
    }
}

fn dos_time(at: OffsetDateTime) -> u32 {
    let year = (at.year().clamp(1980, 2107) - 1980) as u32;
    let [month, day, hour, minute, second] =
        [u8::from(at.month()), at.day(), at.hour(), at.minute(), at.second()].map(u32::from);
    (year << 25) | (month << 21) | (day << 16) | (hour << 11) | (minute << 5) | (second / 2)
}

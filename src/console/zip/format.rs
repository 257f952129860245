//! Encodes a streamed zip archive: uncompressed and always Zip64. Does no I/O.
//!
//! ```text
//! (local header, content, data descriptor)…  central header…  Zip64 end  Zip64 locator  end
//! ```
//! The records are those of PKWARE's APPNOTE.TXT, section 4.3.

use bytes::{BufMut, Bytes};
use crc_fast::{CrcAlgorithm, Digest};
use time::OffsetDateTime;

/// 4.5: the first that has Zip64.
const VERSION: u16 = 45;
const MADE_ON_UNIX: u16 = (3 << 8) | VERSION;
/// Checksum and sizes follow the content; names are UTF-8.
const FLAGS: u16 = (1 << 3) | (1 << 11);
const STORED: u16 = 0;
const ZIP64_EXTRA: u16 = 1;
/// Placeholder for a value that is stored in a Zip64 field.
const ZIP64_MARKER: u32 = u32::MAX;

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
    crc: Digest,
}

impl ZipEntry {
    /// Adds content to the size and checksum.
    pub fn update(&mut self, content: &[u8]) {
        self.size += content.len() as u64;
        self.crc.update(content);
    }

    /// Bytes of content so far.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// What local and central headers have in common.
    fn describe(&self, out: &mut Vec<u8>, crc: u32, zip64: &[u64]) {
        out.put_u16_le(VERSION);
        out.put_u16_le(FLAGS);
        out.put_u16_le(STORED);
        out.put_u32_le(self.modified);
        out.put_u32_le(crc);
        out.put_u32_le(ZIP64_MARKER);
        out.put_u32_le(ZIP64_MARKER);
        out.put_u16_le(self.name.len() as u16);
        out.put_u16_le(4 + size_of_val(zip64) as u16);
    }

    fn name_and_extra(&self, out: &mut Vec<u8>, zip64: &[u64]) {
        out.put_slice(self.name.as_bytes());
        out.put_u16_le(ZIP64_EXTRA);
        out.put_u16_le(size_of_val(zip64) as u16);
        zip64.iter().for_each(|number| out.put_u64_le(*number));
    }
}

impl Archive {
    /// Begins an entry and returns its local header. The name must be shorter than 64 KiB.
    pub fn begin(&mut self, name: String, modified: OffsetDateTime) -> (ZipEntry, Bytes) {
        let crc = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        let entry = ZipEntry { name, modified: dos_time(modified), offset: self.offset, size: 0, crc };
        let mut out = b"PK\x03\x04".to_vec();
        entry.describe(&mut out, 0, &[0, 0]);
        entry.name_and_extra(&mut out, &[0, 0]);
        self.offset += out.len() as u64;
        (entry, out.into())
    }

    /// Ends an entry and returns its data descriptor.
    pub fn end(&mut self, entry: ZipEntry) -> Bytes {
        let (crc, zip64) = (entry.crc.finalize() as u32, [entry.size, entry.size, entry.offset]);
        let mode: u32 = if entry.name.ends_with('/') { 0o040_755 } else { 0o100_644 };
        let central = &mut self.directory;
        central.put_slice(b"PK\x01\x02");
        central.put_u16_le(MADE_ON_UNIX);
        entry.describe(central, crc, &zip64);
        central.put_bytes(0, 6); // No comment, the first disk, no internal attributes.
        central.put_u32_le(mode << 16);
        central.put_u32_le(ZIP64_MARKER);
        entry.name_and_extra(central, &zip64);

        let mut out = b"PK\x07\x08".to_vec();
        out.put_u32_le(crc);
        out.put_u64_le(entry.size);
        out.put_u64_le(entry.size);
        self.offset += entry.size + out.len() as u64;
        self.entries += 1;
        out.into()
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

//! The format in which rows are transferred, in a snapshot to another node or in a backup.
//!
//! ```text
//! chunk   01 | row…
//! row     space u8 | key length u32 LE | value length u32 LE | key without group and generation | value
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::IndexError;
use super::engine::KeySpace;

const VERSION: u8 = 1;
/// The size of a row header, in bytes.
const HEAD: usize = 9;

/// Starts an empty chunk.
pub fn begin(capacity: usize) -> BytesMut {
    let mut chunk = BytesMut::with_capacity(1 + capacity);
    chunk.put_u8(VERSION);
    chunk
}

pub fn put_row(chunk: &mut BytesMut, space: KeySpace, suffix: &[u8], value: &[u8]) {
    chunk.put_u8(space as u8);
    chunk.put_u32_le(suffix.len() as u32);
    chunk.put_u32_le(value.len() as u32);
    chunk.put_slice(suffix);
    chunk.put_slice(value);
}

/// A row: its key space, its key without group and generation, and its value.
pub type ChunkRow = (KeySpace, Bytes, Bytes);

/// Iterates over the rows of a chunk without copying them. The iterator ends after an error.
pub fn rows(mut chunk: Bytes) -> Result<impl Iterator<Item = Result<ChunkRow, IndexError>>, IndexError> {
    if chunk.is_empty() || chunk.get_u8() != VERSION {
        return Err(IndexError::BrokenSnapshot);
    }
    Ok(std::iter::from_fn(move || {
        if chunk.is_empty() {
            return None;
        }
        let row = row(&mut chunk);
        if row.is_err() {
            chunk.clear();
        }
        Some(row)
    }))
}

fn row(chunk: &mut Bytes) -> Result<ChunkRow, IndexError> {
    if chunk.len() < HEAD {
        return Err(IndexError::BrokenSnapshot);
    }
    let space = match chunk.get_u8() {
        0 => KeySpace::Records,
        1 => KeySpace::Bodies,
        _ => return Err(IndexError::BrokenSnapshot),
    };
    let (key_len, value_len) = (chunk.get_u32_le() as usize, chunk.get_u32_le() as usize);
    if key_len == 0 || chunk.len() < key_len || chunk.len() - key_len < value_len {
        return Err(IndexError::BrokenSnapshot);
    }
    let suffix = chunk.split_to(key_len);
    Ok((space, suffix, chunk.split_to(value_len)))
}

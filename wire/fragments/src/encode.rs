//! Turns a blob's bytes into the blocks and the footer of its file, one stripe at a time. Pure.
//!
//! No block of the blob is used before it matches the checksum that it got at the upload, and no parity is returned
//! before a data block has been rebuilt from it.

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};

use super::error::{BlobError, Damage};
use super::form::BlobForm;
use super::format::{self, BLOCK, BlobTrailer, Footer, SUM};
use super::fragment::stripes::{share_sum, tested_block};
use super::fragment::{self, FragmentFooter, code};

/// Which blocks an encoder is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncoderInput {
    /// All blocks of the blob.
    Whole,
    /// Only those that the file keeps.
    Share,
}

/// What an encoder takes and makes.
#[derive(Clone, Copy, Debug)]
pub struct EncoderPlan {
    pub trailer: BlobTrailer,
    pub form: BlobForm,
    pub input: EncoderInput,
}

impl EncoderPlan {
    pub fn stripes(&self) -> u64 {
        fragment::stripes(self.trailer.len, self.kind().k)
    }

    /// The lengths of the blocks that the encoder takes for a stripe.
    pub fn input_lens(&self, stripe: u64) -> Vec<usize> {
        let (len, kind) = (self.trailer.len, self.kind());
        match self.input {
            EncoderInput::Share => vec![fragment::block_len(len, kind, stripe)],
            EncoderInput::Whole => {
                let bytes = fragment::stripe_len(len, kind.k, stripe);
                (0..bytes).step_by(BLOCK).map(|start| BLOCK.min(bytes - start)).collect()
            }
        }
    }

    /// The error for input that does not fit its length or its checksums.
    pub fn differs(&self) -> BlobError {
        BlobError::Corrupt { group: self.trailer.group, id: self.trailer.id, damage: Damage::Differs }
    }

    fn unencodable(&self, reason: &'static str) -> BlobError {
        BlobError::Unencodable { group: self.trailer.group, id: self.trailer.id, reason }
    }

    /// A copy has the blocks of the only data seat of stripes that are one block long.
    fn kind(&self) -> FragmentKind {
        match self.form {
            BlobForm::Copy => FragmentKind { k: CodeWidth::COPIES, seat: Seat(0) },
            BlobForm::Fragment(kind) => kind,
        }
    }
}

/// Encodes the stripes of one blob, in order.
pub struct FileEncoder {
    plan: EncoderPlan,
    /// The checksums that the blob's blocks got at the upload.
    original: Vec<u8>,
    /// The checksums of a fragment's blocks so far.
    table: Vec<u8>,
    /// The number of the next stripe.
    stripe: u64,
}

impl FileEncoder {
    pub fn new(plan: EncoderPlan, original: Vec<u8>) -> Result<Self, BlobError> {
        if matches!(plan.form, BlobForm::Fragment(kind) if !kind.is_valid()) {
            return Err(plan.unencodable("there is no such code or seat"));
        }
        if original.len() as u64 != format::blocks(plan.trailer.len) * SUM as u64 {
            return Err(plan.differs());
        }
        Ok(Self { plan, original, table: Vec::new(), stripe: 0 })
    }

    /// Takes the next stripe's blocks, of the [planned lengths](EncoderPlan::input_lens), and returns the file's block.
    pub fn encode(&mut self, blocks: &[Bytes]) -> Result<Bytes, BlobError> {
        let kind = self.plan.kind();
        let block = match (self.plan.input, code::data_column(kind)) {
            (EncoderInput::Whole, _) => {
                self.check(0, blocks)?;
                tested_block(&self.plan.trailer, kind, blocks)?
            }
            (EncoderInput::Share, column) => {
                column.map_or(Ok(()), |column| self.check(column, blocks))?;
                blocks.first().cloned().unwrap_or_default()
            }
        };
        if self.plan.form != BlobForm::Copy {
            self.table.extend(share_sum(&self.plan.trailer, kind, self.stripe, &block, &self.original).to_le_bytes());
        }
        self.stripe += 1;
        Ok(block)
    }

    /// The file's footer, once every stripe has been encoded.
    pub fn footer(self) -> Result<Vec<u8>, BlobError> {
        let Self { plan, original, table, stripe } = self;
        match plan.form {
            _ if stripe != plan.stripes() => Err(plan.differs()),
            BlobForm::Copy => Ok(Footer::of(plan.trailer, original).bytes().to_vec()),
            BlobForm::Fragment(kind) => match FragmentFooter::new(plan.trailer, kind, &table, &original) {
                Ok(footer) => Ok(footer.bytes().to_vec()),
                Err(_) => Err(plan.differs()),
            },
        }
    }

    /// Checks data blocks of the current stripe, from `column` on, against the checksums of the upload.
    fn check(&self, column: usize, blocks: &[Bytes]) -> Result<(), BlobError> {
        let first = self.stripe * u64::from(self.plan.kind().k.0) + column as u64;
        let valid = (first..).zip(blocks).filter(|(_, block)| !block.is_empty()).all(|(number, block)| {
            format::sum_in(&self.original, number) == Some(format::block_sum(self.plan.trailer.id, number, block))
        });
        if valid { Ok(()) } else { Err(self.plan.differs()) }
    }
}

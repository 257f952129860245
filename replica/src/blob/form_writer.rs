//! Stores a copy or one fragment of a blob whose whole bytes arrive from outside the cluster.

use bytes::Bytes;

use super::error::BlobError;
use super::format::BlobTrailer;
use super::fragment::stripes::StripeCutter;
use super::store::BlobStore;
use super::stored::BlobForm;
use super::writer::BlobWriter;

/// A file being written. If it is dropped before [`finish`](Self::finish), nothing is stored.
pub struct FormWriter {
    writer: BlobWriter,
    cutter: Option<StripeCutter>,
}

impl BlobStore {
    /// Starts a new file of the given form. Its writer takes the whole blob, but a fragment needs no room for a copy.
    pub fn create_in_form(&self, trailer: BlobTrailer, form: BlobForm) -> Result<FormWriter, BlobError> {
        Ok(match form {
            BlobForm::Copy => {
                let mut writer = self.create_copy(trailer.group, trailer.id, trailer.created_ms)?;
                writer.expect_blob(trailer.len, form);
                FormWriter { writer, cutter: None }
            }
            BlobForm::Fragment(kind) => FormWriter {
                writer: BlobWriter::create_cut_fragment(&self.0, trailer, kind)?,
                cutter: Some(StripeCutter::new(trailer, kind.k, &[kind.seat])),
            },
        })
    }
}

impl FormWriter {
    /// Takes the blob's next bytes.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), BlobError> {
        match &mut self.cutter {
            None => self.writer.write(bytes).await,
            Some(cutter) => {
                cutter.push(bytes)?;
                pass_on(cutter, &mut self.writer).await
            }
        }
    }

    /// Makes the file and its name durable.
    pub async fn finish(mut self) -> Result<(), BlobError> {
        let Some(cutter) = &mut self.cutter else { return self.writer.finish().await.map(drop) };
        let footer = cutter.end()?.remove(0);
        pass_on(cutter, &mut self.writer).await?;
        self.writer.complete_with(footer)?.store().await.map(drop)
    }
}

async fn pass_on(cutter: &mut StripeCutter, writer: &mut BlobWriter) -> Result<(), BlobError> {
    cutter.drain(|_, blocks| blocks.iter().for_each(|block| writer.push(block)));
    writer.ready().await
}

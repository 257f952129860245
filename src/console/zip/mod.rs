//! A folder as a zip, streamed one object after the other. If a read breaks off, so does the connection: nobody takes half for
//! the whole.
//!
//! ```text
//! NAME/…             the folder
//! NAME-renamed/…     objects whose keys are no safe paths, like `a/../b`
//! NAME-PROBLEMS.txt  last, if there are any: what could not be read, and what was renamed
//! ```

mod format;
mod source;

use std::error::Error;

use bytes::Bytes;
use holdfast_gateway::http::Answer;
use http::{HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use time::OffsetDateTime;

use self::format::{Archive, Entry};
use self::source::Page;
pub use self::source::Source;
use super::reply::Refused;
use super::ticket::{attachment, file_name, is_hidden};

/// The most that one download holds in memory, bytes: the names of some 250,000 objects.
const HELD_MAX: usize = 32 << 20;

type Broken = Box<dyn Error + Send + Sync>;

struct Zip {
    source: Source,
    prefix: String,
    name: String,
    now: OffsetDateTime,
    page: Page,
    archive: Archive,
    reading: Option<Reading>,
    renamed: usize,
    problems: String,
}

struct Reading {
    entry: Entry,
    body: Answer,
    size: Option<u64>,
}

/// Everything below `prefix`. Who may not list it is refused before the first byte.
pub async fn answer(source: Source, bucket: &str, prefix: String, now_ms: u64) -> Result<Response<Answer>, Refused> {
    let page = source.list(&prefix, None).await?;
    // A colon would name a drive.
    let name = Some(file_name(&format!("{bucket}/{prefix}")).replace(':', "-")).filter(|name| is_safe(name));
    let name = name.unwrap_or_else(|| "folder".to_owned());
    let saved_as = attachment(&format!("{name}.zip"));
    let now = OffsetDateTime::UNIX_EPOCH + std::time::Duration::from_millis(now_ms);
    let (archive, problems) = Default::default();
    let zip = Zip { source, prefix, name, now, page, archive, reading: None, renamed: 0, problems };
    let frames = futures::stream::try_unfold(Some(zip), |zip| async move {
        let Some(mut zip) = zip else { return Ok::<_, Broken>(None) };
        Ok(Some(match zip.next().await? {
            Some(bytes) => (Frame::data(bytes), Some(zip)),
            None => (Frame::data(zip.finish()), None),
        }))
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/zip"));
    response.headers_mut().insert(header::CONTENT_DISPOSITION, saved_as);
    Ok(response)
}

impl Zip {
    /// The next bytes; `None`: every object has gone out.
    async fn next(&mut self) -> Result<Option<Bytes>, Broken> {
        let Some(mut reading) = self.reading.take() else { return Ok(self.open().await.map_err(|refused| refused.1)?) };
        match reading.body.frame().await {
            Some(frame) => {
                let content = frame?.into_data().unwrap_or_default();
                reading.entry.update(&content);
                self.reading = Some(reading);
                Ok(Some(content))
            }
            None if reading.size.is_some_and(|size| size != reading.entry.size()) => Err("an object broke off".into()),
            None => Ok(Some(self.archive.end(reading.entry))),
        }
    }

    /// Begins the next object that can be read.
    async fn open(&mut self) -> Result<Option<Bytes>, Refused> {
        loop {
            let Some((key, modified)) = self.page.objects.pop_front() else {
                let Some(token) = self.page.next.take() else { return Ok(None) };
                self.page = self.source.list(&self.prefix, Some(&token)).await?;
                continue;
            };
            if self.archive.held() + self.problems.len() > HELD_MAX {
                self.problems += &format!("{key:?} and all behind it are missing: too many objects for one archive\n");
                return Ok(None);
            }
            let (head, body) = self.source.read(&key).await?.into_parts();
            if head.status != StatusCode::OK {
                self.problems += &format!("{key:?} is missing: {}\n", head.status);
                continue;
            }
            let size = head.headers.get(header::CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
            let path = self.path(&key, size);
            let (entry, before) = self.archive.begin(path, modified);
            self.reading = Some(Reading { entry, body, size });
            return Ok(Some(before));
        }
    }

    fn path(&mut self, key: &str, size: Option<u64>) -> String {
        let path = format!("{}/{}", self.name, key.strip_prefix(&self.prefix).unwrap_or(key));
        // An empty object whose key ends with a slash is a folder.
        if path.strip_suffix('/').filter(|_| size == Some(0)).unwrap_or(&path).split('/').all(is_safe) {
            return path;
        }
        self.renamed += 1;
        let path = format!("{}-renamed/{}-{}", self.name, self.renamed, file_name(key));
        self.problems += &format!("{key:?} is no safe path: it is saved as {path}\n");
        path
    }

    fn finish(mut self) -> Bytes {
        if self.problems.is_empty() {
            return self.archive.finish();
        }
        let (mut entry, before) = self.archive.begin(format!("{}-PROBLEMS.txt", self.name), self.now);
        entry.update(self.problems.as_bytes());
        [before, self.problems.into(), self.archive.end(entry), self.archive.finish()].concat().into()
    }
}

/// Whether a part of a path leads downwards and reads as it is written. Windows drops dots and spaces at the end.
fn is_safe(part: &str) -> bool {
    !part.trim_end_matches(['.', ' ']).is_empty() && !part.contains(is_hidden)
}

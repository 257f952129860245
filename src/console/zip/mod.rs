//! Streams a folder as a zip archive, one object at a time. If a read fails midway, the connection is aborted so that a
//! partial archive cannot be mistaken for a complete one.
//!
//! ```text
//! NAME/…             the folder
//! NAME-renamed/…     objects whose keys are not safe paths, like `a/../b`
//! NAME-PROBLEMS.txt  last, if there are any: what could not be read, and what was renamed
//! ```

mod format;
mod source;

use std::error::Error;

use bytes::Bytes;
use holdfast_gateway::http::FrontendBody;
use http::{HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use time::OffsetDateTime;

use self::format::{Archive, ZipEntry};
use self::source::FolderPage;
pub use self::source::ZipSource;
use super::reply::ConsoleError;
use super::ticket::{attachment, file_name, is_hidden};

/// Memory limit of one download, in bytes: enough for the names of about 250,000 objects.
const HELD_MAX: usize = 32 << 20;

type ZipError = Box<dyn Error + Send + Sync>;

struct Zip {
    source: ZipSource,
    prefix: String,
    name: String,
    now: OffsetDateTime,
    page: FolderPage,
    archive: Archive,
    reading: Option<OpenZipEntry>,
    /// The keys of the files sent so far that are a prefix of the current key.
    files: Vec<String>,
    renamed: usize,
    problems: String,
}

struct OpenZipEntry {
    entry: ZipEntry,
    body: FrontendBody,
}

/// Streams all objects under `prefix`. A user who may not list it gets an error before the first byte.
pub async fn answer(
    source: ZipSource,
    bucket: &str,
    prefix: String,
    now_ms: u64,
) -> Result<Response<FrontendBody>, ConsoleError> {
    let page = source.list(&prefix, None).await?;
    // A colon would name a drive.
    let name = Some(file_name(&format!("{bucket}/{prefix}")).replace(':', "-")).filter(|name| is_safe(name));
    let name = name.unwrap_or_else(|| "folder".to_owned());
    let saved_as = attachment(&format!("{name}.zip"));
    let now = OffsetDateTime::UNIX_EPOCH + std::time::Duration::from_millis(now_ms);
    let (archive, problems) = Default::default();
    let zip = Zip { source, prefix, name, now, page, archive, reading: None, files: Vec::new(), renamed: 0, problems };
    let frames = futures::stream::try_unfold(Some(zip), |zip| async move {
        let Some(mut zip) = zip else { return Ok::<_, ZipError>(None) };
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
    /// The next chunk; `None` once all objects have been sent.
    async fn next(&mut self) -> Result<Option<Bytes>, ZipError> {
        let Some(mut reading) = self.reading.take() else { return Ok(self.open().await.map_err(|refused| refused.1)?) };
        match reading.body.frame().await {
            Some(frame) => {
                let content = reading.entry.encode(&frame?.into_data().unwrap_or_default());
                self.reading = Some(reading);
                Ok(Some(content.ok_or("an object is longer than declared")?))
            }
            None if !reading.entry.is_complete() => Err("an object ended before its declared length".into()),
            None => Ok(Some(self.archive.end(reading.entry))),
        }
    }

    /// Begins the next object that can be read.
    async fn open(&mut self) -> Result<Option<Bytes>, ConsoleError> {
        loop {
            let Some((key, modified)) = self.page.objects.pop_front() else {
                let Some(token) = self.page.next.take() else { return Ok(None) };
                self.page = self.source.list(&self.prefix, Some(&token)).await?;
                continue;
            };
            if self.archive.held() + self.problems.len() > HELD_MAX {
                self.problems +=
                    &format!("{key:?} and all later objects are missing: too many objects for one archive\n");
                return Ok(None);
            }
            let (head, body) = self.source.read(&key).await?.into_parts();
            let size = head.headers.get(header::CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
            let Some(size) = size.filter(|_| head.status == StatusCode::OK) else {
                self.problems += &format!("{key:?} is missing: {}\n", head.status);
                continue;
            };
            let path = self.path(&key, size);
            let (entry, before) = self.archive.begin(path, modified, size);
            self.reading = Some(OpenZipEntry { entry, body });
            return Ok(Some(before));
        }
    }

    fn path(&mut self, key: &str, size: u64) -> String {
        let path = format!("{}/{}", self.name, key.strip_prefix(&self.prefix).unwrap_or(key));
        // An empty object whose key ends with a slash is a folder.
        let safe = path.strip_suffix('/').filter(|_| size == 0).unwrap_or(&path).split('/').all(is_safe);
        // A file system cannot have both `a` and `a/b`. The file is renamed, unless it was sent with an earlier page.
        let folder = format!("{key}/");
        let next = self.page.objects.partition_point(|(other, _)| *other < folder);
        let is_folder =
            !key.ends_with('/') && self.page.objects.get(next).is_some_and(|(other, _)| other.starts_with(&folder));
        self.files.retain(|file| key.starts_with(file));
        let is_below_file = self.files.iter().any(|file| key[file.len()..].starts_with('/'));
        if safe && !is_folder && !is_below_file {
            self.files.extend((!key.ends_with('/')).then(|| key.to_owned()));
            return path;
        }
        let problem = if safe { "conflicts with a file or folder of the same name" } else { "is not a safe path" };
        self.renamed += 1;
        let path = format!("{}-renamed/{}-{}", self.name, self.renamed, file_name(key));
        self.problems += &format!("{key:?} {problem} and was saved as {path}\n");
        path
    }

    fn finish(mut self) -> Bytes {
        if self.problems.is_empty() {
            return self.archive.finish();
        }
        let (mut entry, before) =
            self.archive.begin(format!("{}-PROBLEMS.txt", self.name), self.now, self.problems.len() as u64);
        let content = entry.encode(self.problems.as_bytes()).unwrap_or_default();
        [before, content, self.archive.end(entry), self.archive.finish()].concat().into()
    }
}

/// Whether a path segment stays inside the folder and has no hidden characters. Windows drops trailing dots and spaces.
fn is_safe(part: &str) -> bool {
    !part.trim_end_matches(['.', ' ']).is_empty() && !part.contains(is_hidden)
}

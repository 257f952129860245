//! Links, images and videos cannot carry the page's header. A ticket does its work: for reading one object or folder, for an hour, and only together
//! with the cookie of the session that asked for it.

use holdfast_gateway::auth::directory::Mark;
use holdfast_gateway::http::Answer;
use http::{HeaderValue, Response, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::object;

/// What tickets are sealed for.
pub const TICKET: &[u8] = b"ticket";
/// How long one is good.
pub const LASTS_MS: u64 = 3_600_000;

/// What the page asks for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wanted {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The version; left out: the current one.
    #[serde(default)]
    pub version: Option<String>,
    /// Whether it is to be shown within the page, not saved.
    #[serde(default)]
    pub view: bool,
    /// Whether the key is a folder, to be saved as a zip.
    #[serde(default)]
    pub zip: bool,
}

/// What a ticket says.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ticket {
    /// Whose it is.
    pub proof: Mark,
    /// Until when it is good, Unix milliseconds.
    pub until_ms: u64,
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The version.
    pub version: Option<String>,
    /// Whether it is to be shown.
    pub view: bool,
    /// Whether it is a folder.
    pub zip: bool,
}

impl Ticket {
    /// For what `wanted` names.
    pub fn new(proof: Mark, now_ms: u64, wanted: Wanted) -> Self {
        let Wanted { bucket, key, version, view, zip } = wanted;
        Self { proof, until_ms: now_ms + LASTS_MS, bucket, key, version, view, zip }
    }
}

/// What browsers may show: types that run nothing.
const SHOWN: [(&str, &[&str]); 17] = [
    ("image/png", &["png"]),
    ("image/jpeg", &["jpg", "jpeg"]),
    ("image/gif", &["gif"]),
    ("image/webp", &["webp"]),
    ("image/avif", &["avif"]),
    ("image/bmp", &["bmp"]),
    ("image/x-icon", &["ico"]),
    ("audio/mpeg", &["mp3"]),
    ("audio/ogg", &["ogg", "oga", "opus"]),
    ("audio/wav", &["wav"]),
    ("audio/flac", &["flac"]),
    ("audio/aac", &["aac"]),
    ("audio/mp4", &["m4a"]),
    ("video/mp4", &["mp4", "m4v"]),
    ("video/webm", &["webm"]),
    ("video/ogg", &["ogv"]),
    ("video/quicktime", &["mov"]),
];

/// As what an object is shown, by its type or, where it has none that says anything, by its name.
pub fn shown(kind: &str, key: &str) -> Option<&'static str> {
    let kind = kind.split(';').next().unwrap_or_default().trim();
    if let Some((known, _)) = SHOWN.iter().find(|(known, _)| known.eq_ignore_ascii_case(kind)) {
        return Some(known);
    }
    let end = key.rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase())?;
    let silent = matches!(kind, "" | "application/octet-stream" | "binary/octet-stream");
    SHOWN.iter().find(|(_, ends)| silent && ends.contains(&end.as_str())).map(|(known, _)| *known)
}

/// The name under which an object is saved: no folders, and nothing that reads otherwise than it is written.
pub fn file_name(key: &str) -> String {
    let last = key.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let name: String = last.chars().filter(|c| !is_hidden(*c)).collect();
    if matches!(name.as_str(), "" | "." | "..") { "object".to_owned() } else { name }
}

/// Whether a character has no place in the name of a file.
pub fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\\' | '\u{200B}'..='\u{200F}' | '\u{2028}'..='\u{202E}' | '\u{2060}'..='\u{2069}' | '\u{FEFF}')
}

/// The `Content-Disposition` of what is saved under `name`.
pub fn attachment(name: &str) -> HeaderValue {
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
    HeaderValue::try_from(format!("attachment; filename*=UTF-8''{name}")).expect("letters, digits and percent signs")
}

/// S3's answer as the browser gets it who follows a ticket.
pub fn answer(ticket: &Ticket, response: Response<Answer>) -> Response<Answer> {
    let mut response = object::answer(response);
    let kind = if ticket.view { shown(object::kind(response.headers()), &ticket.key) } else { None };
    let headers = response.headers_mut();
    match kind {
        Some(kind) => {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
            headers.remove(header::CONTENT_DISPOSITION);
        }
        None => {
            headers.insert(header::CONTENT_DISPOSITION, attachment(&file_name(&ticket.key)));
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_shown_that_could_run() {
        assert_eq!(shown("image/png", "a"), Some("image/png"));
        assert_eq!(shown("IMAGE/JPEG; x=y", "a"), Some("image/jpeg"));
        assert_eq!(shown("binary/octet-stream", "a/b.MP4"), Some("video/mp4"));
        for (kind, key) in [
            ("text/html", "a.png"),
            ("image/svg+xml", "a.svg"),
            ("", "a.svg"),
            ("", "a.html"),
            ("application/pdf", "a.pdf"),
            ("application/xhtml+xml", "a.gif"),
            ("", "png"),
        ] {
            assert_eq!(shown(kind, key), None, "{kind} {key}");
        }
    }

    #[test]
    fn a_saved_file_is_called_as_it_looks() {
        assert_eq!(file_name("a/b/report.pdf"), "report.pdf");
        assert_eq!(file_name("a/folder/"), "folder");
        assert_eq!(file_name("cod\u{202E}fdp.exe"), "codfdp.exe");
        assert_eq!(file_name("a\r\nb\\c"), "abc");
        for odd in ["", "/", "a/..", "\u{200B}"] {
            assert_eq!(file_name(odd), "object", "{odd:?}");
        }
    }
}

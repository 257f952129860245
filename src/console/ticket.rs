//! Links, images and videos cannot send the session header, so they carry a ticket instead. A ticket allows reading one
//! object or folder for an hour, and only with the cookie of the session that requested it.

use holdfast_gateway::auth::directory::Fingerprint;
use holdfast_gateway::http::FrontendBody;
use http::{HeaderValue, Response, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::object;

/// Encryption purpose of tickets.
pub const TICKET: &[u8] = b"ticket";
/// Lifetime of a ticket.
pub const TTL_MS: u64 = 3_600_000;

/// A request for a ticket.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TicketRequest {
    pub bucket: String,
    pub key: String,
    /// Defaults to the current version.
    #[serde(default)]
    pub version: Option<String>,
    /// Whether to display the object inline instead of downloading it.
    #[serde(default)]
    pub view: bool,
    /// Whether the key is a folder, to be downloaded as a zip archive.
    #[serde(default)]
    pub zip: bool,
}

/// The content of a ticket.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ticket {
    /// Identifies the session that requested the ticket.
    pub proof: Fingerprint,
    /// Expiry, in Unix milliseconds.
    pub until_ms: u64,
    pub bucket: String,
    pub key: String,
    pub version: Option<String>,
    pub view: bool,
    pub zip: bool,
}

impl Ticket {
    pub fn new(proof: Fingerprint, now_ms: u64, wanted: TicketRequest) -> Self {
        let TicketRequest { bucket, key, version, view, zip } = wanted;
        Self { proof, until_ms: now_ms + TTL_MS, bucket, key, version, view, zip }
    }
}

/// Content types that are safe to display inline because they cannot run scripts, with their file extensions.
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

/// The content type for inline display, from the object's type or, if that is generic, from its file extension.
pub fn shown(kind: &str, key: &str) -> Option<&'static str> {
    let kind = kind.split(';').next().unwrap_or_default().trim();
    if let Some((known, _)) = SHOWN.iter().find(|(known, _)| known.eq_ignore_ascii_case(kind)) {
        return Some(known);
    }
    let end = key.rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase())?;
    let silent = matches!(kind, "" | "application/octet-stream" | "binary/octet-stream");
    SHOWN.iter().find(|(_, ends)| silent && ends.contains(&end.as_str())).map(|(known, _)| *known)
}

/// The file name for a download, without folders and without control or invisible characters.
pub fn file_name(key: &str) -> String {
    let last = key.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let name: String = last.chars().filter(|c| !is_hidden(*c)).collect();
    if matches!(name.as_str(), "" | "." | "..") { "object".to_owned() } else { name }
}

/// Whether a character is unsafe in a file name.
pub fn is_hidden(c: char) -> bool {
    c == '\\' || crate::text::is_unprintable(c)
}

/// The `Content-Disposition` header for a download named `name`.
pub fn attachment(name: &str) -> HeaderValue {
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
    HeaderValue::try_from(format!("attachment; filename*=UTF-8''{name}")).expect("letters, digits and percent signs")
}

/// Converts an S3 response for a browser that presented `ticket`.
pub fn answer(ticket: &Ticket, response: Response<FrontendBody>) -> Response<FrontendBody> {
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

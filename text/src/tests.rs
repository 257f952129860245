//! Files as editors, shells, spreadsheets and word processors leave them.

use super::secret::meant;
use super::*;

fn utf16(text: &str) -> Vec<u8> {
    [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

fn of(bytes: &[u8], language: Markup) -> Result<String, String> {
    markup(Path::new("f"), language, &|_| Ok(Some(bytes.to_vec()))).map_err(|error| error.to_string())
}

#[test]
fn names_in_a_pipe_are_relative_to_the_working_directory() {
    for (file, directory) in [
        ("/etc/p.toml", "/etc"),
        ("/dev/shm/p.toml", "/dev/shm"),
        ("-", ""),
        ("/dev/stdin", ""),
        ("/dev/fd/63", ""),
        ("/proc/self/fd/11", ""),
    ] {
        assert_eq!(directory_of(file.as_ref()).to_str(), Some(directory), "{file}");
    }
}

#[test]
fn what_editors_leave_changes_nothing() {
    let text = "{\"a\": \"ö b\",\n \"c\": 1}\n";
    for (how, bytes) in [
        ("as it is", text.as_bytes().to_vec()),
        ("with a byte order mark", format!("\u{feff}{text}").into_bytes()),
        ("in UTF-16", utf16(text)),
        ("with no-break spaces", text.replace(": ", ":\u{a0}").into_bytes()),
        ("with a mark in the middle", text.replace(": 1", ":\u{feff} 1").into_bytes()),
        ("with line ends of old Macs", text.replace('\n', "\r").into_bytes()),
    ] {
        assert_eq!(of(&bytes, Markup::Json).as_deref(), Ok(text), "{how}");
    }
    let crlf = text.replace('\n', "\r\n");
    assert_eq!(of(crlf.as_bytes(), Markup::Json).as_deref(), Ok(&*crlf));
}

#[test]
fn what_may_be_meant_otherwise_is_refused_with_its_place() {
    for (bytes, language, said) in [
        (
            b"{\"a\":\n \"K\xf6ln\"}".to_vec(),
            Markup::Json,
            "f, line 2, character 4: byte F6 ('ö' in Windows-1252) is not UTF-8",
        ),
        (
            "{\"a\": \"x\u{a0}y\"}".into(),
            Markup::Json,
            "f, line 1, character 9: invisible or space-like character U+00A0: remove it, or write \\u00a0",
        ),
        (
            "{\u{201c}a\u{201d}: 1}".into(),
            Markup::Json,
            "f, line 1, character 2: '“' (U+201C) is not allowed here: replace it with \"",
        ),
        (
            "a = 1\nb = \u{2018}x\u{2019}".into(),
            Markup::Toml,
            "f, line 2, character 5: '‘' (U+2018) is not allowed here: replace it with '",
        ),
        ("a = '\u{200b}x'".into(), Markup::Toml, "f, line 1, character 6: invisible or space-like character U+200B"),
        (b"\xff\xfe\0\0a\0\0\0".to_vec(), Markup::Toml, "f: The document is encoded in UTF-32"),
    ] {
        let error = of(&bytes, language).unwrap_err();
        assert!(error.starts_with(said) && !error.contains('\n'), "{error}");
    }
}

#[test]
fn broken_json_is_refused_with_its_place() {
    let said = |text| json(Path::new("f"), text).map_err(|error| error.to_string());
    assert_eq!(said("{\n\"ö\": 1}"), Ok(()));
    assert_eq!(said("{\n\"ö\": 1,}").unwrap_err(), "f, line 2, character 8: trailing comma");
    assert!(said("").is_err() && said("\"ö").is_err());
}

#[test]
fn texts_and_comments_are_left_alone() {
    let toml =
        "# caf\u{e9}\u{a0}“x” 'y\na = '''it's \\ # ö'''\nb = \"\"\"q\" \\\" 👩\u{200d}💻\"\"\" # “\nc = '\\' # '\n";
    assert_eq!(of(toml.as_bytes(), Markup::Toml).as_deref(), Ok(toml));
    let json = r#"{"a": "\"“ö” \\", "b": "東京　本社"}"#;
    assert_eq!(of(json.as_bytes(), Markup::Json).as_deref(), Ok(json));
}

#[test]
fn a_secret_is_what_remains_without_its_surroundings() {
    let names = ["HOLDFAST_ROOT_SECRET_KEY".to_owned(), "root_secret_key".to_owned()];
    for text in [
        "sesame-42=",
        "sesame-42=\r\n",
        "\u{feff}sesame-42=\u{a0} \n\n",
        "\"sesame-42=\"",
        "“sesame-42=”\n",
        "HOLDFAST_ROOT_SECRET_KEY=sesame-42=",
        "export HOLDFAST_ROOT_SECRET_KEY='sesame-42='",
        "root_secret_key = \"sesame-42=\"",
        "AWS_SECRET_ACCESS_KEY=sesame-42=",
        "HOLDFAST_ROOT_ACCESS_KEY=root\nHOLDFAST_ROOT_SECRET_KEY=sesame-42=\n",
    ] {
        assert_eq!(meant(text, &names), "sesame-42=", "{text:?}");
    }
    for text in ["ABKEY=", "MONKEY==", "Key=value", "a=b", "\"", "\"\"", "'x\"", "x:KEY=y", "SECRET=a\nTOKEN=b"] {
        assert_eq!(meant(text, &names), text, "it may be the secret itself");
    }
}

const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nMIIB\nAa+/\n-----END CERTIFICATE-----\n";

#[test]
fn certificates_are_found_however_they_were_copied() {
    let plain = |bytes: &[u8]| pem::plain(Path::new("f"), bytes).map_err(|error| error.to_string());
    let expected = "-----BEGIN CERTIFICATE-----\nMIIBAa+/\n-----END CERTIFICATE-----\n";
    for (how, bytes) in [
        ("as it is", BLOCK.as_bytes().to_vec()),
        ("behind a byte order mark", format!("\u{feff}{BLOCK}").into_bytes()),
        ("in UTF-16", utf16(BLOCK)),
        ("indented", BLOCK.replace('\n', "\n    ").into_bytes()),
        ("on one line", BLOCK.replace('\n', " ").into_bytes()),
        ("as a text of JSON", format!("\"{}\"", BLOCK.replace('\n', "\\n")).into_bytes()),
        ("under its older name", BLOCK.replace("CERTIFICATE", "X509 CERTIFICATE").into_bytes()),
        ("below a comment in Windows-1252", [b"subject=K\xf6ln\n".to_vec(), BLOCK.into()].concat()),
    ] {
        assert_eq!(plain(&bytes).as_deref(), Ok(expected), "{how}");
    }
    assert_eq!(plain(BLOCK.repeat(2).as_bytes()), Ok(expected.repeat(2)));
    assert_eq!(plain(b"nothing"), Ok(String::new()));
    for (bytes, said) in [
        (BLOCK.replace("-----BEGIN", "—–BEGIN"), "f, line 1, character 3: malformed PEM boundary"),
        (BLOCK.replace("END CERT", "END_CERT"), "f, line 1, character 1: unterminated PEM block"),
        (format!("{BLOCK}{}", &BLOCK[..40]), "f, line 5, character 1: unterminated PEM block"),
        (BLOCK.replace("Aa+", "Aä+"), "f, line 3, character 2: 'ä' (U+00E4) is not allowed here"),
        (BLOCK.replace("CERT", "TRUSTED CERT"), "f, line 1, character 1: OpenSSL's trusted certificate format"),
    ] {
        let error = plain(bytes.as_bytes()).unwrap_err();
        assert!(error.starts_with(said), "{error}");
    }
}

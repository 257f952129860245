use proptest::prelude::*;
use quick_xml::Reader;
use quick_xml::events::Event;
use s3s::dto::Delete;
use s3s::xml::{Deserialize, Deserializer};

use super::*;

/// The keys that s3s parses from a bulk delete.
fn keys(document: &[u8]) -> Result<Vec<String>, (&'static str, String)> {
    let plain =
        plain(Operation::DeleteObjects, document).map_err(|refusal| (refusal.code, refusal.message.into_owned()))?;
    let delete = Delete::deserialize(&mut Deserializer::new(plain.as_bytes())).expect("s3s reads what is plain");
    Ok(delete.objects.into_iter().map(|object| object.key).collect())
}

fn delete(key: &str) -> String {
    format!("<Delete><Object><Key>{key}</Key></Object></Delete>")
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn text_is_text_however_it_is_written() {
    for (written, expected) in [
        ("a<![CDATA[&]]>b", "a&b"),
        ("<![CDATA[tmp/]]>", "tmp/"),
        ("<![CDATA[<a>]]]]><![CDATA[>]]>", "<a>]]>"),
        ("chart-&#128200;", "chart-\u{1f4c8}"),
        ("&#x10FFFF;&#x1f4c8;&amp;&lt;&gt;&quot;&apos;", "\u{10ffff}\u{1f4c8}&<>\"'"),
        ("a<!-- b -->c<?d e?>f", "acf"),
        ("a\r\nb\rc&#13;d&#10;", "a\nb\nc\rd\n"),
        ("a\r&#8364;\r&#10;", "a\n\u{20ac}\n\n"),
        (" a ", " a "),
        ("&amp;amp;", "&amp;"),
    ] {
        assert_eq!(keys(delete(written).as_bytes()), Ok(vec![expected.to_owned()]), "{written}");
    }
    let named =
        "<a:Delete xmlns:a='http://s3.amazonaws.com/doc/2006-03-01/'><a:Object><a:Key>k</a:Key></a:Object></a:Delete>";
    assert_eq!(keys(named.as_bytes()), Ok(vec!["k".to_owned()]));
    assert_eq!(keys(format!("<!DOCTYPE Delete>{}", delete("k")).as_bytes()), Ok(vec!["k".to_owned()]));
}

#[test]
fn encodings_are_those_that_documents_are_in() {
    let document = |declared: &str| format!("<?xml version=\"1.0\" encoding=\"{declared}\"?>{}", delete("Köln"));
    let narrow = |declared: &str| document(declared).chars().map(|c| c as u8).collect::<Vec<u8>>();
    let marked = |mark: &[u8], text: Vec<u8>| [mark, &text].concat();
    for bytes in [
        delete("Köln").into_bytes(),
        document("utf-8").into_bytes(),
        // As .NET writes it, from a string.
        document("utf-16").into_bytes(),
        marked(&[0xef, 0xbb, 0xbf], delete("Köln").into_bytes()),
        marked(&[0xef, 0xbb, 0xbf], document("ISO-8859-1").into_bytes()),
        marked(&[0xff, 0xfe], utf16(&document("UTF-16"), u16::to_le_bytes)),
        marked(&[0xfe, 0xff], utf16(&delete("Köln"), u16::to_be_bytes)),
        utf16(&document("UTF-16LE"), u16::to_le_bytes),
        utf16(&delete("Köln"), u16::to_be_bytes),
        narrow("iso-8859-1"),
        narrow("Windows-1252"),
    ] {
        assert_eq!(keys(&bytes), Ok(vec!["Köln".to_owned()]), "{}", String::from_utf8_lossy(&bytes));
    }
    let declaration = b"<?xml version='1.0' encoding='cp1252'?>";
    let euro = [&declaration[..], b"<Delete><Object><Key>", &[0x80], b"</Key></Object></Delete>"];
    assert_eq!(keys(&euro.concat()), Ok(vec!["€".to_owned()]));
}

#[test]
fn what_cannot_be_decoded_is_refused_by_the_encodings_name() {
    let latin = delete("K\u{f6}ln").chars().map(|c| c as u8).collect::<Vec<u8>>();
    let utf32 = delete("k").chars().flat_map(|c| u32::from(c).to_be_bytes()).collect::<Vec<u8>>();
    let declared = |name: &str| format!("<?xml version='1.0' encoding='{name}'?>{}", delete("k")).into_bytes();
    let half = utf16(&delete("k"), u16::to_le_bytes)[..31].to_vec();
    for (document, named) in [
        (latin, "UTF-8"),
        (utf32, "UTF-32"),
        (half, "UTF-16"),
        (declared("Shift_JIS"), "Shift_JIS"),
        ([declared("US-ASCII"), "ö".into()].concat(), "US-ASCII"),
    ] {
        let (code, message) = keys(&document).unwrap_err();
        assert!(code == "MalformedXML" && message.contains(named), "{named}: {message}");
    }
    let policy = "{\"Version\": \"2012-10-17\"}";
    assert_eq!(plain(Operation::PutBucketPolicy, format!("\u{feff}{policy}").as_bytes()).unwrap(), policy);
    assert_eq!(plain(Operation::PutBucketPolicy, &utf16(policy, u16::to_le_bytes)).unwrap(), policy);
    let refusal = plain(Operation::PutBucketPolicy, b"{\"Sid\": \"K\xf6ln\"}").unwrap_err();
    assert!(refusal.code == "MalformedPolicy" && refusal.message.contains("UTF-8"), "{refusal}");
}

#[test]
fn what_is_not_well_formed_is_refused_and_the_element_named() {
    for written in ["\u{1}", "&#1;", "&#xFFFE;", "\u{ffff}", "&#xD800;", "&no;", "&", "a]]>b", "<b>", "<!-- -- -->"] {
        let refusal = plain(Operation::DeleteObjects, delete(written).as_bytes()).unwrap_err();
        assert_eq!(refusal.code, "MalformedXML", "{written:?}");
    }
    let refusal = plain(Operation::DeleteObjects, b"<Delete><Object><Key>a</Object></Delete>").unwrap_err();
    assert_eq!(refusal.details, [("Element", "Delete/Object/Key".to_owned())]);
    let entities = format!("<!DOCTYPE Delete [<!ENTITY a \"b\">]>{}", delete("&a;"));
    assert_eq!(plain(Operation::DeleteObjects, entities.as_bytes()).unwrap_err().code, "MalformedXML");
}

#[test]
fn what_nothing_reads_is_not_implemented() {
    for (operation, document, element) in [
        (Operation::PutObjectRetention, "<Retention><EventHold>ON</EventHold></Retention>", "EventHold"),
        (
            Operation::PutObjectLockConfiguration,
            "<L><Rule><DefaultRetention><DefaultEventHold/></DefaultRetention></Rule></L>",
            "Rule/DefaultRetention/DefaultEventHold",
        ),
        (
            Operation::CreateBucket,
            "<CreateBucketConfiguration><Bucket><Type>Directory</Type></Bucket></CreateBucketConfiguration>",
            "Bucket",
        ),
        (
            Operation::PutBucketLifecycleConfiguration,
            "<L><Rule><Filter><Suffix>.tmp</Suffix></Filter></Rule></L>",
            "Rule/Filter/Suffix",
        ),
    ] {
        let refusal = plain(operation, document.as_bytes()).unwrap_err();
        assert_eq!((refusal.status.as_u16(), refusal.code), (501, "NotImplemented"), "{operation:?}");
        assert_eq!(refusal.details.last(), Some(&("Element", element.to_owned())));
    }
    let events = "<N><EventBridgeConfiguration><Anything/></EventBridgeConfiguration></N>";
    assert!(
        plain(Operation::PutBucketNotificationConfiguration, events.as_bytes()).is_ok(),
        "the operation refuses it"
    );
    let kind = "<A xmlns:i='http://www.w3.org/2001/XMLSchema-instance'><AccessControlList><Grant><Grantee i:type='Group'/></Grant></AccessControlList></A>";
    assert!(plain(Operation::PutBucketAcl, kind.as_bytes()).unwrap().contains("<Grantee xsi:type=\"Group\">"));
}

/// The keys of a document as quick-xml reads it: another parser, and none of this module.
fn by_another_parser(document: &str) -> Vec<String> {
    let (mut reader, mut found, mut inside) = (Reader::from_str(document), Vec::new(), false);
    loop {
        let mut add = |text: &str| {
            if inside {
                found.last_mut().map(|key: &mut String| key.push_str(text)).expect("an open key");
            }
        };
        match reader.read_event().expect("well-formed") {
            Event::Start(start) if start.name().as_ref() == "Key" => {
                found.push(String::new());
                inside = true;
            }
            Event::End(end) if end.name().as_ref() == "Key" => inside = false,
            Event::Text(text) => add(&text.xml10_content()),
            Event::CData(text) => add(&text.xml10_content()),
            Event::GeneralRef(reference) => match reference.resolve_char_ref().unwrap() {
                Some(character) => add(character.encode_utf8(&mut [0; 4])),
                None => add(quick_xml::escape::resolve_xml_entity(&reference).unwrap()),
            },
            Event::Eof => return found,
            _ => {}
        }
    }
}

/// One way to write some characters, with non-text nodes between them.
fn piece() -> impl Strategy<Value = String> {
    let any = || {
        any::<char>().prop_filter(
            "XML 1.0 has it",
            |c| !matches!(c, '\0'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}'),
        )
    };
    prop_oneof![
        "[a-zöß/ \r\n\t.+%']{0,6}",
        any().prop_map(|c| format!("&#{};", u32::from(c))),
        any().prop_map(|c| format!("&#x{:X};", u32::from(c))),
        any().prop_filter("it is no markup", |c| !matches!(c, '<' | '&' | '>')).prop_map(String::from),
        proptest::sample::select(vec!["&amp;", "&lt;", "&gt;", "&quot;", "&apos;"]).prop_map(str::to_owned),
        "[a-z<&>\r\n;#]{0,6}".prop_map(|text| format!("<![CDATA[{text}]]>")),
        "[a-z<&>]{0,6}".prop_map(|text| format!("<!--{text}-->")),
        "[a-z<&>]{0,6}".prop_map(|text| format!("<?a {text}?>")),
    ]
}

proptest! {
    #[test]
    fn every_document_means_what_another_parser_says(
        all in proptest::collection::vec((proptest::collection::vec(piece(), 0..6), "[ \r\n]{0,2}"), 1..5),
        encoding in 0..4,
    ) {
        let objects = all.iter().map(|(key, space)| format!("{space}<Object><Key>{}</Key></Object>", key.concat()));
        let document = format!("<Delete>{}</Delete>", objects.collect::<String>());
        let bytes = match encoding {
            0 => document.clone().into_bytes(),
            1 => format!("\u{feff}{document}").into_bytes(),
            2 => utf16(&format!("\u{feff}{document}"), u16::to_le_bytes),
            _ => utf16(&format!("\u{feff}{document}"), u16::to_be_bytes),
        };
        prop_assert_eq!(keys(&bytes), Ok(by_another_parser(&document)));
    }

    /// For any input, s3s either parses the normalized document or rejects it as the wrong kind of document.
    #[test]
    fn no_bytes_do_any_harm(bytes in proptest::collection::vec(any::<u8>(), 0..64), document in "[<>/a&;#x\\[\\]!CDATA\"' =?-]{0,40}") {
        let _ = plain(Operation::PutBucketTagging, &bytes);
        if let Ok(plain) = plain(Operation::PutBucketTagging, document.as_bytes()) {
            prop_assert!(roxmltree::Document::parse(&plain).is_ok());
        }
    }
}

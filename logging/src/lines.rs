//! Log lines: JSON for machines, text on a terminal, always on stderr. Both formats make every field
//! [printable], so code that logs need not.

use std::fmt;
use std::io::{self, IsTerminal};

use holdfast_text::{printable, printable_json};
use holdfast_wire::context::{self, SPANS};
use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Json, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::spans::Spans;

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// One JSON object per line.
    Json,
    /// Human-readable lines.
    Text,
}

/// Starts logging, and collecting spans if they are wanted. Call once, before anything logs.
pub fn start(filter: EnvFilter, format: LogFormat, spans: Option<Spans>) {
    let lines = tracing_subscriber::fmt::layer().with_writer(io::stderr);
    let on_terminal = io::stderr().is_terminal();
    let lines = match format {
        LogFormat::Text => lines.with_ansi(on_terminal).fmt_fields(PrintableFields).event_format(text()).boxed(),
        LogFormat::Auto if on_terminal => lines.fmt_fields(PrintableFields).event_format(text()).boxed(),
        LogFormat::Json | LogFormat::Auto => lines.json().event_format(json()).boxed(),
    };
    match spans {
        None => tracing_subscriber::registry().with(lines).with(filter).init(),
        Some(spans) => {
            let only = Targets::new().with_target(SPANS, tracing::Level::INFO);
            let subscriber = tracing_subscriber::registry().with(lines.with_filter(filter));
            subscriber.with(spans.with_filter(only)).init();
        }
    }
}

/// Whether this value of `log-format` makes this process log text.
pub fn is_text(format: Option<&str>) -> bool {
    format == Some("text") || (format != Some("json") && io::stderr().is_terminal())
}

/// Formats the message and the fields of a text line.
struct PrintableFields;

impl<'a> FormatFields<'a> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

/// Formats a line as JSON, which by itself escapes only the ASCII control characters.
struct PrintableJson(Format<Json>);

impl<S, N> FormatEvent<S, N> for PrintableJson
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = String::new();
        self.0.format_event(context, Writer::new(&mut line), event)?;
        writer.write_str(&printable_json(&line))
    }
}

/// Appends the ID of the current S3 request to each log line. This is done only when a line is written, because a span
/// around every request would cost as much as parsing its signature.
struct RequestIdFormat<F> {
    lines: F,
    /// The end of a line; the request ID is inserted before it.
    end: &'static str,
    field: &'static str,
    close: &'static str,
}

fn text() -> RequestIdFormat<Format> {
    RequestIdFormat { lines: Format::default(), end: "", field: " request=", close: "" }
}

fn json() -> RequestIdFormat<PrintableJson> {
    RequestIdFormat {
        lines: PrintableJson(Format::default().json().flatten_event(true)),
        end: "}",
        field: ",\"request\":\"",
        close: "\"}",
    }
}

impl<S, N, F> FormatEvent<S, N> for RequestIdFormat<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let Some(request) = context::current().request else {
            return self.lines.format_event(context, writer, event);
        };
        let mut line = String::new();
        self.lines.format_event(context, Writer::new(&mut line), event)?;
        let line = line.trim_end_matches('\n');
        let line = line.strip_suffix(self.end).unwrap_or(line);
        writeln!(writer, "{line}{}{request}{}", self.field, self.close)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_wire::context::{RequestContext, RequestTag};
    use parking_lot::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// The lines that `work` logs as JSON, followed by those that it logs as text.
    fn logged(work: impl Fn()) -> String {
        let lines = Lines::default();
        let (of_json, of_text) = (lines.clone(), lines.clone());
        let subscribers: [Box<dyn Fn() -> tracing::Dispatch>; 2] = [
            Box::new(move || {
                let of_json = of_json.clone();
                let layer = tracing_subscriber::fmt::layer().with_writer(move || of_json.clone());
                tracing_subscriber::registry().with(layer.json().event_format(json())).into()
            }),
            Box::new(move || {
                let of_text = of_text.clone();
                let layer = tracing_subscriber::fmt::layer().with_writer(move || of_text.clone()).with_ansi(false);
                tracing_subscriber::registry().with(layer.fmt_fields(PrintableFields).event_format(text())).into()
            }),
        ];
        for subscriber in subscribers {
            tracing::dispatcher::with_default(&subscriber(), &work);
        }
        String::from_utf8(lines.0.lock().clone()).unwrap()
    }

    #[test]
    fn no_field_can_forge_a_line_or_control_a_terminal() {
        let key = "a\x1b[2J\nforged\r\u{9b}\u{2028}\u{202e}";
        let error = io::Error::other(key);
        let error: &dyn std::error::Error = &error;
        let all = logged(|| {
            let _span = tracing::warn_span!("copy", %key).entered();
            tracing::warn!(plain = key, shown = %key, error, "failed to copy {key}");
        });
        let [json, text] = all.split_terminator('\n').collect::<Vec<_>>()[..] else { panic!("{all:?}") };
        assert!(
            !json.contains(holdfast_text::is_unprintable) && !text.contains(holdfast_text::is_unprintable),
            "{all:?}"
        );
        let json: serde_json::Value = serde_json::from_str(json).unwrap();
        assert_eq!([&json["plain"], &json["shown"], &json["span"]["key"]], [key; 3]);
        assert_eq!(text.matches("forged").count(), 5, "{text}");
    }

    #[test]
    fn lines_name_the_request_for_which_they_were_written() {
        let context = RequestContext { request: Some(RequestTag(0xAB)), trace: None };
        let all = logged(|| {
            futures::executor::block_on(context::within(context, async { tracing::warn!(blob = 7, "gone") }));
            tracing::warn!("nobody's");
        });
        let all: Vec<_> = all.lines().collect();
        let first: serde_json::Value = serde_json::from_str(all[0]).unwrap();
        assert_eq!((&first["request"], &first["blob"]), (&"00000000000000AB".into(), &7.into()), "{first}");
        let second: serde_json::Value = serde_json::from_str(all[1]).unwrap();
        assert!(second.get("request").is_none(), "{second}");
        assert!(all[2].ends_with("gone blob=7 request=00000000000000AB"), "{}", all[2]);
        assert!(all[3].ends_with("nobody's"), "{}", all[3]);
    }
}

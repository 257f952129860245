//! Progress of long operations on stderr.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

/// A progress bar for a number of bytes. It is drawn only if stderr is a terminal.
pub fn bar(what: &'static str, bytes: u64) -> ProgressBar {
    start(ProgressBar::new(bytes), what, "{msg:10} {bar:30} {bytes}/{total_bytes} {bytes_per_sec} {eta}")
}

/// A progress bar for a number of steps.
pub fn steps(what: &'static str, count: u64) -> ProgressBar {
    start(ProgressBar::new(count), what, "{msg:10} {bar:30} {pos}/{len} {elapsed}")
}

/// A progress indicator for an unknown number of bytes.
pub fn counter(what: &'static str) -> ProgressBar {
    start(ProgressBar::no_length(), what, "{msg:10} {spinner} {bytes} {bytes_per_sec}")
}

fn start(bar: ProgressBar, what: &'static str, template: &'static str) -> ProgressBar {
    let bar = bar.with_message(what);
    bar.set_style(ProgressStyle::with_template(template).expect("the template is constant"));
    bar.enable_steady_tick(Duration::from_millis(250));
    bar
}

/// The minimum time between two reports, since a wait can take hours.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);

/// Decides which progress reports are printed.
#[derive(Default)]
pub struct ReportThrottle(Option<(String, Instant)>);

impl ReportThrottle {
    /// Whether `text` differs from the last report, and enough time has passed.
    pub fn is_due(&mut self, text: &str) -> bool {
        let due = self.0.as_ref().is_none_or(|(last, at)| last != text && at.elapsed() >= REPORT_INTERVAL);
        if due {
            self.0 = Some((text.to_owned(), Instant::now()));
        }
        due
    }
}

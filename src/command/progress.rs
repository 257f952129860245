//! Progress of long operations on stderr.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

/// A progress bar for a number of bytes. It is drawn only if stderr is a terminal.
pub fn bar(what: &'static str, bytes: u64) -> ProgressBar {
    let bar = ProgressBar::new(bytes).with_message(what);
    let form = "{msg:10} {bar:30} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
    bar.set_style(ProgressStyle::with_template(form).expect("the template is constant"));
    bar.enable_steady_tick(Duration::from_millis(250));
    bar
}

/// A progress bar for a number of steps.
pub fn steps(what: &'static str, count: u64) -> ProgressBar {
    let bar = ProgressBar::new(count).with_message(what);
    let form = "{msg:10} {bar:30} {pos}/{len} {elapsed}";
    bar.set_style(ProgressStyle::with_template(form).expect("the template is constant"));
    bar.enable_steady_tick(Duration::from_millis(250));
    bar
}

/// A progress indicator for an unknown number of bytes.
pub fn counter(what: &'static str) -> ProgressBar {
    let bar = ProgressBar::no_length().with_message(what);
    let form = "{msg:10} {spinner} {bytes} {bytes_per_sec}";
    bar.set_style(ProgressStyle::with_template(form).expect("the template is constant"));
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

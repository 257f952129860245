//! Shows the progress of an import: as a live line on a terminal, and as a periodic line elsewhere.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::command::print::Stream::Stderr;
use crate::text::printable;

/// The interval between lines if there is no terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub struct ImportProgress {
    bar: ProgressBar,
    /// The current phase.
    at: Mutex<String>,
    checked: AtomicU64,
    copied: AtomicU64,
    bytes: AtomicU64,
}

impl ImportProgress {
    /// Shows the first phase immediately.
    pub fn new(first: &str) -> Self {
        let bar = ProgressBar::no_length();
        let form = "import {spinner} {elapsed} {msg}";
        bar.set_style(ProgressStyle::with_template(form).expect("the template is constant"));
        bar.enable_steady_tick(Duration::from_millis(250));
        let (checked, copied, bytes) = Default::default();
        let progress = Self { bar, at: Mutex::default(), checked, copied, bytes };
        progress.turn_to(first);
        progress
    }

    /// Enters a new phase.
    pub fn turn_to(&self, what: &str) {
        what.clone_into(&mut self.at.lock());
        self.show();
        self.tell();
    }

    /// Counts an object that was compared.
    pub fn checked(&self) {
        self.checked.fetch_add(1, Ordering::Relaxed);
        self.show();
    }

    /// Counts an object that was copied.
    pub fn copied(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.copied.fetch_add(1, Ordering::Relaxed);
        self.show();
    }

    fn text(&self) -> String {
        let [checked, copied, bytes] =
            [&self.checked, &self.copied, &self.bytes].map(|count| count.load(Ordering::Relaxed));
        let counts = match checked {
            0 => String::new(),
            _ => format!(": {checked} objects compared, {copied} copied, {} transferred", HumanBytes(bytes)),
        };
        format!("{}{counts}", self.at.lock())
    }

    fn show(&self) {
        self.bar.set_message(printable(&self.text()));
    }

    fn tell(&self) {
        if self.bar.is_hidden() {
            Stderr.line(format!("import: {}", self.text()));
        }
    }

    /// Runs `work` and reports the progress meanwhile.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let telling = async {
            loop {
                sleep(REPORT_INTERVAL).await;
                self.tell();
            }
        };
        let done = tokio::select! {
            done = work => done,
            never = telling => never,
        };
        self.bar.finish_and_clear();
        done
    }
}

//! What an import is at, from its first second: a line that changes on a terminal, a line now and then elsewhere.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use tokio::time::sleep;

/// Between lines where there is no terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Counts what was done, and tells it.
pub struct ImportProgress {
    bar: ProgressBar,
    /// What it is at.
    at: Mutex<String>,
    looked_at: AtomicU64,
    copied: AtomicU64,
    bytes: AtomicU64,
}

impl ImportProgress {
    /// Tells at once that it begins.
    pub fn new(first: &str) -> Self {
        let bar = ProgressBar::no_length();
        let form = "import {spinner} {elapsed} {msg}";
        bar.set_style(ProgressStyle::with_template(form).expect("the template is constant"));
        bar.enable_steady_tick(Duration::from_millis(250));
        let (looked_at, copied, bytes) = Default::default();
        let progress = Self { bar, at: Mutex::default(), looked_at, copied, bytes };
        progress.turn_to(first);
        progress
    }

    /// It is at something else now.
    pub fn turn_to(&self, what: &str) {
        what.clone_into(&mut self.at.lock());
        self.show();
        self.tell();
    }

    /// So many objects there have been compared with those here.
    pub fn looked_at(&self, objects: u64) {
        self.looked_at.fetch_add(objects, Ordering::Relaxed);
        self.show();
    }

    /// An object is here.
    pub fn copied(&self) {
        self.copied.fetch_add(1, Ordering::Relaxed);
        self.show();
    }

    /// So many bytes came here.
    pub fn moved(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.show();
    }

    fn text(&self) -> String {
        let [looked_at, copied, bytes] =
            [&self.looked_at, &self.copied, &self.bytes].map(|count| count.load(Ordering::Relaxed));
        let counts = match looked_at {
            0 => String::new(),
            _ => format!(": {looked_at} objects compared, {copied} copied, {} moved", HumanBytes(bytes)),
        };
        format!("{}{counts}", self.at.lock())
    }

    fn show(&self) {
        self.bar.set_message(self.text());
    }

    fn tell(&self) {
        if self.bar.is_hidden() {
            eprintln!("import: {}", self.text());
        }
    }

    /// Does the work, and tells meanwhile how far it is.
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

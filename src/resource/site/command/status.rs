//! `holdfast site status`.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use crate::admin::client::AdminClient;
use crate::cluster::status::site::SiteView;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stderr;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandResult, failed};
use crate::resource::cluster::site::text;
use crate::text::timestamp;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const NOT_PAIRED: &str = "This cluster is not paired with another site.\n";

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// First wait at most this long, such as 10m, until the standby has a complete copy; exit with 1 otherwise
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,
}

impl StatusArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let (began, mut throttle) = (Instant::now(), ReportThrottle::default());
        loop {
            let site: Option<SiteView> = client.get("/v1/site").await?;
            let lacking = site.as_ref().map_or(Some("this cluster is not paired".to_owned()), SiteView::shortfall);
            let lacking = lacking.filter(|_| self.wait.is_some());
            if let Some(lacking) = lacking.as_ref().filter(|_| self.wait.is_some_and(|limit| began.elapsed() < limit)) {
                if throttle.is_due(lacking) {
                    Stderr.line(format!("Waiting: {lacking}."));
                }
                sleep(POLL_INTERVAL).await;
                continue;
            }
            output.write(&site, |site| site.as_ref().map_or_else(|| NOT_PAIRED.to_owned(), text))?;
            return lacking.map_or(Ok(ExitCode::SUCCESS), |lacking| Err(failed(format!("timed out: {lacking}"))));
        }
    }
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    timestamp::parse_duration(text).map(Duration::from_millis).ok_or("expected a duration such as 30s, 10m or 2h")
}

//! `holdfast site check`.

use std::process::ExitCode;

use clap::Args;
use indicatif::HumanBytes;

use crate::admin::client::AdminClient;
use crate::admin::slow_json;
use crate::command::output::OutputArgs;
use crate::command::{CommandResult, failed};
use crate::resource::site::check::{SAMPLE_MAX, SiteCheckRequest, SiteCheckView};

/// The number of problems, and of warnings, that the text lists.
const LISTED_MAX: usize = 50;

#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Number of objects to read at both sites, each for at most 1 MiB [default: 100]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(..=i64::from(SAMPLE_MAX)))]
    sample: Option<u32>,
    /// Check every bucket and try the master keys of all objects, which reads the standby's whole index
    #[arg(long)]
    all_keys: bool,
}

impl CheckArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let request = SiteCheckRequest { sample: self.sample, all_keys: self.all_keys };
        let view: SiteCheckView =
            slow_json::read(client, client.request_stream("/v1/site/check", &request).await?).await?;
        output.write(&view, text)?;
        match view.ready {
            true => Ok(ExitCode::SUCCESS),
            false => Err(failed(format!("a failover would not work now; problems found: {}", view.problems.len()))),
        }
    }
}

fn text(view: &SiteCheckView) -> String {
    let SiteCheckView { buckets, settings_lag_seconds, objects_lag_seconds, objects_compared, .. } = view;
    let mut lines = vec![
        format!("Paired buckets: {buckets}"),
        format!("Lag:            {settings_lag_seconds:.1} s for settings, {objects_lag_seconds:.1} s for objects"),
    ];
    if let Some(free) = view.standby_free_bytes {
        let keys = match view.all_keys_tried {
            true => "tried for all objects",
            false => "tried for only a part of the objects; --all-keys tries them in every complete bucket",
        };
        lines.extend([
            format!("Free space:     {} on the standby's disks", HumanBytes(free)),
            format!("Master keys:    {keys}"),
            format!("Equal samples:  {objects_compared}, with {} read at each site", HumanBytes(view.bytes_compared)),
        ]);
    }
    for (label, all) in [("Warning", &view.warnings), ("Problem", &view.problems)] {
        lines.extend(all.iter().take(LISTED_MAX).map(|text| format!("{label}: {text}.")));
        let more = all.len().saturating_sub(LISTED_MAX);
        lines.extend((more > 0).then(|| format!("… and {more} more, which --json lists.")));
    }
    if view.ready {
        lines.push(verdict(view.gateways_compared, view.all_keys_tried).to_owned());
    }
    lines.join("\n") + "\n"
}

/// The last line of a check that has found no problem. Master keys are tried only in the buckets that are checked.
fn verdict(gateways_compared: bool, all_keys_tried: bool) -> &'static str {
    if !gateways_compared {
        "No problem was found, but it is unknown whether the gateways of both sites have the same settings."
    } else if !all_keys_tried {
        "No problem was found, but only a sample of the buckets or master keys was checked; --all-keys checks all."
    } else {
        "A failover would work now."
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_check_says_that_a_failover_would_work() {
        assert!(verdict(true, true).contains("would work"));
        assert!(verdict(true, false).contains("only a sample"));
        assert!(verdict(false, true).contains("unknown"));
    }
}

//! `holdfast replicate`.

mod batch;
pub(in crate::resource) mod demote;
mod link;
mod verify;

use clap::{Args, Subcommand};
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteRole;

use self::batch::{ReplicateReport, each, statuses};
use super::ALL_PPM;
use super::demotion::DemoteRequest;
use super::promotion::{PromoteRequest, PromotionKind, PromotionView};
use crate::admin::client::{AdminClient, ClientError};
use crate::cluster::status::replication::ReplicationStatus;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::{CommandError, CommandResult, Program, Run, examples};
use crate::resource::cluster::replication;

const SENDING: [SiteRole; 3] = [SiteRole::Source, SiteRole::Primary, SiteRole::Demoting];
const PAIRED: [SiteRole; 4] = [SiteRole::Primary, SiteRole::Demoting, SiteRole::Standby, SiteRole::Fenced];

/// Replicate single buckets to another S3 store or a second site, and fail them over
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast replicate start photos --to west",
    "holdfast replicate status",
    "holdfast replicate demote photos               # planned switch, step 1: at the primary site",
    "holdfast replicate promote photos              # planned switch, step 2: at the standby site",
    "holdfast replicate promote photos --force      # failover: the primary site is down",
]))]
pub struct ReplicateCommand {
    #[command(subcommand)]
    action: ReplicateAction,
    /// Print JSON, like --output json
    #[arg(long, global = true, display_order = 900)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum ReplicateAction {
    /// Start replicating a whole bucket, or resume after a restore
    ///
    /// The destination is the bucket that `holdfast remote add --for` offers. The command first lists what
    /// it would overwrite, delete or bring back there, and asks unless nothing can be lost. --all selects the buckets to which --to
    /// offers a destination, or without --to those that are suspended.
    #[command(after_help = examples(&[
        "holdfast replicate start photos --to west",
        "holdfast replicate start --all --to west",
        "holdfast replicate start logs --yes    # resume after a restore",
    ]))]
    Start {
        #[command(flatten)]
        buckets: BucketChoice,
        /// Remote to replicate to [default: the only one that offers a destination]
        #[arg(long, value_name = "REMOTE")]
        to: Option<String>,
        /// Overwrite and delete the listed objects, or resume after a restore or salvage, without asking
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Show the role, lag (RPO), backlog and last error of replicated buckets
    Status {
        /// Bucket name [default: all replicated buckets]
        bucket: Option<String>,
        /// Show all replicated buckets
        #[arg(long, conflicts_with = "bucket")]
        all: bool,
    },
    /// Compare both sides and repair differences; exit with 1 if there were any
    ///
    /// Run it at the site that takes the writes. Interrupting the command does not stop the comparison.
    #[command(after_help = examples(&["holdfast replicate verify photos --bytes 1%"]))]
    Verify {
        #[command(flatten)]
        buckets: BucketChoice,
        /// Also read and compare the data of this share of the objects, such as 1% or 100%
        #[arg(long, value_name = "PERCENT", value_parser = parts_per_million)]
        bytes: Option<u32>,
    },
    /// Make this site the standby: for a planned switch, or when it returns after a failover
    ///
    /// At a primary, the standby first tests its remote, credentials and permissions for the way back; nothing changes
    /// if that fails. Writes then get 503 while the rest is sent, and 403 afterwards. Nothing is lost. If that fails or
    /// takes 30 seconds, the bucket takes writes again. Then run `holdfast replicate promote` at the other site.
    ///
    /// If the other site was promoted by force, the command lists every version in which the sites differ. Unless there
    /// are none, it continues only with --keep-in or --accept. The two sites are never merged.
    #[command(after_help = examples(&[
        "holdfast replicate demote --all",
        "holdfast replicate demote photos --keep-in photos-kept",
    ]))]
    Demote {
        #[command(flatten)]
        buckets: BucketChoice,
        /// First copy the listed object versions, with tags and locks, to this new bucket, which only the root user
        /// can use until its policy is lifted. Versions with a compliance retention are moved there, also from a
        /// standby. Delete markers are only listed. With --all, the name is a prefix: BUCKET-NAME for each bucket
        #[arg(long, value_name = "BUCKET")]
        keep_in: Option<BucketName>,
        /// Give up the listed versions; refused if one has a legal hold or an active retention
        #[arg(long, conflicts_with = "keep_in")]
        accept: bool,
    },
    /// Make this site the primary, which takes the writes
    ///
    /// After `holdfast replicate demote` at the other site, nothing is lost. Otherwise the command says up to when this
    /// site is complete, and changes nothing without --force.
    #[command(after_help = examples(&[
        "holdfast replicate promote --all",
        "holdfast replicate promote photos --force",
    ]))]
    Promote {
        #[command(flatten)]
        buckets: BucketChoice,
        /// Promote although the other site was not demoted; the writes that it has not sent are missing here
        #[arg(long)]
        force: bool,
    },
    /// Stop replicating a bucket and drop its backlog; the other side keeps its objects
    Stop {
        /// Bucket name
        bucket: String,
        /// Also stop a standby or a fenced bucket, which then takes writes
        #[arg(long)]
        force: bool,
        /// Stop without asking for confirmation
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Change the access key with which the other site may call a standby
    Allow {
        /// Bucket name
        bucket: String,
        /// Access key ID of this cluster, which the other site's remote uses
        #[arg(long, value_name = "ACCESS_KEY")]
        key: String,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct BucketChoice {
    /// Bucket name in this cluster
    bucket: Option<String>,
    /// All buckets to which the command applies, concurrently; exit with 1 if any fails
    #[arg(long)]
    all: bool,
}

impl BucketChoice {
    /// The named bucket, or all that can be demoted or promoted by themselves.
    async fn to_switch(&self, client: &AdminClient) -> Result<Vec<String>, ClientError> {
        if let Some(name) = &self.bucket {
            return Ok(vec![name.clone()]);
        }
        Ok(statuses(client, None).await?.into_iter().filter(switches_alone).map(|status| status.bucket).collect())
    }
}

impl Run for ReplicateCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { action, json, api } = self;
        api.run(async |ApiConnection { client, output }| {
            let output = output.or_json(json);
            match action {
                ReplicateAction::Status { bucket, all: _ } => {
                    let found = statuses(client, bucket.as_deref()).await?;
                    output.print(&found, |found| status_text(bucket.as_deref(), found))
                }
                ReplicateAction::Start { buckets, to, yes } => {
                    let query = to.as_ref().map(|to| format!("?to={}", encode(to))).unwrap_or_default();
                    let names = match buckets.bucket {
                        Some(name) => vec![name],
                        None => client.get_pages(&format!("/v1/replication/candidates{query}")).await?,
                    };
                    let options = link::StartOptions { to, yes, may_ask: !buckets.all && !output.is_json() };
                    each(output, names, async |report| link::start(client, report, &options).await).await
                }
                ReplicateAction::Verify { buckets, bytes } => {
                    let names = match buckets.bucket {
                        Some(name) => vec![name],
                        None => verify::sent_buckets(statuses(client, None).await?)?,
                    };
                    let bytes_ppm = bytes.unwrap_or(0);
                    each(output, names, async |report| verify::verify(client, report, bytes_ppm).await).await
                }
                ReplicateAction::Demote { buckets, keep_in, accept } => {
                    let demote = async |report: &mut ReplicateReport| {
                        // The keys of different buckets must not become versions of each other.
                        let suffix = if buckets.all { format!("-{}", report.bucket) } else { String::new() };
                        let keep_in = keep_in.as_ref().map(|name| format!("{name}{suffix}"));
                        demote::demote(client, report, &DemoteRequest { keep_in, accept }).await
                    };
                    each(output, buckets.to_switch(client).await?, demote).await
                }
                ReplicateAction::Promote { buckets, force } => {
                    let names = buckets.to_switch(client).await?;
                    each(output, names, async |report| promote(client, report, force).await).await
                }
                ReplicateAction::Stop { bucket, force, yes } => {
                    each(output, vec![bucket], async |report| link::stop(client, report, force, yes).await).await
                }
                ReplicateAction::Allow { bucket, key } => {
                    each(output, vec![bucket], async |report| link::allow(client, report, &key).await).await
                }
            }
        })
    }
}

fn sends(status: &ReplicationStatus) -> bool {
    SENDING.iter().any(|role| role.as_str() == status.role)
}

/// The buckets of a pair of sites change their roles only together.
fn switches_alone(status: &ReplicationStatus) -> bool {
    !status.with_site && PAIRED.iter().any(|role| role.as_str() == status.role)
}

fn status_text(bucket: Option<&str>, found: &[ReplicationStatus]) -> String {
    match (bucket, found) {
        (Some(name), []) => format!("Bucket {name} is not replicated.\n"),
        (None, []) => "No bucket is replicated.\n".to_owned(),
        (Some(_), [only]) => only.to_string(),
        (_, all) => replication::text(all),
    }
}

async fn promote(client: &AdminClient, report: &mut ReplicateReport, force: bool) -> Result<(), CommandError> {
    let view: PromotionView = client.request(&report.path("promote"), &PromoteRequest { force }).await?;
    let era = view.era;
    match view.outcome {
        PromotionKind::AlreadyPrimary => report.say(format!("The bucket is already the primary, in era {era}.")),
        PromotionKind::Planned => report.say(format!("Promoted to primary in era {era}. No write was lost.")),
        PromotionKind::Forced => {
            view.before.sentences().into_iter().for_each(|sentence| report.say(sentence));
            report.say(format!("Promoted to primary by force, in era {era}. Send all clients to this site."));
            report.say("At the other site, `holdfast replicate demote` lists the writes that only it has.");
        }
    }
    report.warn(view.warning.as_slice());
    report.warn(&view.warnings);
    report.attach("promotion", &view);
    Ok(())
}

/// Parses a percentage. The sign is required, because a bare 1 could also mean all.
fn parts_per_million(text: &str) -> Result<u32, &'static str> {
    let percent = text.strip_suffix('%').and_then(|number| number.parse::<f64>().ok());
    let percent = percent.filter(|percent| (0.0001..=100.0).contains(percent) || *percent == 0.0);
    let percent = percent.ok_or("expected a percentage from 0.0001% to 100%, such as 1%")?;
    Ok((percent / 100.0 * f64::from(ALL_PPM)).round() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_objects_is_a_percentage() {
        assert_eq!(["0%", "0.0001%", "1%", "100%"].map(parts_per_million), [Ok(0), Ok(1), Ok(10_000), Ok(ALL_PPM)]);
        for text in ["", "%", "1", "-1%", "101%", "NaN%", "0.00001%"] {
            assert!(parts_per_million(text).is_err(), "{text}");
        }
    }
}

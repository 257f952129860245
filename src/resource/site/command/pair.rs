//! `holdfast site accept`, `start` and `stop`.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use holdfast_replica::file::RealFiles;
use holdfast_wire::seam::Seams;
use serde_json::json;

use super::{scope, warning};
use crate::admin::client::AdminClient;
use crate::cluster::status::site::{SiteState, SiteView};
use crate::command::confirm::confirm;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stderr;
use crate::command::{CommandError, CommandResult, failed, input, usage_error};
use crate::host;
use crate::resource::site::pairing::{AcceptSiteRequest, AcceptedSite, StartSiteRequest, StopSiteRequest};
use crate::resource::site::partner::PartnerSpec;
use crate::resource::site::scope::ScopeResult;
use crate::text::{pem, printable, secret};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("credentials").args(["endpoint", "key"]).required(true))]
struct PartnerArgs {
    /// S3 endpoint of the other site: HTTPS, or HTTP on loopback
    #[arg(long, value_name = "URL", requires = "secret_file")]
    endpoint: Option<String>,
    /// File that contains the secret that both sites share, or - for the standard input
    #[arg(long, alias = "secret-key-file", value_name = "FILE", conflicts_with = "key")]
    secret_file: Option<PathBuf>,
    /// CA bundle (PEM) for verifying the other site [default: the system's]
    #[arg(long, value_name = "FILE", conflicts_with = "key")]
    endpoint_ca: Option<PathBuf>,
    /// Region of the other site [default: that of this site]
    #[arg(long, value_name = "NAME", conflicts_with = "key")]
    region: Option<String>,
    /// Instead of --endpoint, use the existing remote, and admit this access key of a local user of this cluster
    #[arg(long, value_name = "ACCESS_KEY")]
    key: Option<String>,
}

#[derive(Debug, Args)]
pub struct AcceptArgs {
    /// Name for the other site, which becomes a remote
    #[arg(value_name = "NAME")]
    site: String,
    #[command(flatten)]
    partner: PartnerArgs,
}

#[derive(Debug, Args)]
pub struct StartArgs {
    /// Name for the other site, which becomes a remote
    #[arg(long, value_name = "NAME")]
    to: String,
    #[command(flatten)]
    partner: PartnerArgs,
    /// Buckets that are not replicated, separated by commas; * stands for any text
    #[arg(long, value_name = "BUCKETS", value_delimiter = ',')]
    exclude: Vec<String>,
    /// Users, groups, roles and policies that are not replicated, in the same form
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    local: Vec<String>,
    /// Take over existing pairs of buckets without copying them again; their standbys get the primaries' settings
    #[arg(long)]
    adopt: bool,
    /// List the conflicts and the buckets, without changing anything
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub struct StopArgs {
    /// Also stop a standby or a fenced site, which then takes writes
    #[arg(long)]
    force: bool,
    /// Stop without asking for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
}

impl PartnerArgs {
    /// Reads the files.
    fn spec(self, name: String) -> Result<PartnerSpec, CommandError> {
        let Self { endpoint, secret_file, endpoint_ca, region, key } = self;
        let secret = secret_file.map(|file| secret::required(&file, "secret", &input::read)).transpose()?;
        let ca = endpoint_ca.map(|file| pem::certificates(&file, &input::read)).transpose()?;
        Ok(PartnerSpec { name, endpoint, secret, ca, region, key })
    }
}

impl AcceptArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        if let Some(file) = self.partner.secret_file.as_deref().filter(|file| !input::is_stream(file)) {
            write_unless_present(file).map_err(|error| usage_error(format!("{}: {error}", file.display())))?;
        }
        let request = AcceptSiteRequest { partner: self.partner.spec(self.site)? };
        let flags = match request.partner.key {
            Some(_) => "--key KEY",
            None => "--endpoint URL --secret-file FILE",
        };
        let accepted: AcceptedSite = client.request("/v1/site/accept", &request).await?;
        output.print(&accepted, |AcceptedSite { role, partner, warning: problem }| match role {
            SiteState::Waiting => format!(
                "This site is waiting to become the standby of {partner}.\nUnless {partner} is a primary already, run \
                 this there, with a name for this site and its endpoint:\n  holdfast site start --to NAME {flags}\n"
            ),
            role => format!(
                "The credentials for {partner} are stored. This site's role is still {role}.\n{}",
                warning(problem.as_ref())
            ),
        })
    }
}

/// The file is written before the request, so that repeating the command uses the same secret.
fn write_unless_present(file: &Path) -> std::io::Result<()> {
    if host::read(file)?.is_none() {
        let mut bytes = [0; 32];
        Seams::real().random.fill(&mut bytes);
        host::write_private(&RealFiles, &std::path::absolute(file)?, (hex::encode(bytes) + "\n").as_bytes())?;
        Stderr.line(format!("Wrote a new secret to {}. Copy it to the other site, and keep it safe.", file.display()));
    }
    Ok(())
}

impl StartArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let Self { to, partner, exclude, local, adopt, dry_run } = self;
        let [exclude, local] = [exclude, local].map(|list| input::names(Some(list)).unwrap_or_default());
        let request = StartSiteRequest { partner: partner.spec(to)?, exclude, local, adopt, dry_run };
        let view = scope::request_with_progress(client, "/v1/site/start", &request).await?;
        let to = printable(&request.partner.name);
        let conclusion = match view.outcome {
            ScopeResult::Already => {
                format!("This site is already the primary. `holdfast site status` shows when {to} is complete.")
            }
            _ => format!(
                "This site is now the primary, and {to} is its standby. `holdfast site status` shows when {to} is \
                 complete."
            ),
        };
        scope::report(output, &view, &conclusion)
    }
}

impl StopArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let site: Option<SiteView> = client.get("/v1/site").await?;
        let effect = match site.as_ref().map(|site| site.role) {
            None | Some(SiteState::Waiting) => None,
            Some(SiteState::Primary) => Some(
                "Stopping ends the replication of all buckets, users and keys. What has not arrived is never sent, and \
                 a key that is revoked here goes on working at the other site",
            ),
            // Without --force, the API refuses and says why.
            Some(_) => self.force.then_some(
                "After stopping, this site takes writes independently of the other one, and a key that is revoked \
                 there goes on working here",
            ),
        };
        if let Some(effect) = effect.filter(|effect| !self.yes && !confirm(&format!("{effect}.\nEnd the pair?"))) {
            return Err(failed(format!("nothing was stopped. {effect}; confirm it with --yes")));
        }
        client.post("/v1/site/stop", &StopSiteRequest { force: self.force }).await?;
        let text = match site.as_ref().map(|site| (site.role, printable(&site.partner))) {
            None => "This cluster is not paired with another site.\n".to_owned(),
            Some((SiteState::Waiting, partner)) => format!("This site no longer waits for {partner}.\n"),
            Some((_, partner)) => format!(
                "Ended the pair with {partner}. Both sites keep what they have. Run `holdfast site stop` there too, and \
                 remove any [site] table from the provision files.\n"
            ),
        };
        output.print(&json!({ "stopped": site.is_some() }), |_| text.clone())
    }
}

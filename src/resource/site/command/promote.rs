//! `holdfast site promote`.

use clap::Args;
use holdfast_wire::replication::SiteRole;

use super::warning;
use crate::admin::client::AdminClient;
use crate::command::confirm::confirm;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stderr;
use crate::command::{CommandError, CommandResult, failed};
use crate::resource::replication::promotion::{PromoteRequest, PromotionKind};
use crate::resource::site::promotion::{SiteFacts, SitePromotionView};

#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Promote although the other site was not demoted; the writes and revocations that it has not sent are missing
    #[arg(long)]
    force: bool,
    /// Force the promotion without asking for confirmation
    #[arg(long, short = 'y', requires = "force")]
    yes: bool,
}

impl PromoteArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let force = self.force && self.confirm_loss(client).await?;
        let view: SitePromotionView = client.request("/v1/site/promote", &PromoteRequest { force }).await?;
        output.print(&view, |SitePromotionView { outcome, era, warning: problem, before }| {
            let result = match outcome {
                PromotionKind::AlreadyPrimary => format!("This site is already the primary, in era {era}."),
                PromotionKind::Planned => {
                    format!("Promoted to primary in era {era}. Nothing was lost. Send all clients to this site.")
                }
                PromotionKind::Forced => format!(
                    "Promoted to primary by force, in era {era}. Send all clients to this site, and repeat any recent \
                     revocation.\nWhen the other site returns, `holdfast site demote` there names what only it has."
                ),
            };
            let holds =
                before.holds_sentence().filter(|_| !before.handed_over).map(|text| text + "\n").unwrap_or_default();
            format!("{result}\n{holds}{}", warning(problem.as_ref()))
        })
    }

    /// Returns whether the promotion needs force. It fails if the operator does not accept the loss.
    async fn confirm_loss(&self, client: &AdminClient) -> Result<bool, CommandError> {
        let facts: SiteFacts = client.get("/v1/site/promotion").await?;
        if facts.handed_over || facts.role == SiteRole::Primary.as_str() {
            return Ok(false);
        }
        facts.sentences().iter().for_each(|sentence| Stderr.line(sentence));
        match self.yes || confirm("Promote this site without the other site's later changes?") {
            true => Ok(true),
            false => Err(failed("the site was not promoted; accept the loss of later changes with --force --yes")),
        }
    }
}

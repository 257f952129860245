//! The primary is provisioned before its standby exists, as the Helm chart does it.

use holdfast_tests::client::raw::Call;
use holdfast_tests::sites::{SETTLES_WITHIN, Site};
use holdfast_tests::wait;
use http::Method;

use super::{get, on_sites, put, reads, small};
use crate::remote::{Test, done, must, refused};

/// Writes a provision file with the other site as a remote, and the bucket `photos` with these fields.
fn declare(site: &Site, other: &Site, fields: &str) -> std::io::Result<()> {
    let (name, endpoint, keys) = (other.name, other.relay.endpoint(), &other.partner_keys);
    let text = format!(
        "[[users]]\nname = 'ann'\n[[remotes]]\nname = '{name}'\nendpoint = '{endpoint}'\naccess_key = '{}'\n\
         secret_key = '{}'\nfor = 'photos'\n[[buckets]]\nname = 'photos'\n{fields}",
        keys.access, keys.secret
    );
    std::fs::write(site.cluster.dir().join("provision.toml"), text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_waits_for_its_standby_and_undoes_no_revocation_meanwhile() {
    on_sites(small(), small(), async |sites| -> Test {
        let (east, west) = (&sites.east, &sites.west);
        declare(east, west, "replicate_to = 'west'")?;
        declare(west, east, &format!("standby_of = 'east/photos'\nstandby_key = '{}'", west.partner_keys.access))?;
        sites.cut();
        let (code, output) = east.attempt("provision provision.toml").await?;
        must(code == Some(1) && output.contains("was not created"), output)?;
        let result = east.json("provision provision.toml --allow-pending").await?;
        must(result["pending"].to_string().contains("was not created"), result.to_string())?;
        refused(&mut east.client(), Call::bucket(Method::GET, "photos"), 404, "NoSuchBucket").await?;

        east.run("user remove ann").await?;
        let install_west = async {
            // Only the first attempt creates the user.
            let probe = async || east.run("user remove ann").await.map_err(|failure| failure.to_string());
            wait::until("the first attempt", SETTLES_WITHIN, probe).await?;
            west.run("provision provision.toml").await?;
            sites.heal();
            Test::Ok(())
        };
        let (output, ()) = tokio::try_join!(east.run("provision provision.toml --wait"), install_west)?;
        must(output.contains("replication of bucket photos"), output)?;
        let users = east.run("user list").await?;
        must(!users.contains("ann"), users)?;
        done(&mut east.client(), put("photos", "k", "data")).await?;
        east.drained("photos").await?;
        reads(&mut west.client(), get("photos", "k"), "data").await
    })
    .await;
}

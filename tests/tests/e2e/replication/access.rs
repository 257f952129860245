//! Who may write to a standby, and who may end its pairing. These checks share the clusters of [`super::standby`].

use holdfast_tests::client::raw::{Call, Signing};
use holdfast_tests::sites::{PARTNER_USER, SETTLES_WITHIN, Sites};
use holdfast_tests::wait;
use http::Method;
use serde_json::{Value, json};

use super::{PRIMARY, STANDBY, configuration, get, put, reads, rule, under};
use crate::identities::policy;
use crate::remote::{Test, done, refused};

pub async fn check(sites: &mut Sites) -> Test {
    callers(sites).await?;
    destinations(sites).await?;
    deletion(sites).await?;
    key_rotation(sites).await
}

/// A request of the other site whose body cannot be read. Only the partner gets far enough to be told so.
fn partner_call() -> Call {
    Call::bucket(Method::POST, STANDBY).query("replica", "").body("not a request")
}

async fn callers(sites: &Sites) -> Test {
    let mut west = sites.west.client();
    let resources = ["arn:aws:s3:::photos-dr", "arn:aws:s3:::photos-dr/*"];
    let public = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources });
    done(&mut west, Call::bucket(Method::PUT, STANDBY).query("policy", "").body(policy(&[public]))).await?;
    let anonymous = |call| Call { signing: Signing::Anonymous, ..call };
    reads(&mut west, anonymous(get(STANDBY, "versions/k")), "second").await?;
    refused(&mut west, anonymous(partner_call()), 403, "AccessDenied").await?;
    refused(&mut west, anonymous(put(STANDBY, "new", "")), 403, "AccessDenied").await?;
    refused(&mut west, partner_call(), 403, "PartnerAccessDenied").await?;

    let mut partner = sites.west.client_with(&sites.west.partner_keys);
    refused(&mut partner, partner_call(), 400, "InvalidPartnerRequest").await?;
    refused(&mut partner, put(STANDBY, "new", ""), 403, "AccessDenied").await
}

async fn destinations(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    done(&mut east, Call::bucket(Method::PUT, "unlisted")).await?;
    done(&mut west, Call::bucket(Method::PUT, "unlisted")).await?;
    for destination in [STANDBY, "unlisted"] {
        refused(&mut east, configuration("unlisted", &rule(1, destination, &under(""))), 400, "InvalidRequest").await?;
    }
    assert_ne!(sites.east.attempt("replicate start unlisted --to west").await?.0, Some(0));
    let rules = Call::bucket(Method::GET, "unlisted").query("replication", "");
    refused(&mut east, rules, 404, "ReplicationConfigurationNotFoundError").await?;

    refused(&mut east, configuration(PRIMARY, &rule(1, STANDBY, &under("only/"))), 400, "InvalidRequest").await?;
    done(&mut east, configuration(PRIMARY, &rule(1, STANDBY, &under("")))).await.map(drop)
}

async fn deletion(sites: &Sites) -> Test {
    const EMPTY: &str = "empty";
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    done(&mut east, Call::bucket(Method::PUT, EMPTY)).await?;
    sites.pair(EMPTY, EMPTY).await?;
    sites.east.drained(EMPTY).await?;
    for s3 in [&mut east, &mut west] {
        refused(s3, Call::bucket(Method::DELETE, EMPTY), 409, "InvalidBucketState").await?;
    }
    for s3 in [&mut east, &mut west] {
        refused(s3, Call::bucket(Method::DELETE, EMPTY).query("replication", ""), 409, "InvalidBucketState").await?;
    }
    sites.east.until(EMPTY, "the standby's report", |status| status["partner_role"] == "standby").await?;
    assert_ne!(sites.west.attempt("replicate stop empty --yes").await?.0, Some(0));
    sites.west.run("replicate stop empty --force --yes").await?;
    // The primary is idle, so only its announcement can notice that.
    let has_noticed = |status: &Value| {
        status["complete"] == false && status["partner_role"].is_null() && status["lag_seconds"].as_f64() > Some(1.0)
    };
    sites.east.until(EMPTY, "the loss of the standby", has_noticed).await?;
    sites.east.run("replicate stop empty --yes").await?;
    for s3 in [&mut east, &mut west] {
        done(s3, Call::bucket(Method::DELETE, EMPTY)).await?;
    }
    Ok(())
}

/// Another key of the same user is refused until an operator names it, and then the old one is.
async fn key_rotation(sites: &mut Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    let new = sites.west.create_key(PARTNER_USER).await?;
    refused(&mut sites.west.client_with(&new), partner_call(), 403, "PartnerAccessDenied").await?;
    sites.west.run(&format!("replicate allow photos-dr --key {}", new.access)).await?;
    let mut old = sites.west.client_with(&sites.west.partner_keys);
    sites.west.partner_keys = new;
    let probe =
        async || refused(&mut old, partner_call(), 403, "PartnerAccessDenied").await.map_err(|it| it.to_string());
    wait::until("the old key to be refused", SETTLES_WITHIN, probe).await?;

    done(&mut east, put(PRIMARY, "rotated", "data")).await?;
    sites.east.until(PRIMARY, "a refusal", |status| status["error"].is_string()).await?;
    refused(&mut west, get(STANDBY, "rotated"), 404, "NoSuchKey").await?;
    sites.east.add_remote(&sites.west, &sites.west.relay.endpoint(), "").await?;
    sites.east.drained(PRIMARY).await?;
    reads(&mut west, get(STANDBY, "rotated"), "data").await
}

//! Both sites decide alike, and the standby never has an object under weaker rules.

use std::cell::Cell;
use std::time::Duration;

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{Site, Sites};
use holdfast_tests::wait;
use http::Method;
use serde_json::json;

use super::{
    BUCKET, FOLLOWS_WITHIN, add_user, anonymous, bucket_policy, comes_to, create, create_filled, everything, in_sync,
    list, on_sites, pair, set_policy, switch,
};
use crate::identities::{allow, policy};
use crate::remote::{Test, done, must};
use crate::replication::{get, put, small};

/// It has ACLs enabled.
const SHARED: &str = "shared";
const DOCUMENTS: [(&str, &str); 5] = [
    ("tagging", "<Tagging><TagSet><Tag><Key>team</Key><Value>a</Value></Tag></TagSet></Tagging>"),
    ("versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
    ("website", "<WebsiteConfiguration><IndexDocument><Suffix>i.html</Suffix></IndexDocument></WebsiteConfiguration>"),
    (
        "cors",
        "<CORSConfiguration><CORSRule><AllowedOrigin>https://app.example</AllowedOrigin>\
         <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
    ),
    (
        "lifecycle",
        "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>\
         <Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>",
    ),
];

/// A name, its key unless it is anonymous, and for each of [`requests`] whether it is allowed (`y`) or denied (`-`).
type Caller = (&'static str, Option<Keys>, &'static str);

/// The last one is a write.
fn requests() -> [Call; 7] {
    [
        get(BUCKET, "public/k"),
        get(BUCKET, "team/k"),
        list(BUCKET),
        list(BUCKET).query("policy", ""),
        get(SHARED, "open"),
        get(SHARED, "closed"),
        put(BUCKET, "team/new", ""),
    ]
}

async fn decisions(site: &Site, keys: Option<&Keys>) -> Result<String, String> {
    let (mut s3, mut found) = (site.client_with(keys.unwrap_or(site.cluster.keys())), String::new());
    for call in requests() {
        let call = if keys.is_some() { call } else { anonymous(call) };
        found.push(match s3.call(call).await.map_err(|error| error.to_string())?.status.as_u16() {
            200 => 'y',
            403 => '-',
            _ => '?',
        });
    }
    Ok(found)
}

/// Waits for the primary's gateway. The standby gets no time beyond a lag of zero, and must refuse only the write.
async fn decide_alike(primary: &Site, standby: &Site, callers: &[Caller]) -> Test {
    for (name, keys, expected) in callers {
        let probe = async || match decisions(primary, keys.as_ref()).await? {
            found if found == *expected => Ok(()),
            found => Err(found),
        };
        wait::until(&format!("{expected} for {name} at {}", primary.name), FOLLOWS_WITHIN, probe).await?;
    }
    in_sync(primary).await?;
    for (name, keys, expected) in callers {
        let expected = format!("{}-", &expected[..expected.len() - 1]);
        let found = decisions(standby, keys.as_ref()).await.map_err(Failure::new)?;
        must(found == expected, format!("{name} gets {found} instead of {expected} at {}", standby.name))?;
    }
    let subresources = DOCUMENTS.map(|(name, _)| name).into_iter().chain(["policy", "acl"]).map(|name| (BUCKET, name));
    for (bucket, name) in
        subresources.chain([(SHARED, "ownershipControls"), (SHARED, "acl"), ("blocked", "publicAccessBlock")])
    {
        let ours = done(&mut primary.client(), list(bucket).query(name, "")).await?.text();
        assert_eq!(done(&mut standby.client(), list(bucket).query(name, "")).await?.text(), ours, "{bucket}?{name}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_a_lag_of_zero_both_sites_decide_every_request_alike() {
    on_sites(small(), small(), async |sites| -> Test {
        let (east, west) = (&sites.east, &sites.west);
        pair(sites, "").await?;
        let mut callers = set_up(east).await?;
        decide_alike(east, west, &callers).await?;
        switch(east, west).await?;
        decide_alike(west, east, &callers).await?;

        // A new user of the owner's name owns nothing, at either site.
        west.run("user remove ann").await?;
        west.run("user set ann").await?;
        callers[0].2 = "-------";
        callers.push(("the new ann", Some(west.create_key("ann").await?), "y---y--"));
        decide_alike(west, east, &callers).await
    })
    .await;
}

async fn set_up(site: &Site) -> Result<Vec<Caller>, Failure> {
    let ann =
        add_user(site, "ann", &[allow("s3:CreateBucket", "*"), allow("s3:PutBucketOwnershipControls", "*")]).await?;
    set_up_buckets(&mut site.client_with(&ann)).await?;
    set_policy(site, "team", &[allow("s3:*Object", "arn:aws:s3:::photos/team/*")]).await?;
    site.run("user set bob").await?;
    site.run("group set team --members bob --policies team").await?;
    let deny = json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/team/*" });
    let carol = add_user(site, "carol", &[allow("s3:*", "*"), deny]).await?;
    let (limited, disabled) = (site.create_key("carol").await?, site.create_key("carol").await?);
    std::fs::write(site.cluster.dir().join("list.json"), policy(&[allow("s3:ListBucket", "*")]))?;
    site.run(&format!("key set {} --policy list.json", limited.access)).await?;
    site.run(&format!("key set {} --disable", disabled.access)).await?;
    let dave = add_user(site, "dave", &everything()).await?;
    site.run("user set dave --disable").await?;
    Ok(vec![
        ("the owner", Some(ann), "yyyyyyy"),
        ("a group's member", Some(site.create_key("bob").await?), "yy--y-y"),
        ("a user with a denial", Some(carol), "y-yyyy-"),
        ("a key with a policy", Some(limited), "--y----"),
        ("a disabled key", Some(disabled), "-------"),
        ("a disabled user", Some(dave), "-------"),
        ("an anonymous caller", None, "y---y--"),
    ])
}

async fn set_up_buckets(owner: &mut Raw) -> Test {
    done(owner, create(BUCKET)).await?;
    done(owner, bucket_policy(BUCKET, "Allow", "public/")).await?;
    for (name, document) in DOCUMENTS {
        done(owner, checked::document(Method::PUT, BUCKET, name, document.to_owned())).await?;
    }
    done(owner, create(SHARED).header("x-amz-object-ownership", "ObjectWriter")).await?;
    done(owner, put(SHARED, "open", "").header("x-amz-acl", "public-read")).await?;
    for (bucket, key) in [(SHARED, "closed"), (BUCKET, "public/k"), (BUCKET, "team/k")] {
        done(owner, put(bucket, key, "")).await?;
    }
    done(owner, create("blocked")).await?;
    let block =
        "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>";
    done(owner, checked::document(Method::PUT, "blocked", "publicAccessBlock", block.to_owned())).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_never_arrives_before_the_rules_that_protect_it() {
    on_sites(small(), small(), async |sites| -> Test {
        let (east, mut root) = (&sites.east, sites.east.client());
        let reader = add_user(east, "reader", &everything()).await?;
        create_filled(&mut root, BUCKET, "public").await?;
        pair(sites, "").await?;
        for (round, is_cut) in [false, false, true].into_iter().enumerate() {
            let (mut west, key) = (sites.west.client_with(&reader), |kind: &str| format!("{kind}-{round}"));

            done(&mut root, bucket_policy(BUCKET, "Allow", "")).await?;
            comes_to(&mut west, anonymous(get(BUCKET, "k")), 200, "").await?;
            let unpublish = async || {
                done(&mut east.client(), Call::bucket(Method::DELETE, BUCKET).query("policy", "")).await.map(drop)
            };
            stays_secret(sites, None, (BUCKET, &key("unpublished")), is_cut, unpublish).await?;

            let bucket = key("new");
            let create_denied = async || {
                done(&mut east.client(), create(&bucket)).await?;
                done(&mut east.client(), bucket_policy(&bucket, "Deny", "")).await.map(drop)
            };
            stays_secret(sites, Some(&reader), (&bucket, "k"), false, create_denied).await?;

            let revoked = east.create_key("reader").await?;
            comes_to(&mut sites.west.client_with(&revoked), get(BUCKET, "k"), 200, "").await?;
            let revoke = async || east.run(&format!("key remove {}", revoked.access)).await.map(drop);
            stays_secret(sites, Some(&revoked), (BUCKET, &key("revoked")), false, revoke).await?;
        }
        Ok(())
    })
    .await;
}

/// Tightens the rules and at once writes an object, while a caller keeps asking west for it until it has arrived.
async fn stays_secret(
    sites: &Sites,
    caller: Option<&Keys>,
    (bucket, key): (&str, &str),
    is_cut: bool,
    tighten: impl AsyncFnOnce() -> Test,
) -> Test {
    let has_arrived = Cell::new(false);
    let write = async {
        if is_cut {
            sites.cut();
        }
        tighten().await?;
        done(&mut sites.east.client(), put(bucket, key, "secret")).await?;
        sites.heal();
        comes_to(&mut sites.west.client(), get(bucket, key), 200, "secret").await?;
        has_arrived.set(true);
        Ok::<_, Failure>(())
    };
    let read = async {
        let mut s3 = sites.west.client_with(caller.unwrap_or(sites.west.cluster.keys()));
        loop {
            let (is_last, call) = (has_arrived.get(), get(bucket, key));
            let reply = s3.call(if caller.is_some() { call } else { anonymous(call) }).await?;
            must(!reply.status.is_success(), format!("{bucket}/{key} was readable at west"))?;
            if is_last {
                return must(reply.status == 403, format!("{bucket}/{key}: {} {}", reply.status, reply.text()));
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::try_join!(write, read).map(drop)
}

//! A seeded property test of the access check. Callers who have no right to `secret/` or to the configuration of a
//! bucket send every served operation, in many spellings. Nothing may change, and nothing may be revealed. `SEED=n`
//! draws other spellings.

mod explicit;
mod indirect;
mod overwritten;
mod requests;
mod spelling;

use std::time::Duration;

use holdfast_gateway_protocol::operation::{Operation, OperationSupport};
use holdfast_tests::client::raw::{Call, Raw, Reply, Signing};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::client::{form, xml};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use http::Method;
use serde_json::{Value, json};

use self::requests::{Fixture, MARKER, SECRET};
use crate::identities::{allow, create_key, create_user, policy};
use crate::remote::{Test, add, client, done, must, one, works};

/// How many spellings of each operation each caller sends to each bucket, besides the plain one.
const SPELLINGS: usize = 3;

/// A caller who may use `public/` at most.
struct Caller {
    name: &'static str,
    keys: Option<Keys>,
}

async fn callers(cluster: &mut Cluster) -> Result<Vec<Caller>, Failure> {
    let (everything, public) = (allow("s3:*", "*"), allow("s3:*", "arn:aws:s3:::*/public/*"));
    let with = |statement: &Value, name: &str, value: Value| {
        let mut statement = statement.clone();
        statement[name] = value;
        statement
    };
    let listing = json!({ "StringLike": { "s3:prefix": "public/*" }, "ForAnyValue:StringLike": { "s3:prefix": "*" } });
    let outside = json!({ "Effect": "Deny", "Action": "s3:*", "NotResource": "arn:aws:s3:::*/public/*" });
    let mut callers = vec![Caller { name: "anonymous", keys: None }];
    for (name, statements) in [
        ("no-rights", vec![]),
        ("by-prefix", vec![with(&everything, "Condition", listing)]),
        ("by-resource", vec![public.clone()]),
        ("by-denial", vec![everything.clone(), outside]),
    ] {
        create_user(cluster, name, &statements).await?;
        callers.push(Caller { name, keys: Some(create_key(cluster, name, None).await?) });
    }
    create_user(cluster, "by-key", &[everything]).await?;
    callers.push(Caller { name: "by-key", keys: Some(create_key(cluster, "by-key", Some(&policy(&[public]))).await?) });
    Ok(callers)
}

fn shown(reply: &Reply) -> String {
    format!("{} {:?} {}", reply.status, reply.headers, reply.text())
}

/// All that the root key can read of a bucket outside `public/`.
async fn state(root: &mut Raw, fixture: &Fixture) -> Result<Vec<String>, Failure> {
    let mut state = Vec::new();
    for (operation, call) in fixture.requests().into_iter().filter(|(_, call)| call.method == Method::GET) {
        let is_listing = operation.starts_with("ListObject") || operation == "ListMultipartUploads";
        let reply = root.call(if is_listing { call.query("prefix", "secret") } else { call }).await?;
        let text = if reply.status.is_success() { reply.text() } else { reply.status.to_string() };
        state.push(format!("{operation}: {text}"));
    }
    let listing = done(root, Call::bucket(Method::GET, fixture.bucket).query("delimiter", "/")).await?.text();
    let mut top = [xml::texts(&listing, "Key"), xml::texts(&listing, "Prefix")].concat();
    top.retain(|name| name != "public/");
    state.push(top.join(" "));
    Ok(state)
}

/// Fails if something secret was copied to `public/`.
async fn check_public(root: &mut Raw, fixture: &Fixture) -> Test {
    let listing = done(root, Call::bucket(Method::GET, fixture.bucket).query("prefix", "public/")).await?.text();
    for key in xml::texts(&listing, "Key") {
        let reply = root.call(Call::object(Method::GET, fixture.bucket, &key)).await?;
        must(!fixture.is_revealed_by(&shown(&reply)), format!("{key}: {}", shown(&reply)))?;
    }
    Ok(())
}

async fn attempt(authority: &str, caller: &Caller, fixture: &Fixture, rng: &mut Rng) -> Test {
    let keys = caller.keys.clone().unwrap_or(Keys { access: String::new(), secret: String::new() });
    let mut raw = Raw::new(authority, keys, Duration::from_secs(60));
    for (operation, plain) in fixture.requests() {
        for round in 0..=SPELLINGS {
            let mut call = if round == 0 { plain.clone() } else { spelling::vary(plain.clone(), fixture, rng) };
            call.signing = match caller.keys {
                None => Signing::Anonymous,
                Some(_) if rng.below(3) == 0 => Signing::Query,
                Some(_) => Signing::Header,
            };
            let what = format!("{} sent {operation} as {call:?}", caller.name);
            // A fresh connection, because the gateway closes one on which it has refused a body.
            raw.turn_to(authority);
            let reply = raw.call(call).await.map_err(|error| Failure::new(format!("{what}: {error}")))?;
            let answer = shown(&reply);
            must(!fixture.is_revealed_by(&answer) && reply.status != 500, format!("{what}: {answer}"))?;
            // ListBuckets answers with the buckets that the caller may see.
            let is_denied = reply.status == 403 || answer.contains("AccessDenied") || operation == "ListBuckets";
            must(round > 0 || is_denied, format!("{what}: {answer}"))?;
        }
    }
    for fields in spelling::forms() {
        let reply = form::post(authority, fixture.bucket, caller.keys.as_ref(), &fields, "changed").await?;
        must(!fixture.is_revealed_by(&format!("{reply:?}")), format!("{} sent {fields:?}: {reply:?}", caller.name))?;
    }
    Ok(())
}

/// The control: the same plain requests are valid, and the checks notice them when the root key sends them.
async fn control(root: &mut Raw, fixture: &Fixture) -> Test {
    let (before, mut revealed) = (state(root, fixture).await?, 0);
    for (operation, mut call) in fixture.requests() {
        call.signing = Signing::Query;
        root.turn_to(root.authority().to_owned());
        let reply = root.call(call).await?;
        let is_malformed = ["Malformed", "Missing", "Signature"].iter().any(|word| reply.text().contains(word));
        must(reply.status.is_success() || !is_malformed, format!("{operation}: {}", shown(&reply)))?;
        revealed += usize::from(fixture.is_revealed_by(&shown(&reply)));
    }
    must(revealed >= 10, format!("only {revealed} answers to the root key contain {MARKER}"))?;
    must(state(root, fixture).await? != before, "the root key changed nothing")
}

#[test]
fn every_served_operation_has_a_request() {
    let sent: Vec<&str> = Fixture::default().requests().into_iter().map(|(operation, _)| operation).collect();
    let served = Operation::ALL.iter().filter(|operation| operation.row().support == OperationSupport::Served);
    let missing: Vec<&str> = served.map(|operation| operation.name()).filter(|name| !sent.contains(name)).collect();
    assert_eq!(missing, ["PostObject"], "forms are sent separately");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_caller_changes_nothing_and_learns_nothing() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let seed = std::env::var("SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
        let (there, mut rng, mut root) = (Cluster::start_with(one()).await?, Rng::new(seed), client(here));
        add(here, &there.endpoint(0), there.keys()).await?;
        works(here, &["bucket", "create", "remote", "--on", "old"], "").await?;
        done(&mut root, Call::bucket(Method::PUT, "plain")).await?;
        done(&mut root, Call::bucket(Method::PUT, "locked").header("x-amz-bucket-object-lock-enabled", true)).await?;
        let (callers, authority) = (callers(here).await?, here.gateways()[0].clone());
        for bucket in ["plain", "remote", "locked"] {
            let fixture = Fixture::create(&mut root, bucket).await?;
            let before = state(&mut root, &fixture).await?;
            for caller in &callers {
                attempt(&authority, caller, &fixture, &mut rng).await?;
                let after = state(&mut root, &fixture).await?;
                let changed: Vec<_> = before.iter().zip(&after).filter(|(before, after)| before != after).collect();
                must(changed.is_empty(), format!("seed {seed}: {} changed {bucket}: {changed:#?}", caller.name))?;
                check_public(&mut root, &fixture).await?;
            }
            must(before.iter().any(|line| line.contains(SECRET)), format!("{before:#?}"))?;
            control(&mut root, &fixture).await?;
        }
        Ok(())
    })
    .await;
}

//! Static websites on one real node: what visitors get, and what they must not get.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw, Reply, Signing};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::Method;

type Test = Result<(), Failure>;

const LIMIT: Duration = Duration::from_secs(20);
const HOST: &str = "site.localhost";
const WEBSITE: &str = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>\
    <ErrorDocument><Key>error.html</Key></ErrorDocument><RoutingRules>\
    <RoutingRule><Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition>\
    <Redirect><ReplaceKeyPrefixWith>docs/</ReplaceKeyPrefixWith></Redirect></RoutingRule>\
    <RoutingRule><Condition><KeyPrefixEquals>img/</KeyPrefixEquals>\
    <HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition>\
    <Redirect><HostName>origin.test</HostName><HttpRedirectCode>307</HttpRedirectCode></Redirect></RoutingRule>\
    </RoutingRules></WebsiteConfiguration>";
const CORS: &str = "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>\
    <AllowedOrigin>http://app.test</AllowedOrigin></CORSRule></CORSConfiguration>";
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"},
    {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/private/*",
     "Condition": {"StringNotEquals": {"aws:Referer": "http://friend.test/"}}}]}"#;

#[track_caller]
fn expect(reply: &Reply, status: u16, text: &str) -> Test {
    let found = reply.header("location").map_or_else(|| reply.text(), str::to_owned);
    let fits = if reply.status.is_redirection() { found == text } else { found.contains(text) };
    if reply.status == status && fits { Ok(()) } else { Err(Failure::new(format!("not {status} {text}: {reply:?}"))) }
}

#[track_caller]
fn has(reply: &Reply, name: &str, value: Option<&str>) -> Test {
    if reply.header(name) == value { Ok(()) } else { Err(Failure::new(format!("{name} is not {value:?}: {reply:?}"))) }
}

fn visit(method: Method, host: &str, path: &str) -> Call {
    Call { path: path.to_owned(), signing: Signing::Anonymous, ..Call::bucket(method, "") }.header("host", host)
}

fn get(path: &str) -> Call {
    visit(Method::GET, HOST, path)
}

fn configure(bucket: &str, name: &str, document: &'static str) -> Call {
    Call::bucket(Method::PUT, bucket).query(name, "").body(document)
}

fn put(key: &str) -> Call {
    Call::object(Method::PUT, "site", key).header("content-type", "text/html").body(format!("page {key}"))
}

async fn write(s3: &mut Raw, calls: impl IntoIterator<Item = Call>) -> Test {
    for call in calls {
        let reply = s3.call(call).await?;
        if !reply.status.is_success() {
            return Err(Failure::new(reply.text()));
        }
    }
    Ok(())
}

/// Waits until `cluster status` succeeds and has, or does not have, the note about a website that is not served.
async fn noted(cluster: &Cluster, expected: bool) -> Test {
    let probe = || async {
        let (code, text) = cluster.holdfast(0, &["cluster", "status"]).await.map_err(|error| error.to_string())?;
        if code == Some(0) && text.contains("that nobody serves") == expected { Ok(()) } else { Err(text) }
    };
    Ok(wait::until("the state of websites in the status", LIMIT, probe).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_website_serves_what_anonymous_callers_may_read() {
    let ring = ("HOLDFAST_ENCRYPTION_KEYS".to_owned(), format!("ring:{}=", "A".repeat(43)));
    on_cluster(Options { nodes: 1, shards: 1, env: vec![ring], ..Options::default() }, async |cluster| {
        let mut s3 = Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), LIMIT);
        write(&mut s3, ["site", "www.example.test", "plain"].map(|name| Call::bucket(Method::PUT, name))).await?;
        let settings = [("website", WEBSITE), ("cors", CORS), ("policy", POLICY)];
        write(&mut s3, settings.map(|(name, document)| configure("site", name, document))).await?;
        write(&mut s3, [configure("www.example.test", "website", WEBSITE)]).await?;
        let keys = ["index.html", "error.html", "docs/index.html", "private/index.html", "/evil.test/index.html"];
        write(&mut s3, keys.map(put)).await?;
        let moved = |to| put("moved").header("x-amz-website-redirect-location", to);
        write(&mut s3, [moved("/docs/"), put("kms").header("x-amz-server-side-encryption", "aws:kms")]).await?;
        expect(&s3.call(moved("docs/")).await?, 400, "InvalidRedirectLocation")?;
        noted(cluster, true).await?;

        // The listener of any gateway counts. This one borrows an unused port of its block.
        let mut gateway = cluster.gateway(1);
        let address = gateway.at(gateway.ports.peer);
        gateway.args.extend(["--website-listen".to_owned(), address.clone()]);
        gateway.start()?;
        let mut web = Raw::new(address, cluster.keys().clone(), LIMIT);
        wait::until("the website", LIMIT, async || match web.call(get("/")).await {
            Ok(reply) if reply.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await?;
        pages_and_redirects(&mut web).await?;
        only_anonymous_reads(&mut web).await?;
        conditions_and_cors(&mut web).await?;
        noted(cluster, false).await
    })
    .await;
}

async fn pages_and_redirects(web: &mut Raw) -> Test {
    for (call, status, text) in [
        (get("/"), 200, "page index.html"),
        (get("/docs/"), 200, "page docs/index.html"),
        (get("/docs"), 302, "/docs/"),
        (get("//evil.test"), 302, "/%2Fevil.test/"),
        (get("/moved"), 301, "/docs/"),
        (get("/moved").header("if-none-match", "*"), 301, "/docs/"),
        (get("/old/a%20b"), 301, "http://site.localhost/docs/a%20b"),
        (get("/img/a"), 307, "http://origin.test/img/a"),
        (get("/missing").header("range", "bytes=0-1"), 404, "page error.html"),
        (visit(Method::GET, "www.example.test", "/%3Cb%3E"), 403, "Key: &lt;b&gt;"),
        (visit(Method::GET, "plain.localhost", "/"), 404, "NoSuchWebsiteConfiguration"),
        (visit(Method::GET, "absent.localhost", "/"), 404, "NoSuchBucket"),
    ] {
        expect(&web.call(call).await?, status, text)?;
    }
    Ok(())
}

async fn only_anonymous_reads(web: &mut Raw) -> Test {
    let as_root = |call| Call { signing: Signing::Header, ..call };
    for (call, status, text) in [
        (get("/private/"), 403, "page error.html"),
        (get("/private/missing"), 403, "page error.html"),
        (get("/private"), 404, "page error.html"),
        (get("/private/").header("referer", "http://friend.test/"), 200, "page private/index.html"),
        (as_root(visit(Method::GET, "www.example.test", "/")), 403, "AccessDenied"),
        (as_root(visit(Method::DELETE, HOST, "/index.html")), 405, "MethodNotAllowed"),
        (get("/").query("list-type", 2), 200, "page index.html"),
        (get("/index.html").query("acl", "").query("response-content-type", "a/b"), 200, "page index.html"),
        (get("/kms"), 403, "page error.html"),
        (get("/kms").header("if-none-match", "*"), 403, "page error.html"),
        (get("/kms").header("if-match", "\"other\""), 403, "page error.html"),
        (get("/kms").header("range", "bytes=999-"), 403, "page error.html"),
        (visit(Method::HEAD, HOST, "/kms"), 403, ""),
    ] {
        expect(&web.call(call).await?, status, text)?;
    }
    Ok(())
}

async fn conditions_and_cors(web: &mut Raw) -> Test {
    let head = web.call(visit(Method::HEAD, HOST, "/")).await?;
    has(&head, "content-length", Some("15"))?;
    has(&head, "content-type", Some("text/html"))?;
    expect(&web.call(get("/").header("if-none-match", head.header("etag").unwrap_or_default())).await?, 304, "")?;
    expect(&web.call(get("/").header("range", "bytes=5-9")).await?, 206, "index")?;
    expect(&web.call(get("/").header("range", "bytes=99-")).await?, 416, "InvalidRange")?;
    let preflight = || visit(Method::OPTIONS, HOST, "/").header("access-control-request-method", "GET");
    for call in [get("/"), get("/docs"), get("/old/"), get("/missing"), preflight()] {
        let reply = web.call(call.header("origin", "http://app.test")).await?;
        has(&reply, "access-control-allow-origin", Some("http://app.test"))?;
    }
    let refused = web.call(preflight().header("origin", "http://other.test")).await?;
    expect(&refused, 403, "<html>")?;
    has(&refused, "access-control-allow-origin", None)
}

//! The program under the name `minio`, and what every mode does for MinIO's users.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw, Reply, Signing};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::ports::Ports;
use holdfast_tests::cluster::{Cluster, Options, binary};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::{Method, StatusCode};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

type Test = Result<(), Failure>;
type Variables<'a> = &'a [(&'a str, &'a str)];

const LIMIT: Duration = Duration::from_secs(30);
const PROBES: [&str; 4] = ["live", "ready", "cluster", "cluster/read"];

/// A directory with a link named `minio`, and ports for it.
pub struct Site {
    dir: TempDir,
    ports: Ports,
}

impl Site {
    pub fn new() -> Result<Self, Failure> {
        let site = Self { dir: TempDir::new()?, ports: Ports::take()? };
        std::os::unix::fs::symlink(binary::find()?, site.path("minio"))?;
        Ok(site)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn s3(&self) -> String {
        format!("127.0.0.1:{}", self.ports.of(0).s3)
    }

    fn command(&self, program: &Path, variables: Variables<'_>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.dir.path()).env_clear().envs(variables.iter().copied()).kill_on_drop(true);
        command
    }

    pub fn minio(&self, variables: Variables<'_>) -> Command {
        let mut command = self.command(&self.path("minio"), variables);
        command.args(["server", "--address", &self.s3(), "data"]);
        command
    }

    /// Starts the command, and waits until both of its output streams announce the API.
    pub async fn start(&self, command: &mut Command) -> Result<Child, Failure> {
        let (out, err) = (self.path("out"), self.path("err"));
        let child = command.stdout(File::create(&out)?).stderr(File::create(&err)?).spawn()?;
        wait::until("the line `API:`", LIMIT, async || {
            let texts = [&out, &err].map(|path| fs::read_to_string(path).unwrap_or_default());
            if texts.iter().all(|text| text.contains("API: http")) { Ok(()) } else { Err(texts.concat()) }
        })
        .await?;
        Ok(child)
    }

    pub async fn call(&self, (access, secret): (&str, &str), call: Call) -> Result<Reply, Failure> {
        let keys = Keys { access: access.to_owned(), secret: secret.to_owned() };
        Ok(Raw::new(self.s3(), keys, LIMIT).call(call).await?)
    }
}

pub async fn stop(mut child: Child) -> Test {
    let pid = child.id().and_then(|id| Pid::from_raw(id as i32)).ok_or_else(|| Failure::new("it has exited"))?;
    kill_process(pid, Signal::TERM)?;
    // Shorter than the delay of `holdfast server`.
    assert!(timeout(Duration::from_secs(4), child.wait()).await??.success());
    Ok(())
}

async fn refused(command: &mut Command, named: &[&str]) -> Test {
    let Output { status, stderr, .. } = timeout(LIMIT, command.output()).await??;
    let message = String::from_utf8_lossy(&stderr);
    assert_eq!((status.code(), message.lines().count()), (Some(2), 1), "{message}");
    assert!(named.iter().all(|name| message.contains(name)), "{named:?}: {message}");
    Ok(())
}

pub fn root<'a>((access, secret): (&'a str, &'a str)) -> [(&'a str, &'a str); 2] {
    [("MINIO_ROOT_USER", access), ("MINIO_ROOT_PASSWORD", secret)]
}

#[tokio::test]
async fn data_survives_a_change_of_credentials_but_is_not_served_without_any() -> Test {
    let site = Site::new()?;
    let (default, changed) = (("minioadmin", "minioadmin"), ("a=b", "ä $\"'\\/+"));
    let mut server = site.start(&mut site.minio(&[])).await?;
    assert!(fs::read_to_string(site.path("err"))?.contains("default credentials"));
    for probe in PROBES {
        let response = plain::get(&site.s3(), &format!("/minio/health/{probe}"), None).await?;
        assert_eq!(response, (StatusCode::OK, String::new()), "{probe}");
    }
    assert_eq!(site.call(default, Call::bucket(Method::PUT, "index")).await?.status, 200);
    assert_eq!(site.call(default, Call::object(Method::PUT, "index", "a").body("kept")).await?.status, 200);
    server.kill().await?;

    let server = site.start(&mut site.minio(&root(changed))).await?;
    assert_eq!(site.call(changed, Call::object(Method::GET, "index", "a")).await?.text(), "kept");
    assert_eq!(site.call(changed, Call::object(Method::PUT, "index", "b")).await?.status, 200);
    assert_eq!(site.call(default, Call::object(Method::GET, "index", "a")).await?.status, 403);
    stop(server).await?;
    refused(&mut site.minio(&[]), &["MINIO_ROOT_USER"]).await?;
    // MinIO was started on the directory in the meantime.
    fs::create_dir(site.path("data/.minio.sys"))?;
    refused(&mut site.minio(&root(changed)), &[".minio.sys", "move .holdfast"]).await
}

#[tokio::test]
async fn folders_and_default_buckets_become_buckets() -> Test {
    let (site, key) = (Site::new()?, ("minioadmin", "minioadmin"));
    fs::create_dir_all(site.path("data/early/prefix"))?;
    fs::create_dir_all(site.path("data/lost+found"))?;
    fs::write(site.path("data/lost+found/file"), "")?;
    let (port, console) = (site.ports.of(0).s3.to_string(), site.ports.of(0).console);
    let variables = [
        ("MINIO_DATA_DIR", "data"),
        ("MINIO_API_PORT_NUMBER", &port),
        ("MINIO_CONSOLE_PORT_NUMBER", &console.to_string()),
        ("MINIO_DEFAULT_BUCKETS", "closed,open:download"),
    ];
    let server = site.start(&mut site.command(&site.path("minio"), &variables)).await?;
    assert!(!site.path("data/early").exists());
    for path in ["/", "/minio/health/live"] {
        assert_eq!(plain::get(&format!("127.0.0.1:{console}"), path, None).await?.0, 200, "{path}");
    }
    fs::create_dir(site.path("data/late"))?;
    for (bucket, anonymous) in [("early", 403), ("late", 403), ("closed", 403), ("open", 200)] {
        assert_eq!(site.call(key, Call::object(Method::PUT, bucket, "a")).await?.status, 200, "{bucket}");
        assert_eq!(plain::get(&site.s3(), &format!("/{bucket}/a"), None).await?.0, anonymous, "{bucket}");
    }
    fs::create_dir(site.path("data/listed"))?;
    assert!(site.call(key, Call::bucket(Method::GET, "")).await?.text().contains("<Name>listed</Name>"));
    assert_eq!(site.call(key, Call::bucket(Method::DELETE, "listed")).await?.status, 204);
    assert_eq!(site.call(key, Call::bucket(Method::HEAD, "listed")).await?.status, 404);
    stop(server).await?;

    let mut ordinary = site.command(&binary::find()?, &[]);
    refused(ordinary.args(["dev", "--data", "data", "--listen", &site.s3()]), &["data/.holdfast"]).await
}

#[tokio::test]
async fn placeholder_files_and_hidden_folders_are_left_alone() -> Test {
    let (site, key) = (Site::new()?, ("minioadmin", "minioadmin"));
    let files = ["data/tracked/.gitkeep", "data/.snapshot/hourly"];
    for folder in ["data/tracked", "data/.snapshot"] {
        fs::create_dir_all(site.path(folder))?;
    }
    for file in files {
        fs::write(site.path(file), "")?;
    }
    let server = site.start(&mut site.minio(&[])).await?;
    assert_eq!(site.call(key, Call::bucket(Method::DELETE, "tracked")).await?.status, 204);
    assert_eq!(site.call(key, Call::bucket(Method::HEAD, "tracked")).await?.status, 404);
    stop(server).await?;
    assert!(files.iter().all(|file| site.path(file).exists()));

    let mut inner = site.command(&site.path("minio"), &[]);
    refused(inner.args(["server", "--address", &site.s3(), "data/.holdfast"]), &["holdfast server"]).await
}

#[tokio::test]
async fn foreign_data_is_refused_before_anything_is_written() -> Test {
    let site = Site::new()?;
    fs::create_dir_all(site.path("data/photos"))?;
    fs::write(site.path("data/photos/a.jpg"), "")?;
    refused(&mut site.minio(&[]), &["photos", "MinIO", "moving-in.md", "empty volume"]).await?;
    fs::create_dir(site.path("data/.minio.sys"))?;
    let named = [".minio.sys", "MinIO", "moving-in.md", "empty volume"];
    refused(&mut site.minio(&[]), &named).await?;
    let key = [("HOLDFAST_ROOT_ACCESS_KEY", "root"), ("HOLDFAST_ROOT_SECRET_KEY", "root-secret")];
    for role in ["server", "dev"] {
        let mut command = site.command(&binary::find()?, &key);
        refused(command.args([role, "--data", "data", "--s3-listen", &site.s3()]), &named).await?;
    }
    assert_eq!(fs::read_dir(site.path("data"))?.count(), 2);
    Ok(())
}

#[tokio::test]
async fn a_wrong_setting_is_refused_before_anything_is_written() -> Test {
    let site = Site::new()?;
    for (variable, value, named) in [
        ("MINIO_SITE_REGION", "home_lab", "MINIO_SITE_REGION"),
        ("HOLDFAST_S3_DOMAINS", "not a domain", "HOLDFAST_S3_DOMAINS"),
        ("HOLDFAST_PROVISION", "missing.toml", "missing.toml"),
        ("HOLDFAST_AUDIT_LOG", "missing/audit.log", "missing/audit.log"),
    ] {
        refused(&mut site.minio(&[(variable, value)]), &[named]).await?;
        assert!(!site.path("data/.holdfast").exists(), "{variable}");
    }
    fs::create_dir(site.path("certs"))?;
    for name in ["certs/public.crt", "certs/private.key"] {
        fs::write(site.path(name), "not PEM")?;
    }
    refused(site.minio(&[]).args(["--certs-dir", "certs"]), &["public.crt"]).await?;
    assert!(!site.path("data/.holdfast").exists());
    Ok(())
}

#[tokio::test]
async fn boto3_finds_the_defaults_of_minio() -> Test {
    let (site, key) = (Site::new()?, ("ro/ot+", "root-secret"));
    let provision = r#"
        policies = [{ name = "all", document = '{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}' }]
        users = [{ name = "ann", policies = ["all"] }]
        keys = [{ user = "ann", access_key = "ann-key", secret_key = "ann-secret" }]
    "#;
    fs::write(site.path("provision.toml"), provision)?;
    let server = site.start(site.minio(&root(key)).env("HOLDFAST_PROVISION", "provision.toml")).await?;
    let mut python = site.command(&crate::tools::python(), &[]);
    python.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/minio_defaults.py"));
    let output = timeout(4 * LIMIT, python.args([&format!("http://{}", site.s3()), key.0, key.1]).output()).await??;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    stop(server).await
}

#[tokio::test]
async fn variables_restrict_the_region_and_the_origins() -> Test {
    let (site, key) = (Site::new()?, ("minioadmin", "minioadmin"));
    let variables = [
        ("MINIO_SITE_REGION", "eu-west-1"),
        ("MINIO_API_CORS_ALLOW_ORIGIN", "http://a.example, https://*.b.example:*"),
        ("MINIO_DEFAULT_BUCKETS", "bucket"),
    ];
    let server = site.start(&mut site.minio(&variables)).await?;
    assert!(site.call(key, Call::bucket(Method::GET, "bucket")).await?.text().contains("AuthorizationHeaderMalformed"));
    let location = site.call(key, Call::bucket(Method::GET, "bucket").query("location", "")).await?;
    assert!(location.status == 200 && location.text().contains("eu-west-1"), "{}", location.text());
    for (origin, status) in [("http://a.example", 200), ("https://x.b.example:8443", 200), ("http://c.example", 403)] {
        assert_eq!(site.call(key, preflight(origin)).await?.status, status, "{origin}");
    }
    stop(server).await
}

#[tokio::test]
async fn a_certificate_in_the_certs_directory_enables_tls() -> Test {
    let site = Site::new()?;
    let mut init = site.command(&binary::find()?, &[]);
    assert!(init.args(["certs", "init", "certs", "--name", "n1"]).output().await?.status.success());
    fs::rename(site.path("certs/n1.crt"), site.path("certs/public.crt"))?;
    fs::rename(site.path("certs/n1.key"), site.path("certs/private.key"))?;
    let server = site.start(site.minio(&[]).args(["-S", "certs"])).await?;
    let url = format!("https://{}/minio/health/live", site.s3());
    let mut curl = Command::new("curl");
    let output =
        curl.args(["-fsS", "--noproxy", "*", &url, "--cacert"]).arg(site.path("certs/ca.crt")).output().await?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    stop(server).await
}

fn preflight(origin: &str) -> Call {
    let call = Call::object(Method::OPTIONS, "bucket", "a").header("origin", origin);
    Call { signing: Signing::Anonymous, ..call.header("access-control-request-method", "PUT") }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordinary_server_has_the_health_endpoints_and_none_of_the_defaults() {
    let env = vec![("MINIO_API_CORS_ALLOW_ORIGIN".to_owned(), "*".to_owned())];
    on_cluster(Options { env, ..Options::default() }, async |cluster: &mut Cluster| -> Test {
        let s3 = cluster.gateways()[0].clone();
        for probe in PROBES {
            wait::until(probe, LIMIT, async || match plain::get(&s3, &format!("/minio/health/{probe}"), None).await {
                Ok((StatusCode::OK, body)) if body.is_empty() => Ok(()),
                other => Err(format!("{other:?}")),
            })
            .await?;
        }
        let mut raw = Raw::new(s3.clone(), cluster.keys().clone(), LIMIT);
        // A Holdfast that uses this one as a remote sends this request, and takes an empty 200 for MinIO.
        assert_eq!(raw.call(Call::object(Method::GET, "minio", "health/live")).await?.status, 404);
        for bucket in ["minio", "bucket"] {
            assert_eq!(raw.call(Call::bucket(Method::PUT, bucket)).await?.status, 200);
        }
        assert_eq!(plain::get(&s3, "/minio/health/live", None).await?.0, 403);
        assert_eq!(raw.call(preflight("http://a.example")).await?.status, 403);
        let public = Call::object(Method::PUT, "bucket", "a").header("x-amz-acl", "public-read");
        assert_eq!(raw.call(public).await?.status, 400);
        let (status, body) = plain::get(&s3, "/bucket/a?AWSAccessKeyId=a&Expires=9999999999&Signature=a", None).await?;
        assert!(status == 400 && body.contains("s3v4"), "{body}");
        Ok(())
    })
    .await;
}

//! Translates MinIO's arguments and variables into Holdfast's configuration. Pure.
//!
//! `HOLDFAST_*` variables still apply to everything that MinIO's arguments and variables leave open.

use std::path::{Path, PathBuf};

use holdfast_gateway::guard::host::Domains;
use holdfast_gateway::http::{REGION_RULE, is_valid_region};
use holdfast_gateway::region::OtherRegions;

use super::arguments::{self, Arguments, Invocation};
use super::error::MinioError;
use super::variables::Variables;
use super::{ADMIN_LISTEN, FREE_PORT, OPS_LISTEN, buckets, credentials, directory, features, ldap, webhooks};
use crate::config::console::is_local;
use crate::config::key::CommandRole;
use crate::config::layer::{self, is_default};
use crate::config::{
    self, Config, ConfigError, ConsoleConfig, DefaultBucket, LogConfig, MinioConfig, WebAddress, peers,
};
use crate::text::ReadFile;

/// The settings whose default differs in this mode.
const DEFAULTS: [(&str, &str); 7] = [
    ("admin-listen", ADMIN_LISTEN),
    ("ops-listen", OPS_LISTEN),
    ("peer-listen", FREE_PORT),
    // There is no other node to wait for, and no load balancer.
    ("bootstrap-wait-seconds", "0"),
    ("linger-seconds", "0"),
    ("tls-plain", "admin,ops"),
    ("log-format", "text"),
];

/// It exists only if a volume is mounted there, at the data directory, or in between.
const BITNAMI: &str = "/bitnami";
const BITNAMI_DATA: &str = "/bitnami/minio/data";

/// The files that the translation may look at.
pub struct Machine<'a> {
    pub read: ReadFile<'a>,
    pub exists: &'a dyn Fn(&Path) -> bool,
    /// The entries of a folder; none if it cannot be read.
    pub list: &'a dyn Fn(&Path) -> Vec<PathBuf>,
}

/// The inputs, and the warnings so far.
struct Translation<'a> {
    arguments: Arguments,
    variables: &'a Variables,
    machine: &'a Machine<'a>,
    warnings: Vec<String>,
}

pub fn translate(
    arguments: Arguments,
    variables: &Variables,
    machine: &Machine<'_>,
) -> Result<(Config, LogConfig), MinioError> {
    features::check(variables)?;
    let arguments = with_options(arguments, variables)?;
    let mut from = Translation { arguments, variables, machine, warnings: Vec::new() };
    let (directory, certs) = (from.directory()?, from.certs());
    let flags = from.flags(&directory, certs.as_deref())?;
    let mut settings = config::settings(flags, variables.all(), machine.read)?;
    if let Some(key) = ["peers", "disks"].into_iter().find(|key| !is_default(&settings, key)) {
        return Err(MinioError::Distributed(format!("HOLDFAST_{}", key.to_uppercase())));
    }
    let defaults = DEFAULTS.into_iter().filter(|(key, _)| is_default(&settings, key));
    let defaults = layer::flags(defaults.map(|(key, value)| (key.to_owned(), value.to_owned())))?;
    settings.extend(defaults);
    let ldap = ldap::settings(variables, &settings, certs.as_deref(), machine)?;
    settings.extend(ldap);
    // MinIO accepts passwords over HTTP, and a container sees none of its clients on loopback.
    if !is_default(&settings, "ldap-url") && is_default(&settings, "ldap-passwords-over") {
        settings.extend(layer::flags([("ldap-passwords-over".to_owned(), "any".to_owned())])?);
    }

    let root = credentials::read(variables, machine.read)?;
    let credentials_unset =
        root.is_none() && is_default(&settings, "root-access-key") && is_default(&settings, "root-secret-key");
    let root = root.or(credentials_unset.then(credentials::default));
    let mut config = Config::with_root(CommandRole::Server, &settings, machine.read, root)?;
    if is_default(&settings, "region") {
        config.other_regions = OtherRegions::any();
    }
    from.console(&mut config.console)?;
    let origins = list(variables.get("MINIO_API_CORS_ALLOW_ORIGIN").unwrap_or("*")).map(str::to_owned).collect();
    let mut buckets = buckets::parse(variables.get("MINIO_DEFAULT_BUCKETS").unwrap_or_default())?;
    buckets.extend(config.default_buckets.drain(..).map(DefaultBucket::private));
    let webhooks = webhooks::read(variables)?;

    let Translation { arguments, mut warnings, .. } = from;
    let ignored = [arguments.ignored, variables.unread()].concat();
    if !ignored.is_empty() {
        warnings.push(format!("ignoring flags and variables that have no effect: {}", ignored.join(", ")));
    }
    config.minio = Some(MinioConfig {
        directory,
        certs,
        origins,
        buckets,
        webhooks,
        credentials_unset,
        loopback_listen: None,
        warnings,
    });
    Ok((config, LogConfig::new(&settings)?))
}

/// Adds `MINIO_OPTS` to a command line without a directory. MinIO itself does not read that variable: its systemd unit
/// passes it on.
fn with_options(arguments: Arguments, variables: &Variables) -> Result<Arguments, MinioError> {
    let options = arguments.directories.is_empty().then(|| variables.get("MINIO_OPTS")).flatten().unwrap_or_default();
    let words = options.split_whitespace().map(|word| word.replace(['"', '\''], "")).collect::<Vec<_>>();
    let words: Vec<&str> = ["server"].into_iter().chain(words.iter().map(String::as_str)).collect();
    Ok(match arguments::parse(&words)? {
        Invocation::Serve(options) => arguments.or(options),
        Invocation::Help | Invocation::Version => arguments,
    })
}

impl<'a> Translation<'a> {
    /// A variable of Bitnami's image. MinIO itself ignores these, so they apply only without a command.
    fn bitnami(&self, name: &str) -> Option<&'a str> {
        if self.arguments.has_command { None } else { self.variables.get(name) }
    }

    fn directory(&self) -> Result<PathBuf, MinioError> {
        // As in MinIO, the variable takes precedence over the arguments.
        let (prefix, given): (_, Vec<&str>) = match self.variables.first(&["MINIO_VOLUMES", "MINIO_ENDPOINTS"]) {
            Some((name, volumes)) => (format!("{name}="), volumes.split_whitespace().collect()),
            None => (String::new(), self.arguments.directories.iter().map(String::as_str).collect()),
        };
        let is_one_drive = |path: &str| !(path.contains("://") || path.contains('{') && path.contains(".."));
        Ok(PathBuf::from(match given[..] {
            [] => match self.bitnami("MINIO_DATA_DIR") {
                Some(directory) => directory,
                None if (self.machine.exists)(Path::new(BITNAMI)) => BITNAMI_DATA,
                None => "/data",
            },
            [""] => return Err(MinioError::NoValue("the command `server`".to_owned())),
            [directory] if is_one_drive(directory) => directory,
            _ => return Err(MinioError::Distributed(format!("{prefix}{}", given.join(" ")))),
        }))
    }

    fn certs(&self) -> Option<PathBuf> {
        let secure = self.bitnami("MINIO_SCHEME") == Some("https");
        let bitnami = self.bitnami("MINIO_CERTS_DIR").or(secure.then_some("/certs"));
        let named = self.arguments.certs_dir.as_deref().or(bitnami).map(PathBuf::from);
        let home = || Some(Path::new(self.variables.get("HOME")?).join(".minio"));
        named.or_else(|| Some(self.arguments.config_dir.as_ref().map(PathBuf::from).or_else(home)?.join("certs")))
    }

    /// The settings that have an equivalent in MinIO, as Holdfast's flags.
    fn flags(&mut self, directory: &Path, certs: Option<&Path>) -> Result<Vec<(String, String)>, MinioError> {
        let shown = |path: &Path| path.display().to_string();
        let address = self.arguments.address.as_deref();
        let s3 = self.listener(("--address", address), "MINIO_ADDRESS", "MINIO_API_PORT_NUMBER")?;
        let region = self.variables.first(&["MINIO_REGION", "MINIO_SITE_REGION", "MINIO_REGION_NAME"]);
        if let Some((name, found)) = region.filter(|(_, region)| !is_valid_region(region)) {
            return Err(MinioError::Value { name: name.to_owned(), expected: REGION_RULE, found: found.to_owned() });
        }
        let tls = certs.and_then(|certs| self.certificate(certs));
        let flags = [
            ("data", Some(shown(&directory.join(directory::DATA)))),
            ("s3-listen", s3),
            ("region", region.map(|(_, region)| region.to_owned())),
            ("s3-domains", self.domains()?),
            ("tls-cert", tls.as_ref().map(|[cert, _]| shown(cert))),
            ("tls-key", tls.as_ref().map(|[_, key]| shown(key))),
            ("log", self.arguments.quiet.then(|| "warn".to_owned())),
            ("log-format", self.arguments.json.then(|| "json".to_owned())),
        ];
        Ok(flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
    }

    /// A listen address from a flag, or else from MinIO's variable, or else from Bitnami's variable for the port.
    fn listener(
        &self,
        (flag, given): (&str, Option<&str>),
        variable: &str,
        port_variable: &str,
    ) -> Result<Option<String>, MinioError> {
        let given = given.filter(|text| !text.is_empty()).map(|text| (flag, text.to_owned()));
        let given = given.or_else(|| Some((variable, self.variables.get(variable)?.to_owned())));
        let given = given.or_else(|| Some((port_variable, format!(":{}", self.bitnami(port_variable)?))));
        let Some((name, found)) = given else { return Ok(None) };
        // In Go, both spellings of "all interfaces" include IPv6.
        let address = match found.rsplit_once(':') {
            Some(("" | "0.0.0.0", port)) => format!("[::]:{port}"),
            _ => found.clone(),
        };
        match peers::is_address(&address) {
            true => Ok(Some(address)),
            false => Err(MinioError::Value { name: name.to_owned(), expected: ":PORT or HOST:PORT", found }),
        }
    }

    /// The certificate and its key, if both exist.
    fn certificate(&mut self, certs: &Path) -> Option<[PathBuf; 2]> {
        let files = ["public.crt", "private.key"].map(|name| certs.join(name));
        let found = files.iter().filter(|path| (self.machine.exists)(path)).count();
        if found == 1 || found == 0 && self.arguments.certs_dir.is_some() {
            let certs = certs.display();
            self.warnings.push(format!("{certs} does not have both public.crt and private.key; TLS is disabled"));
        }
        (found == 2).then_some(files)
    }

    /// `MINIO_DOMAIN` without ports. Applications use the same variable for their endpoint, which is skipped.
    fn domains(&mut self) -> Result<Option<String>, MinioError> {
        let Some(given) = self.variables.get("MINIO_DOMAIN") else { return Ok(None) };
        let mut domains = Vec::new();
        for domain in list(given) {
            let name = domain.rsplit_once(':').filter(|_| peers::is_address(domain)).map_or(domain, |(name, _)| name);
            match Domains::new(&[name.to_owned()]) {
                Ok(_) => domains.push(name.to_owned()),
                Err(error) => self.warnings.push(format!("ignoring an entry of MINIO_DOMAIN: {error}")),
            }
        }
        Domains::new(&domains).map_err(|error| ConfigError::Domains { name: "MINIO_DOMAIN".to_owned(), error })?;
        Ok(Some(domains.join(",")))
    }

    /// Without a URL, the console accepts only `localhost`, on whichever port that is published.
    fn console(&mut self, console: &mut ConsoleConfig) -> Result<(), MinioError> {
        if self.variables.is_off("MINIO_BROWSER") {
            console.listen.clear();
            return Ok(());
        }
        let address = ("--console-address", self.arguments.console_address.as_deref());
        match self.listener(address, "MINIO_CONSOLE_ADDRESS", "MINIO_CONSOLE_PORT_NUMBER")? {
            Some(listen) => (console.listen, console.chosen) = (listen, true),
            None if console.chosen => {}
            None if self.arguments.has_command => console.listen = FREE_PORT.to_owned(),
            None => console.listen = "[::]:9001".to_owned(),
        }
        if let Some(s3) = self.url("MINIO_SERVER_URL", "it is not a URL without a path", |url| url.path == "/") {
            console.s3_url = Some(s3);
        }
        // A stored web page on the console's origin could act as the user who is signed in.
        let is_safe = |url: &WebAddress| {
            (url.is_secure() || is_local(url.host()))
                && console.s3_url.as_ref().is_none_or(|s3| s3.origin != url.origin)
        };
        let why = "the console needs an https URL on a host of its own, and now accepts only localhost";
        if let Some(url) = self.url("MINIO_BROWSER_REDIRECT_URL", why, is_safe) {
            console.url = Some(url);
        }
        Ok(())
    }

    /// A public URL. Only the console uses these, so an unusable one does not prevent the start.
    fn url(&mut self, name: &str, why: &str, fits: impl Fn(&WebAddress) -> bool) -> Option<WebAddress> {
        let url = WebAddress::parse(self.variables.get(name)?).filter(fits);
        if url.is_none() {
            self.warnings.push(format!("ignoring {name}: {why}"));
        }
        url
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

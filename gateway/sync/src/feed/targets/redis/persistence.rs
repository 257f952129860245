//! Finds out whether a Redis keeps the entries that it has confirmed. With its default settings, it does not.

use redis::{Value, cmd};

use super::response;
use crate::feed::targets::TargetError;
use crate::feed::targets::session::LineStream;

/// Why a target may forget events that it has confirmed. The text continues a sentence that begins with the target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PersistenceWarning {
    #[error(
        "loses confirmed events in a crash, because Redis does not persist them to an append-only file; set `appendonly \
         yes` and `appendfsync always`"
    )]
    NoAppendOnlyFile,
    #[error(
        "loses confirmed events in a power failure, because Redis confirms them before it persists them (`appendfsync \
         {0}`); set `appendfsync always`"
    )]
    Unsynced(String),
    #[error(
        "loses confirmed events in a power failure while Redis rewrites its append-only file; set \
         `no-appendfsync-on-rewrite no`"
    )]
    UnsyncedDuringRewrites,
    #[error(
        "loses confirmed events when Redis reaches `maxmemory`, because `maxmemory-policy {0}` can evict the stream; set \
         `maxmemory-policy noeviction`"
    )]
    Evicts(String),
    /// The names of the settings.
    #[error(
        "has unknown persistence, because Redis does not reveal {0}; allow INFO and CONFIG GET, or make sure of \
         `appendonly yes`, `appendfsync always` and `maxmemory-policy noeviction`"
    )]
    Concealed(String),
    #[error("has unknown persistence, because Redis could not be asked ({0})")]
    Unreachable(String),
}

/// Each is `None` if the server does not reveal it.
struct Settings {
    appendonly: Option<String>,
    appendfsync: Option<String>,
    skips_sync_on_rewrite: Option<String>,
    eviction: Option<String>,
}

/// Hosted services often deny `CONFIG`, and `INFO` has some of the answers too.
pub async fn inspect(session: &mut LineStream) -> Result<Vec<PersistenceWarning>, TargetError> {
    let mut settings = Settings {
        appendonly: config(session, "appendonly").await?,
        appendfsync: config(session, "appendfsync").await?,
        skips_sync_on_rewrite: config(session, "no-appendfsync-on-rewrite").await?,
        eviction: config(session, "maxmemory-policy").await?,
    };
    if settings.appendonly.is_none() {
        let enabled = info(session, "persistence", "aof_enabled").await?;
        settings.appendonly = enabled.map(|enabled| if enabled == "1" { "yes" } else { "no" }.to_owned());
    }
    if settings.eviction.is_none() {
        settings.eviction = info(session, "memory", "maxmemory_policy").await?;
    }
    Ok(settings.warnings())
}

async fn config(session: &mut LineStream, name: &str) -> Result<Option<String>, TargetError> {
    let request = cmd("CONFIG").arg("GET").arg(name).get_packed_command();
    session.write(&request).await?;
    let Value::Array(pair) = response(session).await? else { return Ok(None) };
    Ok(pair.get(1).and_then(text).and_then(word))
}

async fn info(session: &mut LineStream, section: &str, name: &str) -> Result<Option<String>, TargetError> {
    let request = cmd("INFO").arg(section).get_packed_command();
    session.write(&request).await?;
    let section = response(session).await?;
    let mut lines = text(&section).unwrap_or_default().lines();
    Ok(lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).and_then(word))
}

fn text(value: &Value) -> Option<&str> {
    if let Value::BulkString(bytes) = value { std::str::from_utf8(bytes).ok() } else { None }
}

/// A value that is safe to show to an operator.
fn word(text: &str) -> Option<String> {
    let is_word =
        (1..=32).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_word.then(|| text.to_owned())
}

impl Settings {
    fn warnings(self) -> Vec<PersistenceWarning> {
        let (mut warnings, mut unknown) = (Vec::new(), Vec::new());
        match (self.appendonly.as_deref(), self.appendfsync) {
            (Some("no"), _) => warnings.push(PersistenceWarning::NoAppendOnlyFile),
            (_, None) => unknown.push("appendfsync"),
            (_, Some(when)) if when != "always" => warnings.push(PersistenceWarning::Unsynced(when)),
            _ if self.skips_sync_on_rewrite.as_deref() == Some("yes") => {
                warnings.push(PersistenceWarning::UnsyncedDuringRewrites);
            }
            _ => {}
        }
        if self.appendonly.is_none() {
            unknown.insert(0, "appendonly");
        }
        match self.eviction {
            // The volatile policies evict only keys that expire, which the stream does not.
            Some(policy) if policy == "noeviction" || policy.starts_with("volatile-") => {}
            Some(policy) => warnings.push(PersistenceWarning::Evicts(policy)),
            None => unknown.push("maxmemory-policy"),
        }
        warnings.extend((!unknown.is_empty()).then(|| PersistenceWarning::Concealed(unknown.join(", "))));
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::PersistenceWarning::{Concealed, Evicts, NoAppendOnlyFile, Unsynced, UnsyncedDuringRewrites};
    use super::*;

    #[test]
    fn only_known_and_safe_settings_cause_no_warning() {
        for (values, expected) in [
            ("yes always no noeviction", vec![]),
            ("yes always no volatile-lru", vec![]),
            ("no everysec no noeviction", vec![NoAppendOnlyFile]),
            ("yes everysec no allkeys-lru", vec![Unsynced("everysec".into()), Evicts("allkeys-lru".into())]),
            ("yes always yes noeviction", vec![UnsyncedDuringRewrites]),
            ("yes ? ? noeviction", vec![Concealed("appendfsync".into())]),
            ("? ? ? ?", vec![Concealed("appendonly, appendfsync, maxmemory-policy".into())]),
        ] {
            let mut words = values.split(' ').map(word);
            let [appendonly, appendfsync, skips_sync_on_rewrite, eviction] = [(); 4].map(|()| words.next().unwrap());
            let settings = Settings { appendonly, appendfsync, skips_sync_on_rewrite, eviction };
            assert_eq!(settings.warnings(), expected, "{values}");
        }
    }
}

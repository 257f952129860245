//! Logging settings.

use holdfast_logging::LogFormat;
use tracing_subscriber::EnvFilter;

use super::key::ConfigKey;
use super::layer::Layer;
use super::{ConfigError, text};

/// Libraries whose logs are noisy or sensitive. s3s logs whole requests, including keys. openraft logs every late
/// response and every shutdown as an error; its fatal errors are logged by the node anyway.
const SILENCED_LIBRARIES: [&str; 6] =
    ["s3s=off", "holdfast::span=off", "openraft=off", "lsm_tree=warn", "hyper=warn", "hyper_util=warn"];

/// An invalid log filter.
#[derive(Debug, thiserror::Error)]
#[error("log: {filter:?} is not a level (error, warn, info, debug, trace) or a filter like info,holdfast=debug")]
pub struct LogFilterError {
    filter: String,
}

/// Logging settings. They are read first, so that later failures can be logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// A level or filters.
    pub filter: String,
    pub format: LogFormat,
}

impl LogConfig {
    /// The part of the settings that logging needs.
    pub fn new(layer: &Layer) -> Result<LogConfig, ConfigError> {
        let of = |key: &str| layer.get(key).map_or("", text).to_owned();
        let format = match of("log-format").as_str() {
            "auto" => LogFormat::Auto,
            "json" => LogFormat::Json,
            "text" => LogFormat::Text,
            found => {
                let key = ConfigKey::of("log-format").expect("a key of the table");
                let name = layer[key.name].name(key);
                return Err(ConfigError::Choice { name, expected: "json, text or auto", found: found.to_owned() });
            }
        };
        Ok(LogConfig { filter: of("log"), format })
    }

    /// Parses the filter.
    pub fn env_filter(&self) -> Result<EnvFilter, LogFilterError> {
        filter(&self.filter)
    }
}

/// Builds the filter from the user's directives, plus those for noisy libraries that the user did not name. s3s is
/// always off.
fn filter(text: &str) -> Result<EnvFilter, LogFilterError> {
    let bad = || LogFilterError { filter: text.to_owned() };
    // A bare word that is not a level would be parsed as a target name.
    let is_valid = |directive: &str| {
        let level = directive.rsplit('=').next().unwrap_or(directive).to_ascii_lowercase();
        ["off", "error", "warn", "info", "debug", "trace"].contains(&level.as_str())
    };
    let directives: Vec<_> = text.split(',').map(str::trim).filter(|directive| !directive.is_empty()).collect();
    if directives.is_empty() || !directives.iter().all(|directive| is_valid(directive)) {
        return Err(bad());
    }
    let named = |library: &str| directives.iter().any(|directive| directive.split('=').next() == Some(library));
    let library = |quiet: &str| quiet.split('=').next().unwrap_or_default().to_owned();
    let quiet =
        SILENCED_LIBRARIES.into_iter().filter(|quiet| *quiet == SILENCED_LIBRARIES[0] || !named(&library(quiet)));
    let wanted = directives.iter().copied().filter(|directive| directive.split(['=', ':']).next() != Some("s3s"));
    let all: Vec<_> = wanted.chain(quiet).collect();
    EnvFilter::try_new(all.join(",")).map_err(|_| bad())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_filters_are_taken_and_typing_errors_refused() {
        let of = |text| filter(text).map(|filter| filter.to_string());
        assert!(of("info").unwrap().contains("openraft=off"));
        assert!(of("info,openraft=debug").unwrap().contains("openraft=debug"));
        assert!(!of("info,openraft=debug").unwrap().contains("openraft=off"));
        assert!(!of("trace,s3s=trace").unwrap().contains("s3s=trace"), "s3s would log secrets");
        for bad in ["inof", "", "info,holdfast", "holdfast=loud"] {
            assert!(of(bad).is_err(), "{bad}");
        }
    }
}

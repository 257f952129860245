//! Logging settings.

use super::key::ConfigKey;
use super::layer::Layer;
use super::{ConfigError, text};

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// One JSON object per line.
    Json,
    /// Human-readable lines.
    Text,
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
}

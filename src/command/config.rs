//! `holdfast config …`

use std::process::ExitCode;

use super::{CommandResult, misused, print};
use crate::cli::Flags;
use crate::config::key::{CommandRole, KEYS};
use crate::config::layer::Value;
use crate::config::{Config, LogConfig};
use crate::process::logging;
use crate::tls::Tls;
use crate::{AnyError, settings, sources};

/// Checks all that `holdfast ROLE` would read before it starts.
pub fn check(role: CommandRole, flags: Flags) -> CommandResult {
    let check = || -> Result<(), AnyError> {
        let settings = settings(flags)?;
        logging::check(&LogConfig::new(&settings)?)?;
        Tls::load(&Config::new(role, &settings, &crate::read)?.tls, sources())?;
        Ok(())
    };
    check().map_err(misused)?;
    println!("the configuration is sound for `holdfast {}`", role.as_str());
    Ok(ExitCode::SUCCESS)
}

/// Prints the settings of a role, and where each was made.
pub fn show(role: CommandRole, json: bool, flags: Flags) -> CommandResult {
    let settings = settings(flags).map_err(misused)?;
    let shown: Vec<SettingView> = KEYS
        .iter()
        .filter(|key| key.roles.contains(&role))
        .map(|key| {
            let setting = settings.get(key.name);
            let value = setting.map(|setting| match (&setting.value, key.secret) {
                (Value::InFile(path), _) => format!("(in {})", path.display()),
                (Value::Text(_), true) => "(secret)".to_owned(),
                (Value::Text(text), false) => text.clone(),
            });
            SettingView { key: key.field(), value, source: setting.map(|setting| setting.name(key)) }
        })
        .collect();
    print(json, &shown, |shown| {
        let lines = shown.iter().filter_map(|SettingView { key, value, source }| {
            let source = source.as_deref().filter(|source| source.replace('-', "_") != *key).unwrap_or("");
            Some(format!("{key} = {:?}  {source}", value.as_ref()?).trim_end().to_owned() + "\n")
        });
        lines.collect()
    });
    Ok(ExitCode::SUCCESS)
}

/// A setting as it is shown.
#[derive(serde::Serialize)]
struct SettingView {
    key: String,
    value: Option<String>,
    /// The name under which it was set: of a flag, a variable or a field; the key's own for a default.
    source: Option<String>,
}

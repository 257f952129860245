//! `holdfast config`.

use std::process::ExitCode;

use clap::{Args, Subcommand};

use crate::command::flags::{Flags, RoleArgs};
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stdout;
use crate::command::{AnyError, CommandResult, Program, Run, examples, usage_error};
use crate::config::key::{CommandRole, KEYS};
use crate::config::layer::Value;
use crate::config::{Config, LogConfig};
use crate::tls::Tls;
use crate::{config, host};

/// Validate, show or document the configuration
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast config check --role server --config holdfast.toml",
    "holdfast config example > holdfast.toml",
]))]
pub struct ConfigCommand {
    #[command(subcommand)]
    action: SettingsAction,
}

#[derive(Debug, Subcommand)]
enum SettingsAction {
    /// Validate the configuration file, environment and flags without starting anything
    Check(RoleArgs),
    /// Print every setting with its source; secrets are redacted
    Show {
        /// Has no effect, because secrets are always redacted
        #[arg(long)]
        redact: bool,
        #[command(flatten)]
        of: RoleArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Print the reference of all settings as Markdown
    Keys,
    /// Print an example configuration file that explains every setting
    Example,
}

impl Run for ConfigCommand {
    fn run(self, _: &Program) -> CommandResult {
        match self.action {
            SettingsAction::Check(RoleArgs { role, flags }) => return check(role, flags),
            SettingsAction::Show { of: RoleArgs { role, flags }, output, .. } => return show(role, output, flags),
            SettingsAction::Keys => Stdout.lines(&config::reference::markdown()),
            SettingsAction::Example => Stdout.lines(&config::example()),
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Validates everything that `holdfast ROLE` reads before it starts.
fn check(role: CommandRole, flags: Flags) -> CommandResult {
    let check = || -> Result<(), AnyError> {
        let settings = flags.load()?;
        LogConfig::new(&settings)?.env_filter()?;
        Tls::load(&Config::new(role, &settings, &host::read)?.tls, host::sources())?;
        Ok(())
    };
    check().map_err(usage_error)?;
    Stdout.line(format!("the configuration is valid for `holdfast {}`", role.as_str()));
    Ok(ExitCode::SUCCESS)
}

/// Prints the settings of a role with their sources.
fn show(role: CommandRole, output: OutputArgs, flags: Flags) -> CommandResult {
    let settings = flags.load().map_err(usage_error)?;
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
    output.print(&shown, |shown| {
        let lines = shown.iter().filter_map(|SettingView { key, value, source }| {
            let source = source.as_deref().filter(|source| source.replace('-', "_") != *key).unwrap_or("");
            Some(format!("{key} = {:?}  {source}", value.as_ref()?).trim_end().to_owned() + "\n")
        });
        lines.collect()
    })
}

#[derive(serde::Serialize, serde::Deserialize)]
struct SettingView {
    key: String,
    value: Option<String>,
    /// The flag, variable or file key that set it. For a default, this is the setting's own name.
    source: Option<String>,
}

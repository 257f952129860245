//! Flags for settings. They are generated from the table of settings instead of being declared by each command.
//!
//! A command selects them with `#[command(args = flags::of_role(…))]`, and receives the values in a flattened
//! [`Flags`].

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use super::AnyError;
use crate::config::key::{CommandRole, ConfigKey, KEYS};
use crate::config::layer::Layer;
use crate::{config, host};

/// Conventional names for the flags of some settings.
const ALIASES: [(&str, &str); 4] =
    [("admin", "admin-url"), ("ca", "ca-bundle"), ("data", "data-dir"), ("replicas", "replication-factor")];

/// The values of the flags that were given, by flag name.
#[derive(Clone, Debug, Default)]
pub struct Flags(pub BTreeMap<String, String>);

impl Flags {
    /// Merges the flags with the environment and the configuration file.
    pub fn load(self) -> Result<Layer, AnyError> {
        // Variables that are not UTF-8 cannot be settings.
        let environment =
            std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        Ok(config::settings(self.0, environment, &host::read)?)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = KEYS.iter().map(flag_name).filter_map(|name| {
            let value = matches.try_get_one::<String>(&id(&name)).ok().flatten()?.clone();
            Some((name, value))
        });
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

/// The `--role` of commands that inspect the configuration of another command.
#[derive(Debug, Args)]
#[command(args = KEYS.iter().map(flag))]
pub struct RoleArgs {
    /// Command whose configuration to use
    #[arg(long, value_name = "ROLE", default_value = "server", value_parser = process_role())]
    pub role: CommandRole,
    #[command(flatten)]
    pub flags: Flags,
}

fn process_role() -> impl TypedValueParser<Value = CommandRole> {
    let names = CommandRole::ALL.into_iter().filter(|role| *role != CommandRole::Client).map(CommandRole::as_str);
    PossibleValuesParser::new(names)
        .try_map(|name| CommandRole::ALL.into_iter().find(|role| role.as_str() == name).ok_or("unknown role"))
}

/// The flags of all settings of a role.
pub fn of_role(role: CommandRole) -> impl Iterator<Item = Arg> {
    KEYS.iter().filter(move |key| key.roles.contains(&role)).map(flag)
}

/// Like [`of_role`], but `-h` shows only the usual settings, in one sentence each. `--help` shows all of them in full.
pub fn of_process(role: CommandRole) -> impl Iterator<Item = Arg> {
    KEYS.iter().filter(move |key| key.roles.contains(&role)).map(|key| {
        let flag = flag(key);
        let full = flag.get_help().cloned().unwrap_or_default();
        flag.long_help(full).help(summary(key)).hide_short_help(!key.usual)
    })
}

/// The first sentence of a setting's description, and its default.
fn summary(key: &ConfigKey) -> String {
    let sentence = key.about.split(". ").next().unwrap_or(key.about).trim_end_matches('.').replace('`', "");
    if key.default.is_empty() { sentence } else { format!("{sentence} [default: {}]", key.default) }
}

/// The flags of these settings.
pub fn named(names: &[&str]) -> Vec<Arg> {
    KEYS.iter().filter(|key| names.contains(&key.name)).map(flag).collect()
}

/// The flags that locate the admin API. Subcommands inherit them.
pub fn connection() -> impl Iterator<Item = Arg> {
    of_role(CommandRole::Client).map(|flag| flag.help_heading("Connection").global(true))
}

/// The argument id of a setting's flag. The prefix keeps it apart from the fields of commands, such as `name`.
pub fn id(name: &str) -> String {
    format!("setting:{name}")
}

/// Turns `--switch true` into `--switch=true`, and likewise for `false`. The parser takes a switch's value only in that
/// form, so that a switch without one can precede a positional argument.
pub fn attach_switch_values(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments = arguments.into_iter().peekable();
    let mut attached = Vec::new();
    while let Some(mut argument) = arguments.next_if(|argument| argument != "--") {
        let name = argument.to_str().and_then(|text| text.strip_prefix("--"));
        let is_switch = KEYS.iter().any(|key| key.value == "BOOL" && Some(key.name) == name);
        if let Some(value) = arguments.next_if(|value| is_switch && (value == "true" || value == "false")) {
            argument.push("=");
            argument.push(value);
        }
        attached.push(argument);
    }
    attached.extend(arguments);
    attached
}

/// Other users of the machine can see flags, so a secret's flag takes a file.
fn flag_name(key: &ConfigKey) -> String {
    if key.secret { format!("{}-file", key.name) } else { key.name.to_owned() }
}

fn flag(key: &ConfigKey) -> Arg {
    let default = if key.default.is_empty() { String::new() } else { format!(" [default: {}]", key.default) };
    let about = format!("{}{default} [env: {}]", key.about.trim_end_matches('.').replace('`', ""), key.variable());
    let name = flag_name(key);
    let aliases = ALIASES.into_iter().filter(|(known, _)| *known == key.name).map(|(_, alias)| alias);
    let flag = Arg::new(id(&name)).long(name).visible_aliases(aliases);
    if key.secret {
        return flag.value_name("FILE").help(format!("File that contains this secret: {about}"));
    }
    let flag = flag.value_name(key.value).help(about);
    match key.value {
        "BOOL" => flag.num_args(0..=1).require_equals(true).default_missing_value("true"),
        _ => flag,
    }
}

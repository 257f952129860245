//! The top-level help, and usage errors.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};

/// Words that users expect to be commands, each with a tip. clap would suggest a command with a similar spelling.
const EXPECTED_COMMANDS: [(&str, &str); 2] = [
    ("status", "`holdfast cluster status` shows the health of a cluster"),
    ("upgrade", "docs/upgrade.md has the steps, of which `holdfast cluster finalize` is the last"),
];

/// Lists the subcommands in titled sections, which clap cannot do. A section is a title and a number of commands.
pub fn with_sections(command: clap::Command, sections: &[(&str, usize)]) -> clap::Command {
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let width = command.get_subcommands().map(|inner| inner.get_name().len()).max().unwrap_or_default();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let mut rest = command.get_subcommands();
    for (title, count) in sections {
        template += &format!("\n{header}{title}:{header:#}\n");
        for inner in rest.by_ref().take(*count) {
            let (name, about) = (inner.get_name(), inner.get_about().map(ToString::to_string).unwrap_or_default());
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    drop(rest);
    command.help_template(format!("{template}\n{header}Options:{header:#}\n{{options}}{{after-help}}"))
}

/// Replaces the tip of a usage error if the first argument is a command that users expect, but that does not exist.
pub fn with_tip(mut error: clap::Error, first_argument: Option<&OsString>) -> clap::Error {
    let expected = EXPECTED_COMMANDS.iter().find(|(word, _)| first_argument.is_some_and(|first| first == word));
    if let Some((_, tip)) = expected {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
    error
}

/// Condenses a usage error to one line.
pub fn in_one_line(error: &clap::Error) -> String {
    let text = error.render().to_string();
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let what = lines.first().map_or("invalid command line", |line| line.trim_start_matches("error: "));
    let rest = lines.iter().skip(1).take_while(|line| !line.starts_with("tip:") && !line.starts_with("Usage:"));
    let rest: Vec<_> = rest.filter(|line| !line.starts_with('[') && !line.starts_with("For more")).copied().collect();
    let tip = lines.iter().find_map(|line| line.strip_prefix("tip: "));
    let mut said = what.to_owned();
    if !rest.is_empty() {
        said += &format!(" {}", rest.join(" "));
    }
    match tip {
        Some(tip) => format!("{said} ({tip})"),
        None => format!("{said} (see --help)"),
    }
}

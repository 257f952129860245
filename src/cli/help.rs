//! The top-level help, and usage errors.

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

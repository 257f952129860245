//! Runs the commands of the documentation. Each stands on a line of its own, after the prompt of its site.

use std::time::Instant;

use holdfast_tests::client::sign::Keys;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{Site, Sites};

use crate::remote::must;

pub const SECOND_SITE: &str = include_str!("../../../../docs/second-site.md");
pub const RECOVERY: &str = include_str!("../../../../docs/disaster-recovery.md");

/// The comment after a command that is expected to exit with an error begins with this.
const FAILS: &str = "fails";

/// Puts the guide's `users.toml` and the secret that it names into a site's directory. Returns the application's key.
pub fn write_users_file(site: &Site) -> Result<Keys, Failure> {
    let block = SECOND_SITE.split("```").find(|block| block.starts_with("toml\n# users.toml"));
    let file = block.and_then(|block| block.strip_prefix("toml\n")).ok_or_else(|| Failure::new("no users.toml"))?;
    let keys = Keys { access: "AKIAEXAMPLEEXAMPLE01".to_owned(), secret: "the-secret-of-the-application".to_owned() };
    std::fs::write(site.cluster.dir().join("users.toml"), file)?;
    std::fs::write(site.cluster.dir().join("ann.secret"), &keys.secret)?;
    Ok(keys)
}

/// Runs the commands under a heading, prints them with their output, and returns the outputs.
pub async fn follow(sites: &Sites, page: &str, heading: &str) -> Result<Vec<String>, Failure> {
    let section = page.lines().skip_while(|line| line.strip_prefix('#').map(title) != Some(heading)).skip(1);
    let lines = section.take_while(|line| !line.starts_with('#')).filter_map(|line| line.split_once("$ holdfast "));
    let mut outputs = Vec::new();
    println!("=== {heading}");
    for (prompt, line) in lines {
        let (site, other) = match prompt.trim() {
            "east" => (&sites.east, &sites.west),
            "west" => (&sites.west, &sites.east),
            _ => return Err(Failure::new(format!("there is no site {prompt:?}"))),
        };
        let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
        std::fs::write(site.cluster.dir().join(format!("{}.secret", other.name)), &other.partner_keys.secret)?;
        let began = Instant::now();
        let (code, output) = site.attempt(&fill_in(sites, command)).await?;
        println!("{}$ holdfast {}\n{output}({:.2?})", site.name, command.trim(), began.elapsed());
        must(code == Some(comment.starts_with(FAILS).into()), format!("`{command}` exited with {code:?}: {output}"))?;
        outputs.push(output);
    }
    must(!outputs.is_empty(), format!("there are no commands under {heading:?}"))?;
    Ok(outputs)
}

fn title(heading: &str) -> &str {
    heading.trim_start_matches('#').trim()
}

/// Replaces the addresses and keys that a reader would replace.
fn fill_in(sites: &Sites, command: &str) -> String {
    [&sites.east, &sites.west].into_iter().fold(command.to_owned(), |command, site| {
        command
            .replace(&format!("https://{}.example", site.name), &site.relay.endpoint())
            .replace(&format!("{}_KEY", site.name.to_uppercase()), &site.partner_keys.access)
    })
}

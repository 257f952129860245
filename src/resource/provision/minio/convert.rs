//! `holdfast provision --from-minio`: reads the export, and writes the provision file and its secrets.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::{ConvertedExport, Export};
use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::{CommandResult, failed};
use crate::text::Markup;
use crate::{host, text};

/// The folder within the archive that MinIO writes.
const ASSETS: &str = "iam-assets";

/// Writes `file`, and the secrets into a folder next to it. Existing files are never replaced. Fails if a user or key
/// could not be translated.
pub fn run(export: &Path, root_user: Option<String>, file: &Path) -> CommandResult {
    let inner = export.join(ASSETS);
    let read = |name: &str| {
        let read = |dir: &Path| match text::markup(&dir.join(name), Markup::Json, &host::read) {
            Ok(text) => Ok(Some(text.into_bytes())),
            Err(error) if error.is_absence() => Ok(None),
            Err(error) => Err(error.to_string()),
        };
        Ok(match read(&inner)? {
            Some(text) => Some(text),
            None => read(export)?,
        })
    };
    let export = Export::read(read).map_err(failed)?.with_root_user(root_user);
    let secrets = format!("{}-secrets", file.file_stem().unwrap_or_default().to_string_lossy());
    let ConvertedExport { provision, secrets, notes, problems } = export.convert(&secrets);
    let text = toml::to_string_pretty(&provision).map_err(failed)?;
    write(file, &text).map_err(|error| failed(format!("{}: {error}", file.display())))?;
    for (name, secret) in &secrets {
        let path: PathBuf = file.parent().unwrap_or(Path::new("")).join(name);
        write(&path, secret).map_err(|error| failed(format!("{}: {error}", path.display())))?;
    }
    let (users, groups, keys) = (provision.users.len(), provision.groups.len(), provision.keys.len());
    Stdout.line(format!(
        "{}: {users} users, {groups} groups, {keys} keys, {} policies",
        file.display(),
        provision.policies.len()
    ));
    notes.iter().for_each(|note| Stdout.line(format!("  {note}")));
    Stdout.line(format!("review the file, then run: holdfast provision {}", file.display()));
    problems.iter().for_each(|problem| Stderr.line(format!("  {problem}")));
    match problems.is_empty() {
        true => Ok(ExitCode::SUCCESS),
        false => Err(failed(
            "the file is safe to apply, but the users and keys above will not work until you have corrected it",
        )),
    }
}

/// Creates a file, and its folder if necessary, that only the owner can read.
#[expect(
    clippy::disallowed_types,
    reason = "the file abstraction has no modes, and secrets must never be readable by others"
)]
fn write(path: &Path, text: &str) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    }
    std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}

//! `holdfast provision --from-minio`: writes a provision file out of what a MinIO exported.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::{CommandResult, failed};
use crate::access::minio::{ConvertedExport, Export};
use crate::text::{self, Markup};

/// The folder within the archive that MinIO writes.
const ASSETS: &str = "iam-assets";

/// Writes `file`, with secrets in a folder beside it, and fails if a user or key could not be translated. Nothing that is there is replaced.
pub fn run(export: &Path, file: &Path) -> CommandResult {
    let inner = export.join(ASSETS);
    let read = |name: &str| {
        let read = |dir: &Path| match text::markup(&dir.join(name), Markup::Json, &crate::read) {
            Ok(text) => Ok(Some(text.into_bytes())),
            Err(error) if error.is_absence() => Ok(None),
            Err(error) => Err(error.to_string()),
        };
        Ok(match read(&inner)? {
            Some(text) => Some(text),
            None => read(export)?,
        })
    };
    let export = Export::read(read).map_err(failed)?;
    let secrets = format!("{}-secrets", file.file_stem().unwrap_or_default().to_string_lossy());
    let ConvertedExport { provision, secrets, notes, problems } = export.moved(&secrets);
    let text = toml::to_string_pretty(&provision).map_err(failed)?;
    write(file, &text).map_err(|error| failed(format!("{}: {error}", file.display())))?;
    for (name, secret) in &secrets {
        let path: PathBuf = file.parent().unwrap_or(Path::new("")).join(name);
        write(&path, secret).map_err(|error| failed(format!("{}: {error}", path.display())))?;
    }
    let (users, groups, keys) = (provision.users.len(), provision.groups.len(), provision.keys.len());
    println!("{}: {users} users, {groups} groups, {keys} keys, {} policies", file.display(), provision.policies.len());
    notes.iter().for_each(|note| println!("  {note}"));
    println!("look at it, then: holdfast provision {}", file.display());
    problems.iter().for_each(|problem| eprintln!("  {problem}"));
    match problems.is_empty() {
        true => Ok(ExitCode::SUCCESS),
        false => Err(failed(
            "the file is safe to apply, but the users and keys above will not work until you have corrected it",
        )),
    }
}

/// Writes a new file that only its owner can read, in a folder of the same kind.
#[expect(
    clippy::disallowed_types,
    reason = "the file seam knows no modes, and secrets must never be readable by others"
)]
fn write(path: &Path, text: &str) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    }
    std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}

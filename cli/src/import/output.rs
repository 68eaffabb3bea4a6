//! Writes a project atomically: into a temporary folder next to the target, which is then renamed.

use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// Fails unless `out` is missing or an empty folder.
pub fn check_unused(out: &Path) -> Result<()> {
    let is_unused = out.symlink_metadata().is_err() || fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_none());
    ensure!(is_unused, "'{}' exists and is not an empty folder: name a new folder with --out", out.display());
    Ok(())
}

/// Writes all files or none. The rename fails if `out` has gained a file in the meantime.
pub fn write(out: &Path, files: &BTreeMap<String, String>) -> Result<()> {
    write_staged(out, files).with_context(|| format!("cannot write the project to '{}'", out.display()))
}

fn write_staged(out: &Path, files: &BTreeMap<String, String>) -> Result<()> {
    let out = out.canonicalize().or_else(|_| std::path::absolute(out))?;
    // The rename would leave the user's shell in a deleted folder.
    ensure!(!std::env::current_dir().is_ok_and(|current| current == out), "it is the current folder: run the command from its parent");
    let parent = out.parent().context("it has no parent folder")?;
    fs::create_dir_all(parent)?;
    let temporary = tempfile::Builder::new().prefix(".stele-import-").tempdir_in(parent)?;
    let staged = temporary.path().join("project");
    for (path, text) in files {
        let path = staged.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&staged))?;
        fs::write(&path, text)?;
    }
    Ok(fs::rename(&staged, &out)?)
}

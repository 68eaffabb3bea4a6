//! Embeds the example projects, so that `stele demo` works wherever the binary is, and has the binary linked for a quick start.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../examples").canonicalize()?;
    let mut files = Vec::new();
    collect(&root, &mut files)?;
    files.sort();
    let mut code =
        String::from("/// Every file of every example: its path under `examples/`, and its text.\npub const FILES: &[(&str, &str)] = &[\n");
    for file in files {
        let name = file.strip_prefix(&root)?.to_string_lossy().replace('\\', "/");
        writeln!(code, "    ({name:?}, include_str!({:?})),", file.to_string_lossy())?;
    }
    code.push_str("];\n");
    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("examples.rs"), code)?;
    link_at_fixed_address();
    Ok(())
}

/// A binary that may be loaded anywhere has 300,000 addresses corrected whenever it starts, which was most of what a command, a worker or
/// an updater took to begin. Who wants its address to be random all the same builds with `STELE_PIE=1`.
fn link_at_fixed_address() {
    println!("cargo:rerun-if-env-changed=STELE_PIE");
    let is = |variable: &str, value: &str| env::var(variable).is_ok_and(|found| found == value);
    if is("CARGO_CFG_TARGET_OS", "linux") && is("CARGO_CFG_TARGET_ENV", "gnu") && !is("STELE_PIE", "1") {
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
}

/// The YAML, SQL, macro and CSV files under `folder`; a folder that changes runs this build script again.
fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    println!("cargo:rerun-if-changed={}", folder.display());
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else if path.extension().is_some_and(|e| ["yaml", "yml", "sql", "jinja", "csv"].iter().any(|known| e == *known)) {
            files.push(path);
        }
    }
    Ok(())
}

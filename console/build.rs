//! Embeds every file of `assets/`: writes the list that `src/assets.rs` includes, and `index.html` with its preload links.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const INDEX: &str = "index.html";
/// The line of `index.html` that is replaced by the preload links.
const PRELOAD_MARKER: &str = "<!-- preload -->";
/// Every page imports the modules of these folders. Preloading them saves one round trip for each level of imports.
const PRELOADED_FOLDERS: [&str; 2] = ["lib/", "ui/"];
const CONTENT_TYPES: [(&str, &str); 7] = [
    ("css", "text/css; charset=utf-8"),
    ("html", "text/html; charset=utf-8"),
    ("ico", "image/x-icon"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
];

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    println!("cargo::rerun-if-changed=assets");
    match embed() {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("cannot embed console/assets: {e}");
            ExitCode::FAILURE
        }
    }
}

fn embed() -> Result<()> {
    let assets = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("assets");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let mut paths = Vec::new();
    collect(&assets, "", &mut paths)?;
    paths.sort();
    let index = std::fs::read_to_string(assets.join(INDEX)).map_err(|e| format!("cannot read {INDEX}: {e}"))?;
    std::fs::write(out.join(INDEX), with_preloads(&index, &paths)?)?;
    let mut list = String::from("&[\n");
    for path in &paths {
        let (root, folder) = if path == INDEX { ("OUT_DIR", "") } else { ("CARGO_MANIFEST_DIR", "/assets") };
        let (content_type, bytes) = (content_type(path)?, format!(r#"include_bytes!(concat!(env!("{root}"), "{folder}/{path}"))"#));
        writeln!(list, r#"    Asset {{ path: "{path}", content_type: "{content_type}", bytes: {bytes} }},"#)?;
    }
    Ok(std::fs::write(out.join("assets.rs"), list + "]\n")?)
}

/// Adds the files below `folder` to `paths`. It skips hidden files, which editors and file managers leave behind.
fn collect(folder: &Path, prefix: &str, paths: &mut Vec<String>) -> Result<()> {
    for entry in std::fs::read_dir(folder).map_err(|e| format!("cannot list {}: {e}", folder.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        // Such a name needs no escaping in a URL, in HTML or in Rust.
        if !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
            return Err(format!("'{prefix}{name}' has an unsupported name: use only ASCII letters, digits, '.', '_' and '-'").into());
        }
        if entry.path().is_dir() {
            collect(&entry.path(), &format!("{prefix}{name}/"), paths)?;
        } else {
            paths.push(format!("{prefix}{name}"));
        }
    }
    Ok(())
}

fn content_type(path: &str) -> Result<&'static str> {
    let extension = path.rsplit_once('.').map_or("", |(_, extension)| extension);
    match CONTENT_TYPES.into_iter().find(|(known, _)| *known == extension) {
        Some((_, content_type)) => Ok(content_type),
        None => Err(format!("'{path}' has an unknown extension: remove the file, or add its content type to console/build.rs").into()),
    }
}

fn with_preloads(index: &str, paths: &[String]) -> Result<String> {
    let markers = index.matches(PRELOAD_MARKER).count();
    if markers != 1 {
        return Err(format!("{INDEX} has {markers} lines `{PRELOAD_MARKER}`: put exactly one into its head").into());
    }
    let modules = paths.iter().filter(|path| path.ends_with(".js") && PRELOADED_FOLDERS.iter().any(|folder| path.starts_with(*folder)));
    let links: Vec<String> = modules.map(|path| format!(r#"<link rel="modulepreload" href="{path}">"#)).collect();
    Ok(index.replace(PRELOAD_MARKER, &links.join("\n")))
}

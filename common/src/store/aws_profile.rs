//! AWS profiles: the settings of one section of `~/.aws/config` and `~/.aws/credentials`.

use crate::{Error, Result};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Names and values, of environment variables or of a profile.
pub(super) type Settings = BTreeMap<String, String>;

/// Reads a profile. The credentials file overrides the config file. The result is empty if neither has the profile.
///
/// # Errors
/// `InvalidArgument` if a file exists but cannot be read.
pub(super) fn read(name: &str, env: &Settings) -> Result<Settings> {
    let config_section = if name == "default" { name.to_owned() } else { format!("profile {name}") };
    let mut settings = Settings::new();
    for (variable, file, section) in
        [("AWS_CONFIG_FILE", "config", config_section.as_str()), ("AWS_SHARED_CREDENTIALS_FILE", "credentials", name)]
    {
        let in_home = || env.get("HOME").map(|home| Path::new(home).join(".aws").join(file));
        let Some(path) = env.get(variable).map(PathBuf::from).or_else(in_home) else { continue };
        match std::fs::read_to_string(&path) {
            Ok(text) => settings.extend(parse_section(&text, section)),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(e) => return Err(Error::invalid(format!("cannot read AWS profile '{name}' from '{}': {e}", path.display()))),
        }
    }
    Ok(settings)
}

/// The `key = value` lines of one section of an INI file.
fn parse_section(text: &str, wanted: &str) -> Settings {
    let (mut settings, mut inside, mut nested_under) = (Settings::new(), false, None);
    for raw in text.lines() {
        let (line, indent) = (raw.trim(), raw.len() - raw.trim_start().len());
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        // Lines that are indented below a key without a value, such as `s3 =`, belong to that key.
        if nested_under.is_some_and(|parent| indent > parent) {
            continue;
        }
        nested_under = line.ends_with('=').then_some(indent).filter(|_| line.matches('=').count() == 1);
        if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            inside = header.split_whitespace().eq(wanted.split_whitespace());
        } else if let Some((key, value)) = line.split_once('=').filter(|_| inside && nested_under.is_none()) {
            settings.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_has_its_own_top_level_settings() {
        let text =
            "[default]\nregion = a\n[profile  dev] # note\n; region = x\nRegion=b\ns3 =\n  region = c\n\ntoken = t==\n[other]\nkey = d\n";
        let found = Vec::from_iter(parse_section(text, "profile dev"));
        assert_eq!(found, [("region".to_owned(), "b".to_owned()), ("token".to_owned(), "t==".to_owned())]);
    }
}

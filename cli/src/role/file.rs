//! A role's YAML settings file: reads it, rejects unknown settings, and locates settings for error messages.

use super::schema::Field;
use anyhow::{Context, Result, anyhow, bail};
use derived::definition::yaml::{self, Places};
use std::path::{Path, PathBuf};

/// The minimum Jaro-Winkler similarity for a "did you mean" suggestion.
const MIN_SIMILARITY: f64 = 0.8;

/// Values by the name of their setting.
pub type Mapping = serde_json::Map<String, serde_json::Value>;

/// A file of settings, all of which exist.
#[derive(Clone, Debug, Default)]
pub struct SettingsFile {
    path: PathBuf,
    text: String,
    /// What it says.
    pub settings: Mapping,
}

impl SettingsFile {
    /// Reads a file of a role that has these settings.
    pub fn read(path: &Path, role: &str, fields: &[Field]) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()))?;
        // The reader enforces the size limits, and reads an empty file as an empty map.
        let settings: Mapping = yaml::read(&path.display().to_string(), &text).map_err(|e| anyhow!("{e}"))?;
        let file = Self { path: path.to_owned(), text, settings };
        for key in file.settings.keys() {
            file.check(key, role, fields)?;
        }
        Ok(file)
    }

    fn check(&self, name: &str, role: &str, fields: &[Field]) -> Result<()> {
        if fields.iter().any(|f| f.name == name) {
            return Ok(());
        }
        let names: Vec<_> = fields.iter().map(|f| f.name.as_str()).collect();
        let meant = nearest(name, &names).map_or_else(String::new, |n| format!(": did you mean '{n}'?"));
        bail!("{}: unknown setting '{name}'{meant} (a {role} has {})", self.place(name), names.join(", "))
    }

    /// The `file:line:column` of a setting, or only the file if the setting is not found.
    pub fn place(&self, name: &str) -> String {
        match position(&self.text, name) {
            Some((line, column)) => format!("{}:{line}:{column}", self.path.display()),
            None => self.path.display().to_string(),
        }
    }
}

/// The 1-based line and column of a top-level key.
fn position(text: &str, name: &str) -> Option<(usize, usize)> {
    Places::of(text).nearest(&[name.to_owned()])
}

/// The name that was probably meant.
fn nearest<'a>(name: &str, names: &[&'a str]) -> Option<&'a str> {
    common::suggest::most_similar(name, names.iter().copied(), MIN_SIMILARITY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_found_where_it_stands() {
        let text = "# store: not this\nmasters:\n  - store: x\n\"store\" : /b\n";
        assert_eq!(position(text, "store"), Some((4, 1)));
        assert_eq!(position(text, "masters"), Some((2, 1)));
        assert_eq!(position("{store: /b}", "store"), Some((1, 2)));
        assert_eq!(position(text, "listen"), None);
    }

    #[test]
    fn a_near_name_is_meant() {
        assert_eq!(nearest("sotre", &["listen", "store"]), Some("store"));
        assert_eq!(nearest("memtable-bytes", &["memtable_bytes", "cache_bytes"]), Some("memtable_bytes"));
        assert_eq!(nearest("colour", &["listen", "store"]), None);
    }
}

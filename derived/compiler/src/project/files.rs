//! Project loading: reads a project's folder into memory, and gives access to its files by kind and to `stele.yaml`.

use crate::definition::file_ending::{CSV, YAML, has_ending, strip_ending};
use crate::definition::problem::Problem;
use crate::definition::sql_object::{self, Document};
use crate::definition::template::Templates;
use crate::definition::unit_test::UnitTest;
use crate::definition::yaml;
use crate::definition::{Defaults, Seed, Source, parse_sources};
use common::schema::Origin;
use common::{Error, Result};
use protocol::environment::{self, PRODUCTION};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// A project's files by their path within it, with `/`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Project {
    files: BTreeMap<String, String>,
    /// Whose variables count; `""` is production.
    environment: String,
}

/// Folders of a project, each with the endings of the files in it that count.
pub const FOLDERS: [(&str, &[&str]); 6] = [
    ("sources", YAML),
    ("seeds", &["csv", "yaml", "yml"]),
    ("derived", &["yaml", "yml", "sql"]),
    ("macros", &["jinja"]),
    ("tests", YAML),
    ("access", YAML),
];

/// The beginnings of the names of files that Stele skips in a project's folders, in lower case.
const SKIPPED_NAMES: [&str; 7] = ["readme", "license", "notice", "codeowners", "owners", "thumbs.db", "desktop.ini"];

/// The problem of a file that lies in one of the [`FOLDERS`] and has none of its endings. A misspelled `access/rows.ymal` would
/// otherwise leave its tables open. Documentation, hidden files, editor backups and names that begin with `_` are no problem.
#[must_use]
pub fn unknown_file(path: &str) -> Option<Problem> {
    let (folder, inner) = path.split_once('/')?;
    let (_, endings) = FOLDERS.iter().find(|(name, _)| *name == folder)?;
    let name = inner.rsplit('/').next().unwrap_or(inner).to_ascii_lowercase();
    let stem = name.split('.').next().unwrap_or_default();
    let is_named = SKIPPED_NAMES.iter().any(|known| *known == stem || *known == name);
    let is_document = is_named || name.strip_suffix(".md").is_some_and(|rest| !has_ending(rest, endings));
    let is_private = inner.split('/').any(|part| part.starts_with(['.', '_', '#'])) || name.ends_with('~');
    (!(has_ending(path, endings) || is_document || is_private)).then(|| {
        let endings = endings.join(", .");
        let remedy = "correct its ending, move it, or begin its name with _ to have it skipped";
        Problem::in_file(path, format!("unknown file: {folder}/ takes only .{endings}: {remedy}"))
    })
}

/// `stele.yaml`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    /// Tells its tables from those of the cluster's other projects.
    name: Option<String>,
    /// What templates find under `var`.
    #[serde(default)]
    variables: BTreeMap<String, serde_json::Value>,
    /// By name; production is [`PRODUCTION`].
    #[serde(default)]
    environments: BTreeMap<String, EnvironmentSettings>,
    #[serde(default)]
    lint: LintSettings,
    /// Default `runner` and `resources` of definitions, by folder.
    #[serde(default)]
    defaults: Defaults,
    /// Can only be 2.
    sql_version: Option<u8>,
}

pub(super) fn check_sql_version(version: Option<u8>, file: &str, yaml: &str) -> Result<(), Problem> {
    sql_dialect::check_version(version).map_err(|e| Problem::at_key(file, yaml, "sql_version", format!("sql_version: {}", e.message)))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct EnvironmentSettings {
    /// Each takes the place of the project's variable of its name.
    #[serde(default)]
    variables: BTreeMap<String, serde_json::Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct LintSettings {
    /// Rules that are not asked for.
    #[serde(default)]
    off: Vec<String>,
}

/// Settings of a project.
pub const SETTINGS: &str = "stele.yaml";

impl Project {
    /// A project of these files, by their path within it (`derived/revenue.yaml`).
    #[must_use]
    pub fn from_files(mut files: BTreeMap<String, String>) -> Self {
        // Some editors put a byte order mark in front of UTF-8, which SQL takes for a word.
        for text in files.values_mut().filter(|text| text.starts_with('\u{feff}')) {
            text.replace_range(..'\u{feff}'.len_utf8(), "");
        }
        Self { files, environment: String::new() }
    }

    /// The same files with the variables of an environment; `""` and `prod` are production, whose variables count unless this is said.
    #[must_use]
    pub fn in_environment(self, environment: &str) -> Self {
        Self { environment: if environment == PRODUCTION { String::new() } else { environment.to_owned() }, ..self }
    }

    /// Reads a project's folder.
    ///
    /// # Errors
    /// `NotFound` if it is no folder, `InvalidArgument` for a file that cannot be read as text.
    pub fn from_folder(folder: &Path) -> Result<Self> {
        if !folder.is_dir() {
            return Err(Error::not_found(format!("'{}' is not a folder: name a project's folder", folder.display())));
        }
        let mut files = BTreeMap::new();
        for (name, endings) in FOLDERS {
            read_folder(folder, name, endings, &mut files)?;
        }
        if folder.join(SETTINGS).is_file() {
            files.insert(SETTINGS.into(), read(&folder.join(SETTINGS))?);
        }
        Ok(Self::from_files(files))
    }

    /// The file of this path.
    #[must_use]
    pub fn file(&self, path: &str) -> Option<&str> {
        self.files.get(path).map(String::as_str)
    }

    /// All files by path, in order.
    pub fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Definitions by path, in order.
    pub fn definitions(&self) -> impl Iterator<Item = (&str, &str)> {
        self.yaml_under("derived/").chain(self.files().filter(|(path, _)| path.starts_with(sql_object::FILE_PREFIX)))
    }

    /// Adds the definition of a view or materialized view that SQL manages.
    pub fn add_sql_object(&mut self, name: &str, document: &Document) {
        self.files.insert(format!("{}{name}", sql_object::FILE_PREFIX), sql_object::to_yaml(document));
    }

    /// The origin of its tables, if `stele.yaml` has a `name`. [`Self::variables`] reports an invalid file.
    pub(super) fn origin(&self) -> Option<Origin> {
        self.settings().ok()?.name.map(Origin::Project)
    }

    pub(super) fn access_files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.yaml_under("access/")
    }

    /// The file whose path differs from `path` only in having one of these endings.
    fn sibling(&self, path: &str, endings: &[&str]) -> Option<(&str, &str)> {
        let (stem, _) = path.rsplit_once('.')?;
        let candidates = self.files.range(format!("{stem}.")..format!("{stem}/"));
        candidates.map(|(path, text)| (path.as_str(), text.as_str())).find(|(path, _)| strip_ending(path, endings) == Some(stem))
    }

    fn yaml_under(&self, folder: &'static str) -> impl Iterator<Item = (&str, &str)> {
        self.files().filter(move |(path, _)| path.starts_with(folder) && has_ending(path, YAML))
    }

    /// Raw tables, each with its file: as declared, or what is wrong with the file.
    pub fn sources(&self) -> impl Iterator<Item = (&str, &str, Result<Source, Problem>)> {
        self.yaml_under("sources/").flat_map(|(path, text)| {
            let sources = parse_sources(path, text).map_or_else(|problem| vec![Err(problem)], |all| all.into_iter().map(Ok).collect());
            sources.into_iter().map(move |source| (path, text, source))
        })
    }

    /// Lookup tables, each with its CSV file and the text that may name it.
    pub fn seeds(&self) -> impl Iterator<Item = (&str, &str, Result<Seed, Problem>)> {
        let sheets = self.files().filter(|(path, _)| path.starts_with("seeds/") && has_ending(path, CSV));
        sheets.map(|(path, text)| {
            let beside = self.sibling(path, YAML);
            (path, beside.map_or("", |(_, text)| text), Seed::parse(path, text, beside))
        })
    }

    /// The [unknown files](unknown_file), except those that [`Self::tests`] reports.
    pub fn unknown_files(&self) -> impl Iterator<Item = Problem> {
        self.files.keys().filter(|path| !path.starts_with("tests/")).filter_map(|path| unknown_file(path))
    }

    /// YAML files of `seeds/` without a CSV file.
    pub(super) fn stray_seeds(&self) -> impl Iterator<Item = Problem> {
        let stray = |path: &&str| self.sibling(path, CSV).is_none();
        let message = "there is no CSV file of the same name in this folder: rename or remove it";
        self.yaml_under("seeds/").map(|(path, _)| path).filter(stray).map(move |path| Problem::in_file(path, message))
    }

    /// Unit tests, each as read, or what is wrong with its file.
    pub fn tests(&self) -> impl Iterator<Item = Result<UnitTest, Problem>> {
        let unknown = self.files.keys().filter(|path| path.starts_with("tests/")).filter_map(|path| unknown_file(path));
        self.yaml_under("tests/").map(|(path, text)| UnitTest::parse(path, text)).chain(unknown.map(Err))
    }

    fn settings(&self) -> Result<Settings, Problem> {
        let Some(text) = self.file(SETTINGS).filter(|text| !text.trim().is_empty()) else { return Ok(Settings::default()) };
        let settings: Settings = yaml::read(SETTINGS, text)?;
        check_sql_version(settings.sql_version, SETTINGS, text).map(|()| settings)
    }

    /// The variables of `stele.yaml`, with those of the project's environment over them.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn variables(&self) -> Result<BTreeMap<String, serde_json::Value>, Problem> {
        let Settings { mut variables, mut environments, name, .. } = self.settings()?;
        if name.is_some_and(|name| !(1..=64).contains(&name.len()) || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)))
        {
            return Err(Problem::at_key(
                SETTINGS,
                self.file(SETTINGS).unwrap_or_default(),
                "name",
                "name: write 1 to 64 letters, digits, _ and -",
            ));
        }
        // Settings under a name that no environment can have would never count.
        for name in environments.keys().filter(|name| *name != PRODUCTION) {
            let text = self.file(SETTINGS).unwrap_or_default();
            environment::check(name).map_err(|e| Problem::at_path(SETTINGS, text, &["environments", name.as_str()], e))?;
        }
        let name = if self.environment.is_empty() { PRODUCTION } else { self.environment.as_str() };
        variables.extend(environments.remove(name).unwrap_or_default().variables);
        Ok(variables)
    }

    /// Lint rules that the project turns off.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn lint_off(&self) -> Result<Vec<String>, Problem> {
        Ok(self.settings()?.lint.off)
    }

    /// The validated defaults for definitions.
    pub(super) fn defaults(&self) -> Result<Defaults, Problem> {
        let defaults = self.settings()?.defaults;
        let definitions: Vec<&str> = self.definitions().map(|(path, _)| path).collect();
        defaults.check(SETTINGS, self.file(SETTINGS).unwrap_or_default(), &definitions)?;
        Ok(defaults)
    }

    /// Variables and macros.
    pub(super) fn templates(&self) -> Result<Templates, Problem> {
        let macros = self.files.iter().filter_map(|(path, text)| Some((path.strip_prefix("macros/")?.to_owned(), text.clone())));
        Ok(Templates { variables: self.variables()?, macros: macros.collect() })
    }
}

fn read_folder(root: &Path, folder: &str, endings: &[&str], files: &mut BTreeMap<String, String>) -> Result<()> {
    let path = root.join(folder);
    if !path.is_dir() {
        return Ok(());
    }
    let wrong = |e: std::io::Error| Error::invalid(format!("cannot read folder '{}': {e}", path.display()));
    for entry in std::fs::read_dir(&path).map_err(wrong)? {
        let entry = entry.map_err(wrong)?.path();
        let Some(name) = entry.file_name().and_then(|n| n.to_str()) else { continue };
        let inside = format!("{folder}/{name}");
        if entry.is_dir() {
            read_folder(root, &inside, endings, files)?;
        } else if has_ending(&inside, endings) {
            files.insert(inside, read(&entry)?);
        } else if unknown_file(&inside).is_some() {
            files.insert(inside, String::new());
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).map_err(|e| Error::invalid(format!("cannot read '{}': {e}", path.display())))
}

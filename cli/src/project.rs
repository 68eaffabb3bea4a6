//! A project: sources, derived tables, and for an example the script of its demo. From a folder, or built in.

use anyhow::{Context, Result, anyhow, bail};
use common::schema::TableSpec;
use derived::definition::Source;
use derived::definition::file_ending::{YAML, has_ending};
use derived::project::{FOLDERS, SETTINGS, unknown_file};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

mod built_in {
    include!(concat!(env!("OUT_DIR"), "/examples.rs"));
}

/// The files of a project, by their path within it, with `/`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Project {
    /// For messages: the example's name or the folder.
    pub name: String,
    files: BTreeMap<String, String>,
}

/// The files of a project that say what its derived tables are, by their path.
pub type Definitions = BTreeMap<String, String>;

const SCRIPT: &str = "demo.yaml";
/// Files of a project that are for who works on it, not for its tables.
const TESTS: &str = "tests/";

impl Project {
    /// The built-in example of this name, or the project in the folder of this path.
    pub fn example(name: &str) -> Result<Self> {
        let files = Self::built_in(name);
        if files.contains_key(SCRIPT) {
            return Ok(Self { name: name.to_owned(), files });
        }
        let path = Path::new(name);
        if !path.is_dir() {
            bail!(
                "there is no example '{name}': the built-in ones are {}; a path to a folder with a {SCRIPT} also works",
                Self::names().join(", ")
            );
        }
        let project = Self::folder(path)?;
        anyhow::ensure!(project.files.contains_key(SCRIPT), "the folder '{name}' has no {SCRIPT}, which says what to show");
        Ok(project)
    }

    /// A project's folder (with `derived/`, perhaps with `sources/`, `macros/` and `stele.yaml`), or its `derived/`
    /// folder alone.
    pub fn folder(path: &Path) -> Result<Self> {
        anyhow::ensure!(path.is_dir(), "'{}' is not a folder", path.display());
        // One that begins with its sources is no folder of definitions.
        let is_without_definitions = path.join("sources").is_dir() || (path.join("access").is_dir() && !holds_definitions(path)?);
        let whole = path.join("derived").is_dir() || (is_without_definitions && !path.ends_with("derived"));
        if !whole && !holds_definitions(path)? {
            bail!(
                "'{}' is not a project: it has neither a 'derived' folder nor a definition; create one with `stele derived init FOLDER`",
                path.display()
            );
        }
        let (root, derived) = if whole { (path.to_owned(), path.join("derived")) } else { (path.join(".."), path.to_owned()) };
        let mut files = BTreeMap::new();
        for (name, endings) in FOLDERS {
            let folder = if name == "derived" { derived.clone() } else { root.join(name) };
            if folder.is_dir() {
                read_folder(&folder, &format!("{name}/"), endings, &mut files)?;
            }
        }
        // A plain folder of definitions, and its neighbours, may hold anything else. An ignored access file is never safe.
        if !whole && !is_named_derived(path) {
            files.retain(|path, _| path.starts_with("access/") || unknown_file(path).is_none());
        }
        for name in [SETTINGS, SCRIPT].iter().filter(|name| root.join(name).is_file()) {
            files.insert((*name).to_owned(), read(&root.join(name))?);
        }
        Ok(Self { name: path.display().to_string(), files })
    }

    /// The text of `demo.yaml`.
    pub fn script(&self) -> Result<&str> {
        self.files.get(SCRIPT).map(String::as_str).with_context(|| format!("project '{}' has no {SCRIPT}", self.name))
    }

    /// The tables of `sources/`.
    pub fn sources(&self) -> Result<Vec<TableSpec>> {
        let yaml = self.files.iter().filter(|(path, _)| path.starts_with("sources/") && has_ending(path, YAML));
        yaml.map(|(path, text)| Ok(Source::parse(path, text).map_err(|e| anyhow!("{e}"))?.spec)).collect()
    }

    /// All files that count.
    pub fn all(&self) -> derived::Project {
        derived::Project::from_files(self.files.iter().filter(|(path, _)| counts(path)).map(|(p, t)| (p.clone(), t.clone())).collect())
    }

    /// What says what the derived tables are: `derived/`, `sources/`, `seeds/`, `macros/` and `stele.yaml`.
    pub fn definitions(&self) -> Result<Definitions> {
        // They would not be uploaded, so the gateway could not report them.
        let unknown = self.files.keys().filter(|path| !path.starts_with(TESTS)).filter_map(|path| unknown_file(path));
        let unknown: Vec<_> = unknown.map(|problem| problem.to_string()).collect();
        anyhow::ensure!(unknown.is_empty(), "{}", unknown.join("\n"));
        let connectors = self.under("sources/").filter(|(_, text)| text.contains("connection"));
        if self.under("derived/").chain(self.under("access/")).chain(connectors).next().is_none() {
            bail!("'{}' has no definitions: add one YAML file per derived table to the 'derived' folder", self.name);
        }
        Ok(self
            .files
            .iter()
            .filter(|(path, _)| counts(path) && !path.starts_with(TESTS))
            .map(|(path, text)| (path.clone(), text.clone()))
            .collect())
    }

    fn under<'a>(&'a self, folder: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.files.iter().filter_map(move |(path, text)| Some((path.strip_prefix(folder)?, text.as_str())))
    }

    fn built_in(name: &str) -> BTreeMap<String, String> {
        let of_name = |(path, text): &(&str, &str)| Some((path.strip_prefix(name)?.strip_prefix('/')?.to_owned(), (*text).to_owned()));
        built_in::FILES.iter().filter_map(of_name).collect()
    }

    /// Built-in examples that have a script.
    fn names() -> Vec<&'static str> {
        built_in::FILES.iter().filter_map(|(path, _)| path.strip_suffix(SCRIPT)?.strip_suffix('/')).collect()
    }
}

/// Whether a file is part of what a project is made of.
fn counts(path: &str) -> bool {
    path == SETTINGS || path.split_once('/').is_some_and(|(dir, _)| FOLDERS.iter().any(|(name, _)| *name == dir))
}

/// `.` says nothing of its name, so the path is resolved.
fn is_named_derived(folder: &Path) -> bool {
    folder.canonicalize().is_ok_and(|folder| folder.ends_with("derived"))
}

/// Whether a folder is one of definitions. Another one is named by mistake: it may hold anything, and `fmt` writes over what is read.
fn holds_definitions(folder: &Path) -> Result<bool> {
    let cannot = || format!("cannot read the folder '{}'", folder.display());
    if is_named_derived(folder) {
        return Ok(true);
    }
    for entry in std::fs::read_dir(folder).with_context(cannot)? {
        let path = entry?.path();
        let is_yaml = has_ending(&path.to_string_lossy(), YAML);
        if is_yaml && std::fs::read_to_string(&path).is_ok_and(|text| text.lines().any(|line| line.starts_with("sql:"))) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads the files with these endings of a folder and of the folders in it. An unknown file is listed without its text.
fn read_folder(folder: &Path, prefix: &str, endings: &[&str], files: &mut BTreeMap<String, String>) -> Result<()> {
    let entries = std::fs::read_dir(folder).with_context(|| format!("cannot read the folder '{}'", folder.display()))?;
    for entry in entries {
        let path: PathBuf = entry?.path();
        let name = format!("{prefix}{}", path.file_name().unwrap_or_default().to_string_lossy());
        if path.is_dir() {
            read_folder(&path, &format!("{name}/"), endings, files)?;
        } else if has_ending(&name, endings) {
            files.insert(name, read(&path)?);
        } else if unknown_file(&name).is_some() {
            files.insert(name, String::new());
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::Script;

    #[test]
    fn the_built_in_examples_are_whole() {
        assert_eq!(Project::names(), ["chat", "game", "github"]);
        for name in Project::names() {
            let project = Project::example(name).unwrap();
            let script = Script::parse(project.script().unwrap()).unwrap();
            let sources = project.sources().unwrap();
            assert!(sources.iter().any(|s| s.name == script.events.source), "{name}");
            let definitions = project.definitions().unwrap();
            assert!(definitions.len() > 6 && definitions.keys().all(|path| !path.starts_with("queries/") && path != SCRIPT), "{name}");
        }
    }

    #[test]
    fn a_folder_is_a_project_or_its_derived_tables() {
        let dir = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("derived/a.yaml", "a"),
            ("derived/deep/b.sql", "b"),
            ("sources/s.yaml", "name: raw.s"),
            ("macros/m.jinja", "m"),
            ("README.md", "no"),
        ] {
            std::fs::create_dir_all(dir.path().join(path).parent().unwrap()).unwrap();
            std::fs::write(dir.path().join(path), text).unwrap();
        }
        for folder in [dir.path().to_owned(), dir.path().join("derived")] {
            let project = Project::folder(&folder).unwrap();
            let paths: Vec<_> = project.definitions().unwrap().into_keys().collect();
            assert_eq!(paths, ["derived/a.yaml", "derived/deep/b.sql", "macros/m.jinja", "sources/s.yaml"]);
            assert_eq!(project.sources().unwrap()[0].name, "raw.s");
        }
    }

    #[test]
    fn an_unknown_file_is_an_error_and_documentation_is_not() {
        let definitions = |path: &str| {
            let dir = tempfile::tempdir().unwrap();
            for path in ["derived/a.yaml", path] {
                std::fs::create_dir_all(dir.path().join(path).parent().unwrap()).unwrap();
                std::fs::write(dir.path().join(path), "a").unwrap();
            }
            Project::folder(dir.path()).unwrap().definitions()
        };
        for path in ["access/rows.ymal", "access/eu/rows.yaml.txt", "access/rows.yaml.md", "access/rows", "sources/s.json", "macros/m.sql"]
        {
            assert!(definitions(path).unwrap_err().to_string().contains(path), "{path}");
        }
        for path in ["access/README", "access/.gitkeep", "derived/notes.md", "derived/a.yaml~", "seeds/_raw/a.xlsx", "tests/test_app.py"] {
            assert_eq!(definitions(path).unwrap().len(), 1, "{path}");
        }
    }

    #[test]
    fn a_folder_that_is_named_by_mistake_is_no_project() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("app")).unwrap();
        for (path, text) in [("app/users.sql", "SELECT 1"), ("app/x.yaml", "sql: select 1\n"), ("compose.yaml", "services: {}\n")] {
            std::fs::write(dir.path().join(path), text).unwrap();
        }
        let wrong = Project::folder(dir.path()).unwrap_err().to_string();
        assert!(wrong.contains("is not a project") && wrong.contains("stele derived init"), "{wrong}");
        std::fs::write(dir.path().join("a.yaml"), "name: a.b\nsql: select 1\n").unwrap();
        assert!(Project::folder(dir.path()).unwrap().definitions().is_ok());
    }

    #[test]
    fn a_project_of_sources_alone_has_no_definitions() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("sources")).unwrap();
        std::fs::write(dir.path().join("sources/s.yaml"), "name: raw.s").unwrap();
        let wrong = Project::folder(dir.path()).unwrap().definitions().unwrap_err().to_string();
        assert!(wrong.contains("has no definitions"), "{wrong}");
    }

    #[test]
    fn an_unknown_example_lists_those_there_are() {
        let wrong = Project::example("gaem").unwrap_err().to_string();
        assert!(wrong.contains("gaem") && wrong.contains("game"), "{wrong}");
    }
}

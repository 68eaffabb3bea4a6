//! `sources pull`: writes a source file for each raw table of a cluster that the project does not declare.

use crate::client::{Client, UrlArgs};
use crate::derived::support::applied::terms;
use crate::exit::CHANGES;
use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Subcommand};
use common::schema::{ColumnSpec, DATA_FAMILY, TableSpec};
use derived::Project;
use derived::definition::Source;
use derived::project::select::{Item, Selection};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Subcommands of `stele derived sources`.
#[derive(Debug, Subcommand)]
pub enum SourcesCommand {
    /// Write a source file for each raw table that the project does not declare. Exit code 2: files were written.
    Pull(PullArgs),
}

/// Options of `sources pull`.
#[derive(Clone, Debug, Args)]
pub struct PullArgs {
    /// A project's folder.
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// Select tables by name, such as `raw.*`.
    #[arg(long, value_name = "TERMS", value_parser = terms)]
    select: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: UrlArgs,
}

/// Runs the command.
pub async fn run(command: SourcesCommand) -> Result<ExitCode> {
    let SourcesCommand::Pull(PullArgs { dir, select, json, url }) = command;
    let client = Client::new(&url.url)?;
    let declared = declared(&dir)?;
    let mut written = Vec::new();
    for name in raw_tables(&client, select.as_deref()).await?.into_iter().filter(|name| !declared.contains(name)) {
        // In a list, long specs are cut.
        let table: Value = client.get(&["tables", &name]).await?;
        let spec: TableSpec =
            serde_json::from_value(table.get("spec").unwrap_or(&table).clone()).with_context(|| format!("the gateway's table '{name}'"))?;
        let (path, text) = (dir.join("sources").join(format!("{}.yaml", name.replace('.', "_"))), words(&spec)?);
        if path.exists() {
            bail!("'{}' already exists and describes another table", path.display());
        }
        std::fs::create_dir_all(dir.join("sources")).with_context(|| format!("cannot create '{}'", dir.join("sources").display()))?;
        std::fs::write(&path, text).with_context(|| format!("cannot write '{}'", path.display()))?;
        if !json {
            println!("{}", path.display());
        }
        written.push(path.display().to_string());
    }
    if json {
        println!("{:#}", serde_json::json!({ "written": written }));
    } else if written.is_empty() {
        println!("the project declares all of these tables");
    }
    Ok(if written.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}

/// Tables whose files the project has. It may be one that only begins.
fn declared(dir: &Path) -> Result<BTreeSet<String>> {
    let project = Project::from_folder(dir).map_err(|e| anyhow!("{e}"))?;
    let sources = project.sources().map(|(_, _, source)| source.map(|s| s.spec.name));
    let seeds = project.seeds().map(|(_, _, seed)| seed.map(|s| s.spec.name));
    sources.chain(seeds).collect::<Result<_, _>>().map_err(|e| anyhow!("{e}"))
}

async fn raw_tables(client: &Client, select: Option<&str>) -> Result<Vec<String>> {
    let found: Value = client.get(&["tables"]).await?;
    let environments: Value = client.get(&["environments"]).await?;
    // Seeds that environments have for themselves come from a project, not from applications.
    let seeds = environments["environments"].as_array().into_iter().flatten().filter_map(|e| e["seeds"].as_array());
    let seeds: BTreeSet<&str> = seeds.flatten().filter_map(|t| t["table"].as_str()).collect();
    let is_source =
        |t: &&Value| t["kind"] == "raw" && t["spec"]["origin"] != "sql" && t["name"].as_str().is_none_or(|name| !seeds.contains(name));
    let raw = found["tables"].as_array().into_iter().flatten().filter(is_source);
    let names: Vec<String> = raw.filter_map(|t| t["name"].as_str().map(str::to_owned)).collect();
    let Some(select) = select else { return Ok(names) };
    let items: Vec<_> = names.into_iter().map(|name| Item { name, ..Item::default() }).collect();
    let chosen = Selection::parse(select).and_then(|s| s.choose(&items, None)).map_err(|e| anyhow!("--select: {e}"))?;
    Ok(chosen.into_iter().collect())
}

/// Renders a source file with only the settings that differ from the defaults.
pub(super) fn words(spec: &TableSpec) -> Result<String> {
    let all = serde_json::to_value(spec)?;
    let defaults = serde_json::to_value(TableSpec::named(&spec.name))?;
    let mut out = format!("name: {}\n", spec.name);
    for (key, value) in all.as_object().into_iter().flatten().filter(|(key, value)| *key != "name" && defaults.get(*key) != Some(*value)) {
        match key.as_str() {
            "columns" => out.push_str(&columns(spec)),
            // A source says them with its columns, of which it may have none but those of its key.
            "notes" | "constraints" | "renamed_columns" if !out.contains("\ncolumns:\n") => out.push_str(&columns(spec)),
            "notes" | "constraints" | "renamed_columns" => {}
            _ => out.push_str(&format!("{key}: {}\n", flow(value))),
        }
    }
    // What cannot be read back as it was would be a source that differs from its table.
    let read = Source::parse("sources", &out).map_err(|e| anyhow!("table '{}' cannot be written as a source: {e}", spec.name))?;
    anyhow::ensure!(read.spec == *spec, "table '{}' has settings that a source file cannot express", spec.name);
    Ok(out)
}

/// Key parts of which something is said, then all columns.
fn columns(spec: &TableSpec) -> String {
    let mut out = "columns:\n".to_owned();
    for name in spec.key.iter().map(|part| &part.name).filter(|name| !properties(spec, name).is_empty()) {
        out.push_str(&format!("  {}: {{{}}}\n", flow(&name.clone().into()), properties(spec, name).join(", ")));
    }
    out.extend(spec.columns.iter().map(|c| column(c, spec)));
    out
}

fn column(c: &ColumnSpec, spec: &TableSpec) -> String {
    let mut more = Vec::new();
    if c.family != DATA_FAMILY {
        more.push(format!("family: {}", flow(&c.family.clone().into())));
    }
    more.extend(c.qualifier.as_ref().map(|q| format!("qualifier: {}", flow(&q.clone().into()))));
    more.extend(properties(spec, &c.name));
    let name = flow(&c.name.clone().into());
    match more.is_empty() {
        true => format!("  {name}: {}\n", flow(&c.ty.to_string().into())),
        false => format!("  {name}: {{type: {}, {}}}\n", flow(&c.ty.to_string().into()), more.join(", ")),
    }
}

/// The description, tags, constraints and previous name of a column or key part.
fn properties(spec: &TableSpec, name: &str) -> Vec<String> {
    let renamed = spec.renamed_columns.get(name).map(|old| serde_json::json!({ "renamed_from": old }));
    let maps = [serde_json::json!(spec.notes.get(name)), serde_json::json!(spec.constraints.get(name)), renamed.into()];
    maps.iter().filter_map(Value::as_object).flatten().map(|(key, value)| format!("{key}: {}", flow(value))).collect()
}

/// A value on one line.
fn flow(value: &Value) -> String {
    let is_plain =
        |t: &str| t.starts_with(|c: char| c.is_ascii_lowercase()) && t.chars().all(|c| c.is_ascii_alphanumeric() || "_ .".contains(c));
    let is_word = |t: &str| ["true", "false", "null", "yes", "no", "on", "off", "y", "n"].contains(&t);
    match value {
        Value::String(text) if is_plain(text) && !is_word(text) && !text.ends_with(' ') => text.clone(),
        Value::Array(items) => format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", ")),
        Value::Object(members) => {
            let member = |(key, value): (&String, &Value)| format!("{}: {}", flow(&key.clone().into()), flow(value));
            format!("{{{}}}", members.iter().map(member).collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_and_seeds_are_declared_in_a_project_without_derived_tables() {
        let dir = tempfile::tempdir().unwrap();
        assert!(declared(dir.path()).unwrap().is_empty());
        for (folder, file, text) in
            [("sources", "e.yaml", "name: raw.e\nkey: [id: string]\n"), ("seeds", "countries.csv", "code,name\nde,Germany\n")]
        {
            std::fs::create_dir(dir.path().join(folder)).unwrap();
            std::fs::write(dir.path().join(folder).join(file), text).unwrap();
        }
        assert_eq!(declared(dir.path()).unwrap().into_iter().collect::<Vec<_>>(), ["raw.e", "seeds.countries"]);
    }

    #[test]
    fn a_table_is_written_as_a_person_would() {
        let spec: TableSpec = serde_json::from_value(serde_json::json!({
            "name": "raw.events", "key": [{"user_id": "string"}, {"at": "timestamp desc"}], "time_column": "at", "lateness": "1h",
            "description": "what: players do", "columns": [{"name": "level", "type": "int64"}, {"name": "no", "type": "json", "family": "more"}],
        }))
        .unwrap();
        let text = words(&spec).unwrap();
        for line in [
            "key: [{user_id: string}, {at: timestamp desc}]",
            "  level: int64",
            "  \"no\": {type: json, family: more}",
            "description: \"what: players do\"",
        ] {
            assert!(text.lines().any(|l| l == line), "no '{line}' in\n{text}");
        }
        assert!(!text.contains("append_only") && !text.contains("null"), "{text}");
    }

    #[test]
    fn tags_and_descriptions_of_columns_are_written() {
        let key_alone = "name: raw.users\nkey: [id: string]\ncolumns:\n  id: {description: who, tags: [personal]}\n";
        for text in [key_alone.to_owned(), format!("{key_alone}  email: {{type: string, tags: [personal, contact]}}\n")] {
            let written = words(&Source::parse("users.yaml", &text).unwrap().spec).unwrap();
            assert!(text.lines().skip(2).all(|line| written.contains(line)), "{written}");
        }
    }
}

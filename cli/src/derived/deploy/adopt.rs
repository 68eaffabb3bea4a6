//! `adopt`: writes a project file for each table and view that SQL manages, and hands these objects to the project.
//!
//! The files are planned before they are written. A plan that would compute anything changes nothing.

use super::sources;
use crate::client::{ChangeArgs, Client};
use crate::derived::support::applied::terms;
use crate::derived::support::upload::{self, DeployRequest};
use crate::project::Definitions;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use common::schema::TableSpec;
use derived::definition::sql_object;
use derived::project::Deployed;
use derived::project::select::{Item, Selection};
use derived::{Artifact, Project};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Options of `adopt`.
#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// A project's folder. It is created if it does not exist.
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// Select objects by name, such as `shop.*`. `+t` adds the upstream objects of t. Default: all that SQL manages.
    #[arg(long, value_name = "TERMS", value_parser = terms)]
    select: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: ChangeArgs,
}

/// Runs the command.
pub async fn run(AdoptArgs { dir, select, json, url }: AdoptArgs) -> Result<ExitCode> {
    let client = url.client()?;
    let deployed: Deployed = client.get(&["derived", "sql-versions"]).await?;
    let (names, mut files) = (sql_objects(&client, &deployed, select.as_deref()).await?, Definitions::new());
    for name in &names {
        let (folder, text) = match deployed.serving(name) {
            Some(artifact) => ("derived", definition(&artifact)?),
            None => ("sources", source(&client, name).await?),
        };
        files.insert(format!("{folder}/{}.yaml", name.replace('.', "/")), text);
    }
    if !names.is_empty() {
        take_over(&client, &dir, &names, &files).await?;
    }
    let written: Vec<_> = files.keys().map(|path| dir.join(path).display().to_string()).collect();
    match json {
        true => println!("{:#}", json!({ "adopted": names, "written": written })),
        false if names.is_empty() => println!("SQL manages no tables or views"),
        false => println!("{}\nthe project now manages these objects; nothing was rebuilt", written.join("\n")),
    }
    Ok(ExitCode::SUCCESS)
}

async fn sql_objects(client: &Client, deployed: &Deployed, select: Option<&str>) -> Result<Vec<String>> {
    let found: Value = client.get(&["tables"]).await?;
    let tables = found["tables"].as_array().into_iter().flatten().filter(|table| table["spec"]["origin"] == "sql");
    let names = tables.filter_map(|table| table["name"].as_str()).filter(|name| protocol::environment::of(name).is_empty());
    let mut names: Vec<_> = names.map(str::to_owned).collect();
    let Some(select) = select else { return Ok(names) };
    let inputs = |name: &str| deployed.serving(name).map(|artifact| artifact.dependencies()).unwrap_or_default();
    let items: Vec<_> = names.iter().map(|name| Item { name: name.clone(), inputs: inputs(name), ..Item::default() }).collect();
    let chosen = Selection::parse(select).and_then(|terms| terms.choose(&items, None)).map_err(|e| anyhow!("--select: {e}"))?;
    names.retain(|name| chosen.contains(name));
    Ok(names)
}

async fn source(client: &Client, name: &str) -> Result<String> {
    let mut table: Value = client.get(&["tables", name]).await?;
    ensure!(table["kind"] == "raw", "adopting '{name}' needs unrestricted read access to it and to its inputs");
    let spec: TableSpec = serde_json::from_value(table["spec"].take()).with_context(|| format!("the gateway's table '{name}'"))?;
    sources::words(&TableSpec { origin: None, renamed_columns: Default::default(), dropped_columns: Vec::new(), ..spec })
}

/// A file must repeat the tags that its columns inherit, and its SQL is a template.
fn definition(artifact: &Artifact) -> Result<String> {
    let mut document = Value::Object(sql_object::from_yaml(&artifact.yaml).map_err(|problem| anyhow!("{problem}"))?);
    for column in artifact.columns.iter().filter(|column| !column.tags.is_empty() && !artifact.spec.is_view()) {
        document["columns"][&column.name]["tags"] = json!(column.tags);
    }
    if sql_object::has_template_syntax(&artifact.source) {
        document["sql"] = artifact.source.replace('{', "{{ '{' }}").into();
    }
    Ok(document.as_object().map(sql_object::to_yaml).unwrap_or_default())
}

async fn take_over(client: &Client, dir: &Path, names: &[String], new: &Definitions) -> Result<()> {
    let project = if dir.exists() { Project::from_folder(dir)? } else { Project::default() };
    if let Some((path, _)) = new.iter().find(|(path, text)| project.file(path).is_some_and(|old| old != *text)) {
        bail!("'{}' already exists: move it, or apply it with `stele derived apply --adopt`", dir.join(path).display());
    }
    // Without access files, the policy stays as it is.
    let old = project.files().filter(|(path, _)| !path.starts_with("access/") && !path.starts_with("tests/"));
    let files = old.map(|(path, text)| (path.to_owned(), text.to_owned())).chain(new.clone()).collect();
    let request = DeployRequest { files, adopt: true, select: Some(names.join(" ")), ..DeployRequest::default() };
    let plan: Value = client.put_json(Method::POST, &["derived", "plan"], &request).await?;
    let problems: Vec<_> = plan["problems"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    ensure!(problems.is_empty(), "{}\nnothing is adopted", problems.join("\n"));
    if let Some(entry) = plan["tables"].as_array().into_iter().flatten().find(|e| e["change"] != "metadata" && e["change"] != "unchanged") {
        bail!("{} would be recomputed, because an input has changed: apply the project, or replace that object first", entry["name"]);
    }
    for (path, text) in new.iter().map(|(path, text)| (dir.join(path), text)) {
        let written = std::fs::create_dir_all(path.parent().unwrap_or(dir)).and_then(|()| std::fs::write(&path, text));
        written.with_context(|| format!("cannot write '{}'", path.display()))?;
    }
    let applied = upload::apply_planned(client, request, plan).await;
    applied.context("the files are written, but not applied: run this command again")?.check()
}

//! `stele source discover`: a database URL goes in, and a source file comes out.

use super::check::SourceFile;
use crate::print::count;
use anyhow::{Context, Error, Result, bail, ensure};
use clap::Args;
use common::connection::Address;
use common::limits::MAX_TABLE_NAME_BYTES;
use connector_api::{Connection, DiscoveredTable, Failure, Secret, SourceConfig, Tls};
use connector_drivers as drivers;
use derived::definition::{identifier, parse_sources};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::config::ConnectorConfig;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');

/// Options of `stele source discover`.
#[derive(Debug, Args)]
pub struct DiscoverArgs {
    /// The database, such as postgres://USER@HOST/DATABASE. A password in it is used, but is not written to the file.
    url: String,
    /// The source's name, and the dataset of its tables. Default: the database's name.
    #[arg(long)]
    name: Option<String>,
    /// Capture only these tables, collections or topics. A trailing `*` matches any ending.
    #[arg(long, value_delimiter = ',')]
    tables: Vec<String>,
    /// The environment variable with the password. Default: STELE_SECRET_ and the source's name in capitals, if that is set.
    #[arg(long, value_name = "VARIABLE")]
    password_env: Option<String>,
    /// Connect with TLS.
    #[arg(long)]
    tls: bool,
    /// Connect with TLS, and trust the certificates in this file.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// The Schema Registry of a Kafka cluster, such as https://USER@HOST. Its password is in the URL, or in the source's variable with
    /// _REGISTRY appended.
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// Trust the certificates in this file for the Schema Registry.
    #[arg(long, value_name = "FILE", requires = "schema_registry")]
    schema_registry_ca: Option<PathBuf>,
    /// The file to write, or `-` for standard output. Default: sources/NAME.yaml.
    #[arg(long, short, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Overwrite an existing file.
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(args: DiscoverArgs) -> Result<()> {
    let (mut address, password) = Address::parse(&args.url).map_err(Error::msg)?;
    drivers::source(&address.scheme).and_then(|driver| drivers::check_options(&address, driver.options())).map_err(Error::msg)?;
    let name =
        args.name.clone().unwrap_or_else(|| identifier(if address.database.is_empty() { &address.scheme } else { &address.database }));
    let path = args.out.clone().unwrap_or_else(|| format!("sources/{name}.yaml").into());
    ensure!(args.force || !path.exists(), "'{}' exists: pass --force to overwrite it, or --out for another file", path.display());
    let variable = args.password_env.clone().unwrap_or_else(|| format!("{}{}", ConnectorConfig::SECRET_PREFIX, name.to_uppercase()));
    let password = password.or_else(|| std::env::var(&variable).ok());
    ensure!(password.is_some() || args.password_env.is_none(), "the variable {variable} is not set");
    let registry_variable = format!("{variable}_REGISTRY");
    let schema_registry = args.registry(&address, &registry_variable)?.map(Box::new);
    let tls = read_tls_options(read_tls(args.tls, args.tls_ca.as_deref())?, &mut address)?;
    let connection = Connection { address, password: password.map(Into::into), tls, locations: Vec::new(), schema_registry };

    let tables = args.choose(list_tables(&connection).await.map_err(|failure| connection.redact(failure))?)?;
    let mut lines = vec![format!("name: {}", scalar(&name))];
    lines.extend(connection_lines("connection", &connection, &variable, args.tls_ca.as_deref()));
    if let Some(registry) = &connection.schema_registry {
        let nested = connection_lines("schema_registry", registry, &registry_variable, args.schema_registry_ca.as_deref());
        lines.extend(nested.iter().map(|line| format!("  {line}")));
    }
    lines.push("tables:".into());
    let (head, mut names, mut listed) = (lines.join("\n"), BTreeSet::new(), 0);
    parse_sources(&path.display().to_string(), &format!("{head}\n  - {{from: t, key: [id: int64]}}"))
        .map_err(|problem| problem.to_error())?;
    for table in &tables {
        let entry = table_lines(&name, &connection.address.scheme, table, &mut names).join("\n");
        match parse_sources("", &format!("{head}\n{entry}\n")) {
            Ok(_) => {
                lines.push(entry);
                listed += 1;
            }
            Err(problem) => eprintln!("warning: {} is left out: {}", table.name, problem.message),
        }
    }
    ensure!(listed > 0, "the database has no table that can be captured: see the warnings");
    let text = lines.join("\n") + "\n";
    SourceFile::parse(&path.display().to_string(), &text)?.check(&connection).await?;
    if connection.password.is_some() {
        eprintln!("note: set {variable} to the password for the process that runs the source");
    }
    if connection.schema_registry.as_ref().is_some_and(|registry| registry.password.is_some()) {
        eprintln!("note: set {registry_variable} to the registry's password for the process that runs the source");
    }
    for file in [&args.tls_ca, &args.schema_registry_ca].into_iter().flatten() {
        eprintln!("note: copy '{}' to the secrets folder of the process that runs the source", file.display());
    }
    write(&path, &text, listed)
}

async fn list_tables(connection: &Connection) -> connector_api::Result<Vec<DiscoveredTable>> {
    let config = SourceConfig { id: "stele_discover".into(), connection: connection.clone(), tables: Vec::new() };
    drivers::SOURCES.open(config).await?.discover().await
}

fn write(path: &Path, text: &str, tables: usize) -> Result<()> {
    if path == Path::new("-") {
        print!("{text}");
        return Ok(());
    }
    let written = path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(path, text));
    written.with_context(|| format!("cannot write '{}'", path.display()))?;
    println!("{}: {}", path.display(), count(tables as u64, "table"));
    Ok(())
}

fn read_tls(is_required: bool, ca: Option<&Path>) -> Result<Option<Tls>> {
    let read = |path: &Path| std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()));
    let ca = ca.map(read).transpose()?;
    Ok((is_required || ca.is_some()).then(|| Tls { ca: ca.map(Into::into), identity: None }))
}

/// Reads the files that the URL names, and leaves only their names in it. The source finds them in its secrets folder.
fn read_tls_options(tls: Option<Tls>, address: &mut Address) -> Result<Option<Tls>> {
    let read = |path: &str| {
        std::fs::read_to_string(path).map(Secret::from).map_err(|e| Failure::incompatible(format!("cannot read '{path}': {e}")))
    };
    let tls = Tls::with_files(tls, address, read)?;
    for (_, path) in address.options.iter_mut().filter(|(name, _)| Tls::FILE_OPTIONS.contains(&name.as_str())) {
        *path = Path::new(path.as_str()).file_name().unwrap_or_default().to_string_lossy().into_owned();
    }
    Ok(tls)
}

impl DiscoverArgs {
    fn registry(&self, database: &Address, variable: &str) -> Result<Option<Connection>> {
        let Some(url) = &self.schema_registry else { return Ok(None) };
        let (address, password) = Address::parse(url).map_err(Error::msg).context("--schema-registry")?;
        let (password, tls) = (password.or_else(|| std::env::var(variable).ok()), read_tls(false, self.schema_registry_ca.as_deref())?);
        database.check_registry(&address, tls.is_some()).map_err(Error::msg)?;
        Ok(Some(Connection { address, password: password.map(Into::into), tls, locations: Vec::new(), schema_registry: None }))
    }

    fn choose(&self, mut tables: Vec<DiscoveredTable>) -> Result<Vec<DiscoveredTable>> {
        let matches = |pattern: &str, table: &DiscoveredTable| {
            let names = [table.name.as_str(), unqualified(&table.name)];
            names.iter().any(|name| pattern.strip_suffix('*').map_or(pattern == *name, |start| name.starts_with(start)))
        };
        if let Some(pattern) = self.tables.iter().find(|pattern| !tables.iter().any(|table| matches(pattern, table))) {
            bail!("--tables '{pattern}' matches no table that the user can read");
        }
        tables.retain(|table| self.tables.is_empty() || self.tables.iter().any(|pattern| matches(pattern, table)));
        tables.retain(|table| {
            let obstacle = table.obstacle.as_deref().or(table.key.is_empty().then_some("it has no primary key"));
            obstacle.inspect(|why| eprintln!("warning: {} is left out: {why}", table.name)).is_none()
        });
        ensure!(!tables.is_empty(), "the database has no table that can be captured: check the URL's database and the user's grants");
        Ok(tables)
    }
}

fn connection_lines(key: &str, connection: &Connection, variable: &str, ca: Option<&Path>) -> Vec<String> {
    let address = &connection.address;
    let login = address.user.as_ref().map(|user| format!("{}@", utf8_percent_encode(user, RESERVED))).unwrap_or_default();
    let url = Address { database: utf8_percent_encode(&address.database, RESERVED).to_string(), ..address.clone() }.to_string();
    let mut lines = vec![format!("{key}:"), format!("  url: {}", url.replacen("://", &format!("://{login}"), 1))];
    lines.extend(connection.password.as_ref().map(|_| format!("  password: {{env: {}}}", scalar(variable))));
    let ca = ca.and_then(Path::file_name).map(|file| format!("ca: {{file: {}}}", scalar(&file.to_string_lossy())));
    lines.extend(connection.tls.as_ref().map(|_| format!("  tls: {{{}}}", ca.unwrap_or_default())));
    lines.extend((!address.options.is_empty()).then(|| format!("  options: {}", serde_json::json!(address.options))));
    lines
}

fn table_lines(dataset: &str, scheme: &str, table: &DiscoveredTable, table_names: &mut BTreeSet<String>) -> Vec<String> {
    // A topic has no schema, so it only loses a prefix that repeats the dataset.
    let has_qualifier = scheme != "kafka" || table.name.starts_with(&format!("{dataset}."));
    let short = identifier(if has_qualifier { unqualified(&table.name) } else { &table.name });
    let name = unique(if table_names.contains(&short) { identifier(&table.name) } else { short }, table_names);
    let (mut key, mut columns, mut names) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (from, ty) in &table.columns {
        let (name, ty) = (scalar(&unique(column_name(from), &mut names)), scalar(&ty.to_string()));
        let is_rounded = table.rounded.contains(from);
        let (place, from) = (table.key.iter().position(|part| part == from), scalar(from));
        key.extend(place.map(|place| (place, format!("{name}: {ty}"))));
        match (place, name == from) {
            (Some(_), true) => {}
            (Some(_), false) => columns.push(format!("      {name}: {{from: {from}}}")),
            (None, true) if is_rounded => columns.push(format!("      {name}: {{type: {ty}, round: true}}")),
            (None, false) if is_rounded => columns.push(format!("      {name}: {{type: {ty}, from: {from}, round: true}}")),
            (None, true) => columns.push(format!("      {name}: {ty}")),
            (None, false) => columns.push(format!("      {name}: {{type: {ty}, from: {from}}}")),
        }
    }
    key.sort();
    let key = key.into_iter().map(|(_, part)| part).collect::<Vec<_>>().join(", ");
    let head = [format!("  - from: {}", scalar(&table.name)), format!("    name: {dataset}.{name}"), format!("    key: [{key}]")];
    head.into_iter().chain((!columns.is_empty()).then(|| "    columns:".into())).chain(columns).collect()
}

/// A path or a long name, as a column's name. It leaves room for [`unique`].
fn column_name(from: &str) -> String {
    let end = if from.len() > MAX_TABLE_NAME_BYTES { MAX_TABLE_NAME_BYTES - 16 } else { from.len() };
    from.char_indices().take_while(|(at, c)| at + c.len_utf8() <= end).map(|(_, c)| if matches!(c, '.' | '"') { '_' } else { c }).collect()
}

/// The name without its schema or database. It can have dots of its own.
fn unqualified(name: &str) -> &str {
    name.split_once('.').map_or(name, |(_, table)| table)
}

fn unique(mut name: String, taken: &mut BTreeSet<String>) -> String {
    while !taken.insert(name.clone()) {
        name.push('_');
    }
    name
}

/// A YAML scalar that is safe in any position.
fn scalar(text: &str) -> String {
    let is_word = text.chars().all(|c| c.is_ascii_alphanumeric() || "_.".contains(c));
    let is_plain = is_word && derived::definition::yaml::read::<serde_json::Value>("", text).is_ok_and(|value| value.is_string());
    if is_plain { text.to_owned() } else { serde_json::json!(text).to_string() }
}

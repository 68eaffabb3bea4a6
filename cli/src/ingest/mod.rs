//! `stele ingest`: loads files, folders, object-store URLs or stdin into a table.
//!
//! A thread reads the input with `file_reader`, and encodes its rows while earlier batches are sent. Requests are sent over REST one
//! at a time, so the later of two rows with the same key wins. `--parallel` sends several at once, without that guarantee.
//!
//! - `options`: the flags of the reader and of schema inference.
//! - `inputs`, `remote`: expand the arguments to files and objects.
//! - `schema`: infers and prints a table spec.
//! - `source`, `files`: the row source trait, and its implementation for files.
//! - `check`: validates rows, and counts repeated keys.
//! - `batch`: groups rows into batches.
//! - `load`: joins columnar batches into large requests.
//! - `packed`: chooses between columnar rows, packed rows and NDJSON.
//! - `numbers`, `turn`: keep numbered rows from overwriting another load.
//! - `upload`, `retry`: send and retry the requests.
//! - `rejects`: writes rejected records to a file.
//! - `lease`: keeps the bulk ingest open.
//! - `identity`: detects that the table was dropped and recreated.
//! - `progress`: the progress bar.

mod batch;
mod check;
mod files;
mod identity;
mod inputs;
mod lease;
mod load;
mod numbers;
mod options;
mod packed;
mod progress;
mod rejects;
mod remote;
mod retry;
mod schema;
mod source;
#[cfg(test)]
mod tests;
mod turn;
mod upload;

pub use batch::{Batches, Limits};
pub use files::FileSource;
pub use progress::Unit;
pub use retry::with_retries;
pub use schema::{InferArgs, print_inferred};
pub use source::{Next, RowSource};
pub use upload::{Summary, Upload, upload};

use crate::client::{Client, ErrorResponse, UrlArgs};
use crate::print;
use anyhow::{Context, Result, bail, ensure};
use check::Checked;
use clap::{Args, ValueEnum};
use cluster_client::rows::json::{JsonRows, WriteMode};
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use common::value::ValueType;
use file_reader::Numbering;
use inputs::InputFile;
use numbers::NumberGuard;
use options::{ReadArgs, SchemaArgs};
use rejects::Rejects;
use reqwest::{Method, StatusCode};
use serde_json::Value;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::task::block_in_place;

/// The number of errors that one response lists.
const LISTED_ERRORS: usize = 100;

/// Options of `stele ingest`.
#[derive(Debug, Args)]
pub struct IngestArgs {
    /// The table, as dataset.name.
    table: String,
    /// The input files, folders or object-store URLs. With no file or `-`, stdin is read.
    files: Vec<PathBuf>,
    /// If the table does not exist, infer its spec from a sample of the input, print it, and create the table.
    #[arg(long)]
    create: bool,
    #[command(flatten)]
    schema: SchemaArgs,
    /// The number of the first row, for adding numbered rows to those of an earlier load [default: 1].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..=1 << 62))]
    number_from: Option<u64>,
    /// What happens to a stored row with the same key.
    #[arg(long, value_enum, default_value_t = Mode::Merge)]
    mode: Mode,
    /// Write rejected records to this file, as they are in the input. The file is overwritten.
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
    #[command(flatten)]
    read: ReadArgs,
    /// Set the table's watermark to this time once all rows are stored. It declares that no older rows are expected.
    #[arg(long, value_parser = Micros::parse, value_name = "TIME")]
    complete_until: Option<Micros>,
    /// The number of rows in each batch. Consecutive batches share a request while the input does not pause.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    batch: u32,
    /// The number of concurrent requests. With more than one, either of two rows with the same key may win.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    parallel: u8,
    #[command(flatten)]
    url: UrlArgs,
}

/// A write mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// Columns that the new row omits or sets to null keep their values.
    Merge,
    /// Columns that the new row omits or sets to null become null.
    Replace,
}

/// Loads the files. The exit code is 1 if any row was lost.
pub async fn run(mut args: IngestArgs) -> Result<ExitCode> {
    // A row of nulls needs a row number as its key.
    args.read.keeps_empty_lines = args.create && args.schema.key.is_empty();
    let SchemaArgs { key, types, sample, .. } = &args.schema;
    let infers = !key.is_empty() || !types.is_empty() || sample.is_some();
    ensure!(args.create || !infers, "--key, --type and --sample describe a new table: add --create");
    let client = Client::new(&args.url.url)?;
    // An unknown table is reported before the first byte is read.
    let existing = find_table(&client, &args).await?;
    let mut files = block_in_place(|| inputs::resolve(&args.files))?;
    let rejects = args.rejects.as_deref().map(|path| Rejects::create(path, &files, &args.read.options())).transpose()?;
    let (spec, number) = match existing {
        Some(spec) => use_table(&args, spec, &mut files)?,
        None => create_table(&client, &args, &mut files).await?,
    };
    let table_id = identity::table_id(&client, &args.table).await?;
    let numbering = numbering(&args, &spec, number)?;
    let numbered_part = numbering.as_ref().map(|n| n.column.clone()).filter(|column| spec.key.iter().any(|part| part.name == *column));
    let is_partitioned = files.iter().any(|file| !file.partition.is_empty());
    let source = block_in_place(|| FileSource::open(files, &spec, args.read.options(), numbering))?;

    let replaces = args.mode == Mode::Replace;
    let mode = if replaces { WriteMode::Replace } else { WriteMode::Merge };
    let mut job = Upload {
        table: args.table.clone(),
        table_id,
        parallel: args.parallel.into(),
        total: source.total(),
        unit: Unit::Bytes,
        complete_until: args.complete_until,
        replaces,
        rejects,
        guard: None,
    };
    // The spec of a derived table may not be valid for a raw one. The gateway then rejects the load, and says why.
    let source: Box<dyn RowSource> = match Table::create(TableId(0), TableKind::Raw, spec.clone()) {
        Ok(table) => {
            let rows = Arc::new(JsonRows::new(Arc::new(table)).with_mode(mode)?);
            if let Some(column) = numbered_part.as_deref().filter(|_| !replaces) {
                job.guard = Some(NumberGuard::new(rows.clone(), column));
            }
            Box::new(Checked::new(source, rows, numbered_part.is_none() && !spec.append_only))
        }
        Err(_) => Box::new(source),
    };
    let keeps_originals = args.rejects.is_some();
    // Only the gateway knows which rows an append-only table or a constraint rejects.
    let rejects_later = spec.append_only || spec.checks_writes();
    let rows = if keeps_originals && rejects_later { LISTED_ERRORS.min(args.batch as usize) } else { args.batch as usize };
    // The guard reads batches as JSON.
    let negotiated = match &job.guard {
        Some(guard) if guard.has_rows(&client).await? => None,
        _ => packed::encoder(&client, &args.table, mode).await,
    };
    let (encoder, load_bytes) = negotiated.unzip();
    // The gateway has room for two loads.
    let limits = Limits { rows, keeps_originals, load_bytes: load_bytes.unwrap_or(0) / job.parallel.div_ceil(2), ..Limits::default() };
    let summary = upload(&client, &job, Batches::start_with(source, limits, encoder), |_| Ok(())).await;
    if let Some(advice) = job.rejects.as_ref().and_then(Rejects::advice) {
        eprintln!("{advice}");
    }
    let summary = summary?;
    if is_partitioned && keeps_originals && summary.failed > 0 {
        eprintln!("warning: the rejects file may lack the columns of name=value folders: correct the input files, and load them again");
    }
    Ok(conclude(&args, &summary))
}

/// The table's spec, or `None` if `--create` has to create it.
async fn find_table(client: &Client, args: &IngestArgs) -> Result<Option<TableSpec>> {
    let found: Value = match client.get(&["tables", &args.table]).await {
        Err(e) if e.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status == StatusCode::NOT_FOUND) => {
            return if args.create { Ok(None) } else { bail!("{e} (--create infers a new table from the input)") };
        }
        found => found?,
    };
    let spec = serde_json::from_value(found.get("spec").unwrap_or(&found).clone());
    spec.map(Some).with_context(|| format!("the gateway's description of table '{}'", args.table))
}

/// The spec of an existing table, and the column that receives row numbers.
fn use_table(args: &IngestArgs, spec: TableSpec, files: &mut [InputFile]) -> Result<(TableSpec, Option<String>)> {
    let mut number = args.schema.number.clone();
    if args.create {
        schema::check_key(&spec, &args.schema.key)?;
        println!("table {} exists, and is used as it is", spec.name);
        if !args.schema.types.is_empty() {
            eprintln!("warning: --type does not change an existing table");
        }
        if number.is_none() && args.schema.key.is_empty() {
            number = block_in_place(|| schema::generated_key(&spec, files, &args.read.options()));
        }
    }
    Ok((spec, number))
}

/// Infers, prints and creates the table. Returns its spec, and the column that receives row numbers.
async fn create_table(client: &Client, args: &IngestArgs, files: &mut [InputFile]) -> Result<(TableSpec, Option<String>)> {
    let inferred = block_in_place(|| schema::infer(files, &args.read.options(), &args.schema.options(&args.table)))?;
    schema::show(&inferred, true)?;
    client.done(client.request(Method::POST, &["tables"]).json(&inferred.spec)).await?;
    println!("table {} is created", args.table);
    Ok((inferred.spec, inferred.number))
}

fn numbering(args: &IngestArgs, spec: &TableSpec, column: Option<String>) -> Result<Option<Numbering>> {
    let Some(column) = column else {
        ensure!(args.number_from.is_none(), "--number-from needs a column for the row numbers: add --number COLUMN");
        return Ok(None);
    };
    let part = spec.key.iter().find(|p| p.name == column).map(|p| p.ty);
    match part.or_else(|| spec.columns.iter().find(|c| c.name == column).map(|c| c.ty)) {
        Some(ValueType::Int64) => Ok(Some(Numbering { column, first: args.number_from.unwrap_or(1) })),
        Some(other) => bail!("--number {column}: it is of type {other}; numbers need an int64"),
        None => bail!("--number {column}: table '{}' has no key part or column of that name", spec.name),
    }
}

/// Prints the result, and chooses the exit code.
fn conclude(args: &IngestArgs, summary: &Summary) -> ExitCode {
    println!("{}", summary.sentence());
    if summary.expired > 0 {
        let rows = print::count(summary.expired, "row");
        eprintln!("warning: the retention of {} hides the values of {rows}: check the times, or load into a longer retention", args.table);
    }
    if summary.failed > 0 {
        if args.complete_until.is_some() {
            eprintln!("the watermark is not set, because rows failed");
        }
        return ExitCode::FAILURE;
    }
    if let Some(at) = args.complete_until {
        println!("{} is complete until {at}", args.table);
    }
    // Without --key, a load is an upsert into a declared key, and overwriting is its purpose.
    if summary.overwritten > 0 && !args.schema.key.is_empty() && args.mode == Mode::Merge {
        eprintln!(
            "error: --key is not unique, and the values of {} were overwritten. Delete the table and choose another key, or give \
             --mode replace to keep the last row of each key.",
            print::count(summary.overwritten, "row")
        );
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

impl Summary {
    /// The whole ingest in one line.
    pub fn sentence(&self) -> String {
        let seconds = self.took.as_secs_f64().max(1e-3);
        format!(
            "{} stored{}{} in {} ({} rows/s, {}/s)",
            print::count(self.stored, "row"),
            if self.failed > 0 { format!(", {} failed", print::count(self.failed, "row")) } else { String::new() },
            if self.ahead > 0 {
                format!(", {} in the future (check clocks and units)", print::count(self.ahead, "row"))
            } else {
                String::new()
            },
            print::time(self.took),
            indicatif::HumanCount((self.stored as f64 / seconds) as u64),
            indicatif::DecimalBytes((self.bytes as f64 / seconds) as u64),
        )
    }
}

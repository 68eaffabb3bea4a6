//! Sends a query, and writes its result to stdout or to a file.

use super::parquet_writer::ParquetWriter;
use crate::client::{ARROW, Client, NDJSON, RowStream, pipe};
use crate::print::{Grid, count, time};
use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use gateway::frontend::dml::is_write;
use gateway::{COMMAND_HEADER, NOTICE_HEADER};
use reqwest::Method;
use reqwest::header::ACCEPT;
use std::fs::{File, Permissions};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Instant;

/// A table is written in pieces of this size, between which the shell notices Ctrl-C.
const PIECE_BYTES: usize = 64 << 10;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Aligned columns.
    Table,
    /// Comma-separated, with a header.
    Csv,
    /// One JSON document.
    Json,
    /// One JSON object per row.
    Ndjson,
    /// A Parquet file, compressed with Zstandard.
    Parquet,
}

impl Format {
    /// The format that a file's ending names.
    pub fn of_file(path: &Path) -> Option<Self> {
        let ending = path.extension()?.to_str()?;
        if ending.eq_ignore_ascii_case("jsonl") { Some(Self::Ndjson) } else { Self::from_str(ending, true).ok() }
    }
}

/// How results are requested and written.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    pub format: Format,
    pub escape_formulas: bool,
    pub allows_writes: bool,
    /// Whether a table's footer has the elapsed time.
    pub timing: bool,
    /// Whether a table has one line per value.
    pub expanded: bool,
}

impl Output {
    /// Writes the result of a query to stdout.
    pub async fn print(self, client: &Client, query: &str) -> Result<()> {
        match self.format {
            Format::Parquet if std::io::stdout().is_terminal() => bail!("Parquet is binary: add --output FILE, or redirect stdout"),
            Format::Table | Format::Parquet => self.write(client, query, std::io::stdout()).await,
            Format::Csv | Format::Json | Format::Ndjson => pipe(self.send(client, query).await?).await,
        }
    }

    /// Writes the result of a query to a file. A regular file is replaced atomically.
    pub async fn save(self, client: &Client, query: &str, path: &Path) -> Result<()> {
        let cannot = || format!("cannot write '{}'", path.display());
        let existing = path.metadata().ok();
        if existing.as_ref().is_some_and(|found| !found.is_file()) {
            return self.write(client, query, File::create(path).with_context(cannot)?).await;
        }
        let target = path.canonicalize().or_else(|_| std::path::absolute(path)).with_context(cannot)?;
        let permissions = existing.map_or_else(|| Permissions::from_mode(0o666), |found| found.permissions());
        let file =
            tempfile::Builder::new().permissions(permissions).tempfile_in(target.parent().with_context(cannot)?).with_context(cannot)?;
        tokio::select! {
            written = self.write(client, query, file.as_file()) => written?,
            // Returning removes the temporary file.
            _ = tokio::signal::ctrl_c() => bail!("the query was cancelled, and '{}' is unchanged", path.display()),
        }
        file.persist(&target).map(drop).with_context(cannot)
    }

    async fn send(self, client: &Client, query: &str) -> Result<RowStream> {
        let accept = match self.format {
            Format::Table | Format::Parquet => ARROW,
            Format::Csv if self.escape_formulas => "text/csv; formulas=escape",
            Format::Csv => "text/csv",
            Format::Json => "application/json",
            Format::Ndjson => NDJSON,
        };
        let mut body = serde_json::json!({ "query": query });
        if self.allows_writes && is_write(query) {
            body["write"] = true.into();
        }
        let response = client.stream(client.request(Method::POST, &["sql"]).header(ACCEPT, accept).json(&body)).await?;
        response.header_texts(NOTICE_HEADER).iter().for_each(|notice| eprintln!("notice: {notice}"));
        if !matches!(self.format, Format::Table | Format::Json) {
            response.header_texts(COMMAND_HEADER).iter().for_each(|command| eprintln!("{command}"));
        }
        Ok(response)
    }

    async fn write(self, client: &Client, query: &str, mut out: impl Write) -> Result<()> {
        let began = Instant::now();
        let mut response = self.send(client, query).await?;
        match self.format {
            Format::Table => {
                let command = response.header_texts(COMMAND_HEADER).pop();
                let text = self.table(&response.bytes().await?, command, began)?;
                for piece in text.as_bytes().chunks(PIECE_BYTES) {
                    tokio::task::yield_now().await;
                    out.write_all(piece)?;
                }
            }
            Format::Parquet => {
                let mut writer = ParquetWriter::default();
                while let Some(chunk) = response.chunk().await? {
                    out.write_all(&writer.push(chunk)?)?;
                }
                out.write_all(&writer.finish()?)?;
            }
            Format::Csv | Format::Json | Format::Ndjson => {
                while let Some(chunk) = response.chunk().await? {
                    out.write_all(&chunk)?;
                }
            }
        }
        Ok(out.flush()?)
    }

    fn table(self, ipc: &[u8], command: Option<String>, began: Instant) -> Result<String> {
        let elapsed = if self.timing { format!(", {}", time(began.elapsed())) } else { String::new() };
        let grid = Grid::from_ipc(ipc)?;
        let text = if self.expanded { grid.render_expanded() } else { grid.render("", usize::MAX) };
        Ok(match command {
            Some(command) if grid.rows.is_empty() => format!("{command}\n"),
            Some(command) => format!("{text}{command}\n"),
            None => text + &format!("({}{elapsed})\n", count(grid.rows.len() as u64, "row")),
        })
    }
}

/// A query's answer as text, for people and for picking values.
pub async fn grid(client: &Client, query: &str) -> Result<Grid> {
    let response = client.sql(query, ARROW).await?;
    Grid::from_ipc(&response.bytes().await?)
}

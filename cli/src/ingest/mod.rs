//! `stele ingest`: loads NDJSON or CSV from files or stdin into a table.
//!
//! A thread reads, decompresses and batches the input. Batches are sent over REST one at a time, so the later of two rows with the
//! same key wins. `--parallel` sends several at once, without that guarantee.
//!
//! - `input`: opens a file, and decompresses it.
//! - `source`: the row source trait, and NDJSON lines.
//! - `csv`: converts CSV records to JSON rows.
//! - `csv_limits`: bounds the size of a CSV record.
//! - `number`: adds a row number to each row.
//! - `batch`: groups rows into requests.
//! - `upload`: sends and retries the requests.
//! - `lease`: keeps the bulk ingest open.
//! - `progress`: the progress bar.

mod batch;
mod csv;
mod csv_limits;
mod input;
mod lease;
mod number;
mod progress;
mod source;
mod upload;

pub use batch::{Batches, Limits};
pub use progress::Unit;
pub use source::{Next, RowSource};
pub use upload::{Summary, Upload, upload};

use crate::client::{Client, UrlArgs};
use crate::print;
use anyhow::Result;
use clap::{Args, ValueEnum};
use common::schema::TableSpec;
use common::time::Micros;
use input::Input;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Options of `stele ingest`.
#[derive(Debug, Args)]
pub struct IngestArgs {
    /// The table, as dataset.name.
    table: String,
    /// The input files, plain or gzip. With no file or `-`, stdin is read.
    files: Vec<PathBuf>,
    /// The input format [default: by file extension, else ndjson].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// A CSV value to read as null, in addition to the empty string (`--null NA`).
    #[arg(long)]
    null: Vec<String>,
    /// Store a row number in this key part or column, so that rows without an id stay distinct. Numbers start at 1 and continue
    /// across files.
    #[arg(long, value_name = "COLUMN")]
    number: Option<String>,
    /// Set the table's watermark to this time once all rows are stored. It declares that no older rows are expected.
    #[arg(long, value_parser = Micros::parse, value_name = "TIME")]
    complete_until: Option<Micros>,
    /// The number of rows in each request.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    batch: u32,
    /// The number of concurrent requests. With more than one, either of two rows with the same key may win.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    parallel: u8,
    #[command(flatten)]
    url: UrlArgs,
}

/// An input format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// One JSON object per line.
    Ndjson,
    /// Comma-separated values with a header. Types come from the table's schema, and an empty field is null.
    Csv,
}

/// Loads files; fails if any row did.
pub async fn run(args: IngestArgs) -> Result<ExitCode> {
    let client = Client::new(&args.url.url)?;
    // An unknown table is said before the first byte is read.
    let spec = crate::table::spec(&client, &args.table).await?;
    let files = FileSource::open(&args.files, args.format, &spec, &args.null, args.number.as_deref())?;
    let total = files.total();
    let source: Box<dyn RowSource> = match &args.number {
        Some(name) => Box::new(number::Numbered::new(files, name, &spec)?),
        None => Box::new(files),
    };
    let limits = Limits { rows: args.batch as usize, ..Limits::default() };
    let (table, complete_until) = (args.table.clone(), args.complete_until);
    let job = Upload { table, parallel: args.parallel.into(), total, unit: Unit::Bytes, complete_until };
    let summary = upload(&client, &job, Batches::start(source, limits), |_| Ok(())).await?;
    println!("{}", summary.sentence());
    if summary.failed > 0 {
        if args.complete_until.is_some() {
            eprintln!("the watermark is not set, because rows failed");
        }
        return Ok(ExitCode::FAILURE);
    }
    if let Some(at) = args.complete_until {
        println!("{} is complete until {at}", args.table);
    }
    Ok(ExitCode::SUCCESS)
}

/// The rows of files, one after the other.
pub struct FileSource {
    files: std::vec::IntoIter<Box<dyn RowSource>>,
    current: Option<Box<dyn RowSource>>,
    total: Option<u64>,
    /// Stored bytes of the files that are done.
    before: u64,
}

impl FileSource {
    /// Opens all files at once, so that one that is missing or holds no rows is named before anything is sent. The files need not have
    /// the key part `numbered`.
    pub fn open(files: &[PathBuf], format: Option<Format>, spec: &TableSpec, nulls: &[String], numbered: Option<&str>) -> Result<Self> {
        let stdin = [PathBuf::from("-")];
        let files = if files.is_empty() { &stdin } else { files };
        let types = csv::Types::new(spec, nulls, numbered);
        let open = |path: &PathBuf| -> Result<(Option<u64>, Box<dyn RowSource>)> {
            let input = Input::open(path)?;
            let size = input.size;
            let rows: Box<dyn RowSource> = match format.unwrap_or_else(|| Format::of(path)) {
                Format::Ndjson => Box::new(source::Lines::new(input)?),
                Format::Csv => Box::new(csv::Records::new(input, types.clone())?),
            };
            Ok((size, rows))
        };
        let opened: Vec<_> = files.iter().map(open).collect::<Result<_>>()?;
        let (sizes, files): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        Ok(Self { files: files.into_iter(), current: None, total: sizes.into_iter().sum(), before: 0 })
    }

    /// Stored bytes of all files, if known.
    pub fn total(&self) -> Option<u64> {
        self.total
    }
}

impl RowSource for FileSource {
    fn next(&mut self, row: &mut Vec<u8>) -> Result<Next> {
        loop {
            if let Some(current) = &mut self.current {
                match current.next(row)? {
                    Next::End => self.before += current.position(),
                    next => return Ok(next),
                }
            }
            self.current = self.files.next();
            if self.current.is_none() {
                return Ok(Next::End);
            }
        }
    }

    fn name(&self) -> &str {
        self.current.as_ref().map_or("", |c| c.name())
    }

    fn position(&self) -> u64 {
        self.before + self.current.as_ref().map_or(0, |c| c.position())
    }
}

impl Format {
    /// `x.csv` and `x.csv.gz` are CSV, everything else is NDJSON.
    fn of(path: &Path) -> Self {
        let name = path.to_string_lossy().to_lowercase();
        if name.trim_end_matches(".gz").ends_with(".csv") { Self::Csv } else { Self::Ndjson }
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn spec(text: &str) -> TableSpec {
        derived::definition::yaml::read("test.yaml", text).unwrap()
    }

    fn rows(source: &mut FileSource) -> Vec<(u64, String)> {
        let (mut out, mut row) = (Vec::new(), Vec::new());
        loop {
            row.clear();
            match source.next(&mut row).unwrap() {
                Next::Row(line) => out.push((line, String::from_utf8(row.clone()).unwrap())),
                Next::Bad(line, why) => out.push((line, format!("bad: {why}"))),
                Next::End => return out,
            }
        }
    }

    #[test]
    fn plain_and_gzip_files_of_both_formats_follow_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let (plain, packed) = (dir.path().join("a.jsonl"), dir.path().join("b.csv.gz"));
        std::fs::write(&plain, "{\"a\":1}\n\n  {\"a\":2}").unwrap();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(b"a,b,c\n3,\"x\ny\",\n4,NA,1.50\n").unwrap();
        std::fs::write(&packed, gzip.finish().unwrap()).unwrap();
        let table = spec("{name: a.b, key: [a: int64], columns: {b: string}}");
        let mut source = FileSource::open(&[plain, packed], None, &table, &["NA".into()], None).unwrap();
        let rows = rows(&mut source);
        assert_eq!(Some(source.position()), source.total());
        let want = [(1, r#"{"a":1}"#), (3, r#"  {"a":2}"#), (2, r#"{"a":3,"b":"x\ny"}"#), (4, r#"{"a":4,"c":1.50}"#)];
        assert_eq!(rows, want.map(|(line, row)| (line, row.to_owned())));
    }

    #[test]
    fn lines_are_counted_alike_whatever_ends_them() {
        let dir = tempfile::tempdir().unwrap();
        let text = "a,b\n3,\"x\ny\"\n4\n5,z\n";
        let want = [(2, r#"{"a":3,"b":"x\ny"}"#), (4, "bad: 1 fields where the header has 2"), (5, r#"{"a":5,"b":"z"}"#)];
        for (name, text) in [("lf.csv", text.to_owned()), ("crlf.csv", text.replace('\n', "\r\n"))] {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            let mut source = FileSource::open(&[path], None, &spec("{name: a.b, key: [a: int64]}"), &[], None).unwrap();
            let rows: Vec<_> = rows(&mut source).into_iter().map(|(line, row)| (line, row.replace("\\r", ""))).collect();
            assert_eq!(rows, want.map(|(line, row)| (line, row.to_owned())), "{name}");
        }
    }

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_first_row() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [("a.ndjson", "\u{feff}{\"a\":1}\n"), ("b.csv", "\u{feff}\"a\"\n1\n")] {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            let mut source = FileSource::open(&[path], None, &spec("{name: a.b, key: [a: int64]}"), &[], None).unwrap();
            let found: Vec<_> = rows(&mut source).into_iter().map(|(_, row)| row).collect();
            assert_eq!(found, [r#"{"a":1}"#], "{name}");
        }
    }

    #[test]
    fn what_is_missing_or_holds_no_rows_is_named_at_once() {
        let wrong = FileSource::open(&["/no/such.csv".into()], None, &spec("{name: a.b}"), &[], None).err().unwrap();
        assert!(format!("{wrong:#}").contains("/no/such.csv"));
        let dir = tempfile::tempdir().unwrap();
        let good = dir.path().join("good.ndjson");
        std::fs::write(&good, "{\"a\":1}\n").unwrap();
        let cases: [(&str, &[u8], &str); 5] = [
            ("array.json", b"\n[\n {\"a\": 1}\n]", "`jq -c '.[]'`"),
            ("pretty.json", b"{\n  \"a\": 1\n}\n", "`jq -c .`"),
            ("excel.csv", b"\xFF\xFEa\0,\0b\0", "UTF-16"),
            ("sheet.xlsx", b"PK\x03\x04", "ZIP"),
            ("events.parquet", b"PAR1\x15\x00", "Parquet"),
        ];
        for (name, bytes, says) in cases {
            let path = dir.path().join(name);
            std::fs::write(&path, bytes).unwrap();
            let wrong = FileSource::open(&[good.clone(), path], None, &spec("{name: a.b}"), &[], None).err().unwrap().to_string();
            assert!(wrong.contains(name) && wrong.contains(says), "{wrong}");
        }
    }

    #[test]
    fn a_header_without_a_part_of_the_key_is_refused_at_once() {
        let table = spec("{name: a.b, key: [user: string, at: timestamp, n: int64], from: {at: time}}");
        let dir = tempfile::tempdir().unwrap();
        let refused = |header: &str, numbered: Option<&str>| {
            let path = dir.path().join("a.csv");
            std::fs::write(&path, header).unwrap();
            FileSource::open(&[path], None, &table, &[], numbered).err().map_or_else(String::new, |e| format!("{e:#}"))
        };
        assert_eq!([refused("time,user\n", Some("n")), refused("n,user,at\n", None), refused("", None)], [""; 3]);
        let wrong = refused("usr,at,n\n", None);
        assert!(wrong.contains("a.csv") && wrong.contains("'user'") && wrong.contains("usr, at, n"), "{wrong}");
        assert!(refused("user,n\n", None).contains("'at' or 'time'"));
        assert!(refused("user;at;n\n", None).contains("separated by commas"));
    }

    #[test]
    fn the_name_tells_the_format() {
        let of = |name: &str| Format::of(Path::new(name));
        assert_eq!([of("a.CSV.gz"), of("a.jsonl.gz"), of("-")], [Format::Csv, Format::Ndjson, Format::Ndjson]);
    }
}

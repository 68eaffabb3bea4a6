//! Format detection and lookahead: an input goes in, and its records come out. A sample of them can be read twice.

use crate::columns::Columns;
use crate::convert::Converter;
use crate::formats::batches::Batches;
use crate::formats::dialect::{Scorer, WINDOW_BYTES};
use crate::formats::text::{Text, Window};
use crate::formats::{Header, Record, json};
use crate::input::buffer::Buffer;
use crate::input::{self, Input, MAGIC_BYTES, encoding};
use crate::messages::{Fatal, Warnings};
use crate::options::{DateOrder, DecimalMark, Format, ReadOptions, parse_separator};
use crate::partition::Partition;
use crate::values::Conventions;
use common::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The decoded bytes that are searched for a value that settles an ambiguous form.
pub(crate) const LOOKAHEAD_BYTES: usize = 8 << 20;
/// The lines that are searched for a JSON object, if the first line is not one.
const DETECTION_LINES: usize = 20;

enum Records {
    Text(Box<Text>),
    Batches(Box<Batches>),
}

/// An opened input whose format is known. Pass it to [`infer`](crate::infer()), then to [`Reader::new`](crate::Reader::new).
pub struct Source {
    name: String,
    format: Format,
    options: ReadOptions,
    records: Records,
    /// `None` for JSON objects, and before the header is read.
    header: Option<Header>,
    partition: Partition,
    is_prepared: bool,
    /// What inference found out about ambiguous forms.
    inferred: (Option<DecimalMark>, Option<DateOrder>),
    stored_bytes: Arc<AtomicU64>,
    /// The size of a file that may be read in place.
    file_bytes: Option<u64>,
    pub(crate) warnings: Warnings,
}

impl Source {
    /// Detects compression, encoding and format from the first bytes of `input`.
    ///
    /// # Errors
    /// `InvalidArgument` if an option is invalid, or if the input cannot be read or has an unsupported format.
    pub fn open(input: Input, options: &ReadOptions) -> Result<Self> {
        let name = input.name.clone();
        Self::detect(input, options).map_err(|fatal| fatal.of(&name))
    }

    fn detect(input: Input, options: &ReadOptions) -> Result<Self, Fatal> {
        Conventions::new(options, true).map_err(Fatal::new)?;
        if let Some(separator) = options.separator {
            parse_separator(&separator.to_string()).map_err(Fatal::new)?;
        }
        let stored_bytes = Arc::new(AtomicU64::new(0));
        let (mut buffer, is_compressed) = input::decompress(input.stream, stored_bytes.clone())?;
        let columnar = columnar_format(buffer.peek(MAGIC_BYTES)?, options)?;
        let file = input.file.filter(|_| columnar.is_some() && !is_compressed).and_then(|file| file.try_clone().ok());
        let file_bytes = file.as_ref().and_then(|file| file.metadata().ok()).map(|meta| meta.len());
        let (format, records) = match columnar {
            Some(Format::Parquet) => (Format::Parquet, Records::Batches(Box::new(Batches::parquet(file, buffer, input.memory_limit)?))),
            Some(format) => (format, Records::Batches(Box::new(Batches::arrow(file, buffer, input.memory_limit)?))),
            None => {
                let mut buffer = encoding::decode(buffer, options)?;
                let format = options.format.map_or_else(|| text_format(&mut buffer, &input.name, options), Ok)?;
                (format, Records::Text(Box::new(Text::new(buffer, options.style))))
            }
        };
        Ok(Self {
            name: input.name,
            format,
            options: options.clone(),
            records,
            header: None,
            partition: Partition::default(),
            is_prepared: false,
            inferred: (None, None),
            stored_bytes,
            file_bytes,
            warnings: Warnings::default(),
        })
    }

    /// Adds the columns of `partition` to every record. Call it before the source is sampled or read.
    #[must_use]
    pub fn with_partition(self, partition: Partition) -> Self {
        Self { partition, ..self }
    }

    /// The name of the input.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The given or detected format. A detected `Csv` has any separator, and a detected `Ndjson` any JSON layout.
    #[must_use]
    pub fn format(&self) -> Format {
        self.format
    }

    /// Reads up to the first record, unless that is done. The columns of a table help to find the header.
    pub(crate) fn prepare(&mut self, columns: Option<&Columns>) -> Result<()> {
        if std::mem::replace(&mut self.is_prepared, true) {
            return Ok(());
        }
        if let Some(columns) = columns {
            self.partition.select(columns);
        }
        let partition = &self.partition;
        // Partition columns can complete a key, but they alone do not make a line a header.
        let score = |names: &[String]| {
            let of = |names: &[String]| columns.map_or(0, |columns| columns.score(&partition.complete(names)));
            of(names).saturating_sub(of(&[]))
        };
        let scorer: Option<Scorer<'_>> = if columns.is_some() { Some(&score) } else { None };
        let header = match &mut self.records {
            Records::Batches(batches) => Ok(Some(batches.header())),
            Records::Text(text) if matches!(self.format, Format::Ndjson | Format::Json) => text.start_json(),
            Records::Text(text) => text.start_delimited(self.format, &self.options, scorer, &mut self.warnings).map(Some),
        };
        self.header = header.map_err(|fatal| fatal.of(&self.name))?;
        if let Some(header) = &mut self.header {
            self.partition.extend_header(header);
        }
        Ok(())
    }

    /// Matches the header, if there is one, to the table of `converter`.
    pub(crate) fn bind(&mut self, converter: &mut Converter) -> Result<()> {
        if let (Records::Batches(batches), Some(family)) = (&mut self.records, converter.columns.undeclared()) {
            batches.set_attribute_map(family);
        }
        let Some(header) = &self.header else { return Ok(()) };
        converter.bind(header, &mut self.warnings).map_err(|why| Fatal::at(header.line, why).of(&self.name))
    }

    /// The initial reading of ambiguous forms.
    pub(crate) fn conventions(&self) -> Result<Conventions> {
        let prefers_point = match &self.records {
            Records::Text(text) => text.prefers_point(),
            Records::Batches(_) => true,
        };
        let mut conventions = Conventions::new(&self.options, prefers_point).map_err(|why| Fatal::new(why).of(&self.name))?;
        conventions.adopt(self.inferred.0, self.inferred.1);
        Ok(conventions)
    }

    /// Makes the rows be read as they were for inference.
    pub(crate) fn adopt(&mut self, decimal: Option<DecimalMark>, date_order: Option<DateOrder>) {
        self.inferred = (decimal, date_order);
    }

    pub(crate) fn header(&self) -> Option<&Header> {
        self.header.as_ref()
    }

    pub(crate) fn header_text(&self) -> Option<&[u8]> {
        self.header.as_ref()?.text.as_deref()
    }

    /// The options with which the records of [`Self::original`] read as they do here.
    pub(crate) fn reload_options(&self) -> ReadOptions {
        let mut options = ReadOptions { format: Some(Format::Ndjson), encoding: None, ..self.options.clone() };
        if let Records::Text(text) = &self.records {
            text.state_dialect(&mut options);
        }
        options
    }

    /// Reads the next record. Returns false at the end.
    pub(crate) fn read(&mut self, record: &mut Record) -> Result<bool> {
        let read = match &mut self.records {
            Records::Text(text) => text.read(record, self.header.as_ref(), &mut self.warnings),
            Records::Batches(batches) => batches.read(record, &[]),
        };
        if matches!(read, Ok(true)) && record.problem.is_none() {
            self.partition.extend_record(record, self.header.is_some(), &mut self.warnings);
        }
        read.map_err(|fatal| fatal.of(&self.name))
    }

    /// The record batches of a Parquet or Arrow input, unless each row has to be compared with its partition folders.
    pub(crate) fn batches(&mut self) -> Option<&mut Batches> {
        match &mut self.records {
            Records::Batches(batches) if !self.partition.is_shadowed() => Some(batches.as_mut()),
            _ => None,
        }
    }

    /// [`Self::read`] of [record batches](Self::batches), with nulls for the `skipped` columns. False also after a failure, which recurs.
    pub(crate) fn read_except(&mut self, record: &mut Record, skipped: &[bool]) -> bool {
        let is_read = self.batches().is_some_and(|batches| matches!(batches.read(record, skipped), Ok(true)));
        if is_read && record.problem.is_none() {
            self.partition.extend_record(record, true, &mut self.warnings);
        }
        is_read
    }

    /// The records of a text format, under the same condition as [`Self::batches`].
    pub(crate) fn text(&mut self) -> Option<&mut Text> {
        match &mut self.records {
            Records::Text(text) if !self.partition.is_shadowed() => Some(text.as_mut()),
            _ => None,
        }
    }

    /// [`Window::read`], with the fields of the partition folders.
    pub(crate) fn read_in_window(&mut self, (window, row): (&Window, usize), record: &mut Record, skipped: &[bool]) {
        window.read(row, record, skipped);
        self.partition.extend_record(record, true, &mut self.warnings);
    }

    /// Makes the record that was just read the next one.
    pub(crate) fn unread(&mut self) {
        match &mut self.records {
            Records::Text(text) => text.unread(),
            Records::Batches(batches) => batches.unread(),
        }
    }

    /// Shows the valid records of the next `bytes` to `visit`, while it returns true, and then rewinds.
    ///
    /// Returns whether the sample reached the end of the input.
    pub(crate) fn sample(&mut self, bytes: usize, mut visit: impl FnMut(&Record) -> bool) -> Result<bool> {
        match &mut self.records {
            Records::Text(text) => text.pin(),
            Records::Batches(batches) => batches.pin(),
        }
        let mut record = Record::default();
        let outcome = loop {
            match self.read(&mut record) {
                Ok(true) if (record.problem.is_some() || visit(&record)) && self.pinned_bytes() < bytes => {}
                Ok(is_record) => break Ok(!is_record && !matches!(&self.records, Records::Text(text) if text.is_cut_short())),
                Err(e) => break Err(e),
            }
        };
        match &mut self.records {
            Records::Text(text) => text.rewind(),
            Records::Batches(batches) => batches.rewind(),
        }
        outcome
    }

    fn pinned_bytes(&self) -> usize {
        match &self.records {
            Records::Text(text) => text.pinned_bytes(),
            Records::Batches(batches) => batches.pinned_bytes(),
        }
    }

    pub(crate) fn original<'a>(&'a mut self, record: &'a Record) -> &'a [u8] {
        match &mut self.records {
            Records::Text(text) => text.original(record),
            Records::Batches(batches) => batches.original(),
        }
    }

    pub(crate) fn bytes_read(&self) -> u64 {
        let estimate = match (&self.records, self.file_bytes) {
            (Records::Batches(batches), Some(size)) => batches.progress().map(|share| (size as f64 * share) as u64),
            _ => None,
        };
        estimate.unwrap_or_else(|| self.stored_bytes.load(Ordering::Relaxed))
    }
}

/// Parquet or Arrow, if the input or the options say so.
fn columnar_format(start: &[u8], options: &ReadOptions) -> Result<Option<Format>, Fatal> {
    let found = if start.starts_with(b"PAR1\x15") {
        Some(Format::Parquet)
    } else {
        (start.starts_with(b"ARROW1\0") || start.starts_with(&[0xFF; 4])).then_some(Format::Arrow)
    };
    match (options.format, found) {
        (Some(given), Some(found)) if given != found => {
            let name = if found == Format::Parquet { "Parquet" } else { "Arrow" };
            Err(Fatal::new(format!("the input is {name} data, not {given}")))
        }
        (Some(given @ (Format::Parquet | Format::Arrow)), _) => Ok(Some(given)),
        _ => Ok(found),
    }
}

/// The format that the extension of a name suggests. The extension of a compression is skipped.
fn format_by_name(name: &str) -> Option<Format> {
    let name = name.to_lowercase();
    let mut extensions = name.rsplit('.').skip_while(|extension| matches!(*extension, "gz" | "gzip" | "zst" | "zstd" | "bz2"));
    match extensions.next()? {
        "csv" => Some(Format::Csv),
        "tsv" | "tab" => Some(Format::Tsv),
        "json" | "jsonl" | "ndjson" => Some(Format::Ndjson),
        _ => None,
    }
}

/// Detects a text format by its content, and then by its name. It waits for few bytes if the text starts with a JSON object.
fn text_format(buffer: &mut Buffer, name: &str, options: &ReadOptions) -> Result<Format, Fatal> {
    let by_name = format_by_name(name);
    let is_object = |text: &[u8]| json::after(text, &["{", "\""]).or(json::after(text, &["{", "}"])).is_some();
    if is_object(buffer.peek(MAGIC_BYTES)?) {
        return Ok(Format::Ndjson);
    }
    let start = buffer.peek(WINDOW_BYTES)?.trim_ascii();
    let lines = || start.split(|byte| matches!(byte, b'\n' | b'\r')).filter(|line| !line.is_empty()).take(DETECTION_LINES);
    let first = lines().next().unwrap_or_default();
    let is_array = json::after(start, &["[", "{"]).or(json::after(start, &["[", "]"])).is_some();
    let is_delimited = options.separator.is_some() || !options.header.is_empty() || matches!(by_name, Some(Format::Csv | Format::Tsv));
    let has_objects = start.starts_with(b"{") || lines().any(|line| is_object(line) && line.trim_ascii_end().ends_with(b"}"));
    let has_table = !start.starts_with(b"[") && first.iter().any(|byte| b",;\t|".contains(byte)) && lines().count() > 1;
    let is_json = has_objects || start.is_empty() || (by_name == Some(Format::Ndjson) && !has_table);
    Ok(if is_array || is_object(start) || (is_json && !is_delimited) {
        Format::Ndjson
    } else if by_name == Some(Format::Tsv) && first.contains(&b'\t') {
        Format::Tsv
    } else {
        Format::Csv
    })
}

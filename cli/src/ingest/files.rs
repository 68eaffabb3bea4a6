//! The rows of several files, read one file at a time.

use super::inputs::{self, InputFile};
use super::source::{Form, Next, Original, RowSource};
use anyhow::Result;
use cluster_client::rows::json::LoadEncoder;
use common::schema::TableSpec;
use file_reader::{Numbering, ReadOptions, Reader};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// The rows of files, in order.
pub struct FileSource {
    files: std::vec::IntoIter<InputFile>,
    spec: TableSpec,
    options: ReadOptions,
    /// `first` is the number of the next file's first row.
    numbering: Option<Numbering>,
    current: Option<Reader>,
    form: Arc<Form>,
    warnings: Vec<String>,
    total: Option<u64>,
    /// Stored bytes of the files that are done.
    before: u64,
}

impl FileSource {
    /// Checks the format and header of every local file, so that a wrong one is named before anything is sent. It blocks.
    pub fn open(mut files: Vec<InputFile>, spec: &TableSpec, options: ReadOptions, numbering: Option<Numbering>) -> Result<Self> {
        for file in files.iter_mut().skip(1).filter(|file| file.is_local_file()) {
            Reader::new(file.open(&options)?, spec, numbering.clone())?;
        }
        let total = files.iter().map(|file| file.size).sum();
        let (files, spec) = (files.into_iter(), spec.clone());
        let form = Arc::default();
        let mut source = Self { files, spec, options, numbering, current: None, form, warnings: Vec::new(), total, before: 0 };
        source.advance()?;
        Ok(source)
    }

    /// Opens `paths` with the default options.
    pub fn of_paths(paths: &[PathBuf], spec: &TableSpec) -> Result<Self> {
        tokio::task::block_in_place(|| Self::open(inputs::resolve(paths)?, spec, ReadOptions::default(), None))
    }

    /// Stored bytes of all files, if known.
    pub fn total(&self) -> Option<u64> {
        self.total
    }

    /// Closes the current file and opens the next.
    fn advance(&mut self) -> Result<()> {
        self.collect_findings();
        if let Some(done) = self.current.take() {
            self.before += done.bytes_read();
            if let Some(numbering) = &mut self.numbering {
                numbering.first = done.next_number();
            }
        }
        if let Some(mut file) = self.files.next() {
            let reader = Reader::new(file.open(&self.options)?, &self.spec, self.numbering.clone())?;
            self.form = Arc::new(Form { header: reader.header().map(<[u8]>::to_vec), options: reader.reload_options().into() });
            self.current = Some(reader);
        }
        Ok(())
    }

    /// Calls `read` on the first reader that has records left.
    fn read_with(&mut self, mut read: impl FnMut(&mut Reader) -> common::Result<Next>) -> Result<Next> {
        while let Some(reader) = &mut self.current {
            match read(reader)? {
                Next::End => self.advance()?,
                next => return Ok(next),
            }
        }
        Ok(Next::End)
    }

    /// Takes the current reader's warnings, and what it has detected.
    fn collect_findings(&mut self) {
        if let Some(reader) = &mut self.current {
            *self.form.options.lock() = reader.reload_options();
            let warnings = reader.take_warnings();
            self.warnings.extend(warnings.iter().map(|warning| format!("{}: {warning}", reader.name())));
        }
    }
}

impl RowSource for FileSource {
    fn next(&mut self, row: &mut Vec<u8>) -> Result<Next> {
        self.read_with(|reader| reader.read(row))
    }

    fn next_packed(&mut self, encoder: &mut LoadEncoder) -> Result<Next> {
        self.read_with(|reader| reader.read_into(&mut *encoder))
    }

    fn next_columns(&mut self, encoder: &mut LoadEncoder, max_rows: usize) -> Range<u64> {
        self.current.as_mut().map_or(0..0, |reader| reader.read_columns(encoder, max_rows))
    }

    fn name(&self) -> &str {
        self.current.as_ref().map_or("", Reader::name)
    }

    fn position(&self) -> u64 {
        self.before + self.current.as_ref().map_or(0, Reader::bytes_read)
    }

    fn original(&mut self) -> Original {
        Original { form: self.form.clone(), text: self.current.as_mut().map(|reader| reader.original().to_vec()).unwrap_or_default() }
    }

    fn take_warnings(&mut self) -> Vec<String> {
        self.collect_findings();
        std::mem::take(&mut self.warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::io::Write;

    fn spec(text: &str) -> TableSpec {
        derived::definition::yaml::read("test.yaml", text).unwrap()
    }

    /// Each row with its line. A rejected one is null.
    fn rows(source: &mut FileSource) -> Vec<(u64, Value)> {
        let mut out = Vec::new();
        loop {
            let mut row = Vec::new();
            match source.next(&mut row).unwrap() {
                Next::Row(line) => out.push((line, serde_json::from_slice(&row).unwrap())),
                Next::Bad(line, _) => out.push((line, Value::Null)),
                Next::End => return out,
            }
        }
    }

    #[test]
    fn files_of_different_formats_follow_each_other_and_numbers_continue() {
        let dir = tempfile::tempdir().unwrap();
        let (plain, packed) = (dir.path().join("a.jsonl"), dir.path().join("b.csv.gz"));
        std::fs::write(&plain, "\u{feff}{\"a\":1}\n\n  {\"a\":2}").unwrap();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(b"a,b\r\n3,\"x\ny\"\r\n4\r\n5,z\r\n").unwrap();
        std::fs::write(&packed, gzip.finish().unwrap()).unwrap();
        let table = spec("{name: a.b, key: [n: int64], columns: {a: int64, b: string}}");
        let (files, numbering) = (inputs::resolve(&[plain, packed]).unwrap(), Numbering { column: "n".into(), first: 1 });
        let mut source = FileSource::open(files, &table, ReadOptions::default(), Some(numbering)).unwrap();
        let expected = [
            (1, json!({"n": 1, "a": 1})),
            (3, json!({"n": 2, "a": 2})),
            (2, json!({"n": 3, "a": 3, "b": "x\ny"})),
            (4, Value::Null),
            (5, json!({"n": 5, "a": 5, "b": "z"})),
        ];
        assert_eq!(rows(&mut source), expected);
        assert_eq!(Some(source.position()), source.total());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn partition_folders_of_a_path_or_a_url_become_columns() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("y=2026/c=a%2Fb");
        std::fs::create_dir_all(&folder).unwrap();
        for (name, text) in [("part-0.csv", "id\n1\n"), (".part-0.csv.crc", "x"), ("_SUCCESS", "{}")] {
            std::fs::write(folder.join(name), text).unwrap();
        }
        let table = spec("{name: a.b, key: [y: int64, id: int64], columns: {c: string}}");
        for path in [dir.path().to_owned(), folder.join("part-0.csv"), format!("file://{}", dir.path().display()).into()] {
            let mut source = FileSource::of_paths(&[path], &table).unwrap();
            assert_eq!(tokio::task::block_in_place(|| rows(&mut source)), [(2, json!({"id": 1, "y": 2026, "c": "a/b"}))]);
        }
    }

    #[test]
    fn an_unusable_file_is_named_before_any_row_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let (good, table) = (dir.path().join("good.ndjson"), spec("{name: a.b, key: [user: string]}"));
        std::fs::write(&good, "{\"user\":\"a\"}\n").unwrap();
        std::fs::write(dir.path().join("sheet.xlsx"), b"PK\x03\x04").unwrap();
        std::fs::write(dir.path().join("keyless.csv"), "usr,n\na,1\n").unwrap();
        for (name, says) in [("absent.csv", "cannot open"), ("sheet.xlsx", "ZIP"), ("keyless.csv", "'user'")] {
            let error = format!("{:#}", FileSource::of_paths(&[good.clone(), dir.path().join(name)], &table).err().unwrap());
            assert!(error.contains(name) && error.contains(says), "{error}");
        }
    }
}

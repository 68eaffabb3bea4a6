//! Schema inference for `stele table infer` and `stele ingest --create`.

use super::inputs::{self, InputFile};
use super::options::{ReadArgs, SchemaArgs};
use anyhow::{Result, ensure};
use clap::Args;
use common::schema::{KeyPartSpec, TableSpec};
use common::value::ValueType;
use file_reader::{InferOptions, Inferred, ReadOptions};
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};

/// The sample comes from at most this many files, spread evenly over the input.
const MAX_SAMPLED_FILES: usize = 16;

/// Options of `stele table infer`.
#[derive(Debug, Args)]
pub struct InferArgs {
    /// The input files, folders or object-store URLs. `-` is stdin.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// The table's name, as dataset.name [default: raw. and the first file's name].
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    schema: SchemaArgs,
    #[command(flatten)]
    read: ReadArgs,
}

/// Prints the inferred spec.
pub fn print_inferred(args: &InferArgs) -> Result<()> {
    let table = args.name.clone().unwrap_or_else(|| default_name(args.files.first().map_or(Path::new(""), PathBuf::as_path)));
    let options = args.schema.options(&table);
    show(&tokio::task::block_in_place(|| infer(&mut inputs::resolve(&args.files)?, &args.read.options(), &options))?, false)
}

/// Infers a schema from the first records of `files`, which can still be read in full afterwards. It blocks.
pub fn infer(files: &mut [InputFile], read: &ReadOptions, options: &InferOptions) -> Result<Inferred> {
    let step = files.len().div_ceil(MAX_SAMPLED_FILES).max(1);
    let mut sources: Vec<_> = files.iter_mut().step_by(step).map(|file| file.open(read)).collect::<Result<_>>()?;
    let inferred = file_reader::infer(&mut sources, options);
    files.iter_mut().step_by(step).zip(sources).for_each(|(file, source)| file.put_back(source));
    Ok(inferred?)
}

/// Prints the spec on stdout, and the warnings on stderr. `is_loading` says that this command loads the input too.
pub fn show(inferred: &Inferred, is_loading: bool) -> Result<()> {
    for warning in &inferred.warnings {
        eprintln!("warning: {warning}");
    }
    if let Some(number) = &inferred.number {
        println!("{}", number_note(number, is_loading));
    }
    print!("{}", yaml(&inferred.spec)?);
    Ok(())
}

/// The YAML comment that explains the row number column.
fn number_note(number: &str, is_loading: bool) -> String {
    if is_loading {
        format!("# The column {number:?} is added, and numbers the rows of the input.")
    } else {
        format!("# The input has no column {number:?}. Load it with --create, or with --number {number:?}.")
    }
}

/// An inferred spec as YAML, without the settings that have their defaults.
fn yaml(spec: &TableSpec) -> Result<String> {
    let (mut fields, defaults): (Map<String, Value>, Value) =
        (serde_json::from_value(serde_json::to_value(spec)?)?, serde_json::to_value(TableSpec::named(""))?);
    fields.retain(|name, value| defaults.get(name) != Some(&*value));
    if let Some(columns) = fields.get_mut("columns") {
        *columns = Value::Object(spec.columns.iter().map(|column| (column.name.clone(), Value::from(column.ty.to_string()))).collect());
    }
    Ok(derived::definition::yaml::write(&fields)?)
}

/// `Sales 2026.csv.gz` gives `raw.sales_2026`.
fn default_name(path: &Path) -> String {
    let file = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let stem = file.split('.').next().unwrap_or_default();
    let words: Vec<_> = stem.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let prefix = if words.first().is_some_and(|word| word.starts_with(|c: char| c.is_ascii_alphabetic())) { None } else { Some("data") };
    format!("raw.{:.48}", prefix.into_iter().chain(words).collect::<Vec<_>>().join("_")).trim_end_matches('_').to_owned()
}

/// Fails if `key` is given, and is not the key of the existing table.
pub fn check_key(spec: &TableSpec, key: &[String]) -> Result<()> {
    let parts: Vec<_> = spec.key.iter().filter(|part| !part.hidden).collect();
    let written = |part: &KeyPartSpec, name: &str| if part.descending { format!("{name} desc") } else { name.to_owned() };
    let letters = |text: &str| text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
    let is_part = |part: &KeyPartSpec, given: &str| {
        std::iter::once(&part.name).chain(spec.from.get(&part.name)).any(|name| letters(&written(part, name)) == letters(given))
    };
    ensure!(
        key.is_empty() || (key.len() == parts.len() && parts.iter().zip(key).all(|(part, given)| is_part(part, given))),
        "--key {}: table '{}' exists with the key ({}): leave out --key, or load into another table",
        key.join(","),
        spec.name,
        parts.iter().map(|part| written(part, &part.name)).collect::<Vec<_>>().join(", "),
    );
    Ok(())
}

/// The key of an existing table, if it is the row number that inference would add to these files. It blocks.
pub fn generated_key(spec: &TableSpec, files: &mut [InputFile], read: &ReadOptions) -> Option<String> {
    let [part] = spec.key.as_slice() else { return None };
    if part.ty != ValueType::Int64 {
        return None;
    }
    // If the input cannot be read, the load reports that.
    infer(files, read, &InferOptions::new(&spec.name)).ok()?.number.filter(|number| *number == part.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use derived::definition::Source;

    #[test]
    fn a_printed_spec_reads_back_and_its_key_is_recognised() {
        let text = "{name: a.b, key: [user_id: string, at: timestamp desc], columns: {p: 'decimal(12,2)'}, from: {user_id: Who}}";
        let spec = Source::parse("a.yaml", text).unwrap().spec;
        assert_eq!(Source::parse("b.yaml", &yaml(&spec).unwrap()).unwrap().spec, spec);
        let fits = |key: &[&str]| check_key(&spec, &key.iter().map(|part| (*part).to_owned()).collect::<Vec<_>>()).is_ok();
        assert!(fits(&[]) && fits(&["User ID", "at desc"]) && fits(&["Who", "at desc"]));
        assert!(!fits(&["user_id"]) && !fits(&["user_id", "at"]));
    }

    #[test]
    fn create_is_not_suggested_while_it_runs() {
        assert!(number_note("n", false).contains("--create") && !number_note("n", true).contains("--create"));
    }

    #[test]
    fn the_default_name_is_a_valid_table_name() {
        let names = ["x/Sales 2026.csv.gz", "2026-01.csv", "-"].map(|path| default_name(Path::new(path)));
        assert_eq!(names, ["raw.sales_2026", "raw.data_2026_01", "raw.data"]);
    }
}

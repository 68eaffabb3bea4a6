//! Column matching: the name of a field goes in, and the table column that receives it comes out.

use crate::formats::json::write_string;
use crate::messages::{Warnings, shown};
use common::schema::{Table, TableSpec};
use common::value::ValueType;
use std::collections::{HashMap, HashSet};

/// Characters of a header that an error quotes.
const QUOTED_CHARS: usize = 500;

/// A key part or a declared column.
#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) ty: ValueType,
    pub(crate) is_key: bool,
    /// Whether every row needs a value from the input.
    is_required: bool,
    /// Its `from` path.
    path: Option<String>,
}

/// What receives a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Column(usize),
    /// The field has the name of a column family. In a SQL result, it is an object of the family's cells.
    Family,
    Attribute,
}

/// A field of a header.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(crate) target: Target,
    /// The member name that is written, with its quotes and its colon.
    pub(crate) member: Vec<u8>,
}

/// The columns of a table.
#[derive(Clone, Debug)]
pub(crate) struct Columns {
    pub(crate) list: Vec<Column>,
    exact: HashMap<String, usize>,
    /// By [`fold`]. `None` if several columns have the folded name.
    folded: HashMap<String, Option<usize>>,
    families: Vec<String>,
    undeclared: Option<String>,
    /// Whether row keys are raw bytes. The server then takes a family as an object.
    pub(crate) has_raw_key: bool,
    /// The member name of the row number.
    pub(crate) number: Option<Vec<u8>>,
}

/// A name without case, spaces and punctuation.
pub(crate) fn fold(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// A member name with its quotes and its colon.
pub(crate) fn member(name: &str) -> Vec<u8> {
    let mut member = Vec::new();
    write_string(name, &mut member);
    member.push(b':');
    member
}

/// The name of the field at index `at` of a header that leaves it unnamed.
pub(crate) fn positional_name(at: usize) -> String {
    format!("column_{}", at + 1)
}

/// The names of a header, with a suffix from `_2` on for each repeated one.
pub(crate) fn distinct_names(names: &[String]) -> Vec<String> {
    let mut taken: HashSet<String> = names.iter().cloned().collect();
    let mut suffixes: HashMap<&str, usize> = HashMap::new();
    let mut distinct = Vec::with_capacity(names.len());
    for name in names {
        let (suffix, mut candidate) = (suffixes.entry(name.as_str()).or_default(), name.clone());
        *suffix += 1;
        while *suffix > 1 && !name.is_empty() {
            candidate = format!("{name}_{suffix}");
            if taken.insert(candidate.clone()) {
                break;
            }
            *suffix += 1;
        }
        distinct.push(candidate);
    }
    distinct
}

impl Columns {
    /// The columns of `spec`. The reader fills the column `numbered`.
    pub(crate) fn new(spec: &TableSpec, numbered: Option<&str>) -> Result<Self, String> {
        let column = |name: &str, ty: ValueType, is_key: bool, is_required: bool| Column {
            name: name.to_owned(),
            ty,
            is_key,
            is_required: is_required && numbered != Some(name) && !spec.constraints.get(name).is_some_and(|rule| rule.has_default()),
            path: spec.from.get(name).cloned(),
        };
        let parts = spec.unsalted_key().filter(|part| !part.hidden).map(|part| column(&part.name, part.ty, true, !part.nullable));
        let mut list: Vec<Column> = parts.chain(spec.columns.iter().map(|c| column(&c.name, c.ty, false, false))).collect();
        if spec.key.is_empty() {
            list.push(column(Table::ROW_KEY, ValueType::String, true, false));
        }
        if let Some(name) = numbered {
            match list.iter().find(|column| column.name == name).map(|column| column.ty) {
                Some(ValueType::Int64) => {}
                Some(other) => return Err(format!("cannot number rows in '{name}': it is of type {other}, and numbers need an int64")),
                None => {
                    return Err(format!("cannot number rows in '{name}': table '{}' has no key part or column of that name", spec.name));
                }
            }
        }
        let names = list.iter().enumerate().map(|(at, column)| (column.name.clone(), at));
        let paths = list.iter().enumerate().filter_map(|(at, column)| Some((column.path.clone()?, at)));
        let exact: HashMap<String, usize> = names.chain(paths).collect();
        let mut folded = HashMap::new();
        for (name, at) in exact.iter().filter(|(name, _)| numbered != Some(name.as_str())) {
            let entry = folded.entry(fold(name)).or_insert(Some(*at));
            *entry = entry.filter(|other| other == at);
        }
        folded.remove("");
        let undeclared = spec.undeclared_family().map(str::to_owned);
        let mut families = if spec.key.is_empty() { spec.family_names() } else { undeclared.iter().cloned().collect() };
        families.retain(|family| !spec.from.values().any(|path| path.split('.').next() == Some(family.as_str())));
        Ok(Self { list, exact, folded, families, undeclared, has_raw_key: spec.key.is_empty(), number: numbered.map(member) })
    }

    /// The family of undeclared attributes.
    pub(crate) fn undeclared(&self) -> Option<&str> {
        self.undeclared.as_deref()
    }

    /// The target of a field with exactly this name.
    pub(crate) fn target(&self, name: &str) -> Target {
        match self.exact.get(name) {
            Some(at) => Target::Column(*at),
            None if self.families.iter().any(|family| family == name) => Target::Family,
            None => Target::Attribute,
        }
    }

    /// The column whose name differs from `name` at most in case, spaces and punctuation.
    pub(crate) fn similar(&self, name: &str) -> Option<usize> {
        self.folded.get(&fold(name)).copied().flatten()
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.exact.get(name).copied().or_else(|| self.similar(name))
    }

    /// The first key part that a header with these names cannot fill.
    fn missing(&self, names: &[String]) -> Option<&Column> {
        let found: HashSet<usize> = names.iter().filter_map(|name| self.find(name.trim())).collect();
        let is_nested = |column: &Column| {
            let root = column.path.as_deref().and_then(|path| path.split_once('.')).map(|(root, _)| root);
            root.is_some_and(|root| names.iter().any(|name| name == root))
        };
        let mut columns = self.list.iter().enumerate();
        columns.find(|(at, column)| column.is_required && !found.contains(at) && !is_nested(column)).map(|(_, column)| column)
    }

    /// The number of columns that `names` has, or 0 if it lacks a key part.
    pub(crate) fn score(&self, names: &[String]) -> usize {
        if self.missing(names).is_some() { 0 } else { names.iter().filter(|name| self.find(name.trim()).is_some()).count() }
    }

    /// Matches a header. An exact name has priority over a similar one. `remedy` is added if a key part is missing.
    pub(crate) fn bind(&self, header: &[String], remedy: &str, warnings: &mut Warnings) -> Result<Vec<Slot>, String> {
        let distinct = distinct_names(header);
        for (at, (name, new)) in header.iter().zip(&distinct).enumerate().filter(|(_, (name, new))| name != new) {
            let (is_column, name, new) = (self.find(new).is_some(), shown(name), shown(new));
            if !is_column {
                return Err(format!("the header has '{name}' twice: rename one of the columns, or add a column '{new}' to the table"));
            }
            warnings.once_per_column("twice", at, 0, || format!("the header has '{name}' twice, so field {} is read as '{new}'", at + 1));
        }
        let header = distinct.as_slice();
        let first_unnamed = header.iter().position(String::is_empty);
        let named = |(at, name): (usize, &String)| {
            let keeps_name = !name.is_empty() || (Some(at) == first_unnamed && !self.exact.contains_key(&positional_name(at)));
            if keeps_name { name.clone() } else { positional_name(at) }
        };
        let names: Vec<String> = header.iter().enumerate().map(named).collect();
        // An empty input has no header, and no rows.
        if let Some(column) = self.missing(&names).filter(|_| !names.is_empty()) {
            let alternative = column.path.as_ref().map_or_else(String::new, |path| format!(" or '{path}'"));
            let (name, found) = (&column.name, header.join(", "));
            return Err(format!(
                "the header has no '{name}'{alternative}, which is part of the key: it has {found:.QUOTED_CHARS$}{remedy}"
            ));
        }
        let taken: HashSet<usize> = names.iter().filter_map(|name| self.exact.get(name).copied()).collect();
        let (mut slots, mut renamed, mut claims) = (Vec::new(), Vec::new(), HashMap::new());
        for name in &names {
            slots.push(match (self.target(name), self.similar(name).filter(|at| !taken.contains(at))) {
                (Target::Attribute, Some(at)) => {
                    let column = &self.list[at].name;
                    if let Some(other) = claims.insert(at, name) {
                        return Err(format!("the header has '{column}' twice, as '{}' and '{}': rename one", shown(other), shown(name)));
                    }
                    renamed.push(format!("'{name}' as '{column}'"));
                    Slot { target: Target::Column(at), member: member(column) }
                }
                // The server takes a name with a dot for a path.
                (Target::Column(at), _) if name.contains('.') => Slot { target: Target::Column(at), member: member(&self.list[at].name) },
                (target, _) => Slot { target, member: member(name) },
            });
        }
        if !renamed.is_empty() {
            let renamed = renamed.join(", ");
            warnings.once("renamed", 0, || format!("header names are matched to similar columns: {renamed:.QUOTED_CHARS$}"));
        }
        Ok(slots)
    }
}

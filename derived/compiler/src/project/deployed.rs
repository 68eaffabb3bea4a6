//! Deployed definitions: a compiled definition and its deployed counterparts go in, and the artifact to deploy comes out.
//!
//! A definition that computes the rows of a counterpart keeps that one's fingerprint, and so its rows.

use crate::artifact::{Artifact, Expired, OutputWindow, Strategy, is_current, notice, unnamed_version};
use crate::compile::{InputTable, has_same_embedded_tests};
use crate::definition::Definition;
use crate::definition::problem::Problem;
use crate::definition::row_test::RowTest;
use crate::time::window::WindowSpec;
use common::schema::{KeyPartSpec, Table};
use common::value::ValueType;
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use protocol::catalog::Catalog;
use protocol::environment::{NEXT, PRODUCTION, split};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The deployed definitions against which a project is compiled in one environment. The default has none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Deployed {
    /// By table name. The environment's definition comes before production's.
    definitions: BTreeMap<String, Vec<Counterpart>>,
    /// The definitions of production, which definitions of another origin can read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    serving: BTreeMap<String, Arc<protocol::catalog::Definition>>,
}

/// The fields of a deployed [`Artifact`] that compilation reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Counterpart {
    sql: String,
    #[serde(default)]
    revision: u32,
    #[serde(default = "unnamed_version")]
    sql_version: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    difference: Option<String>,
    fingerprint: String,
    #[serde(default)]
    compiled_fingerprint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    structure: Option<String>,
    columns: Vec<TypedName>,
    #[serde(default)]
    source: String,
    #[serde(default)]
    tests: Vec<RowTest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expired: Option<Expired>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    window: Option<OutputWindow>,
    #[serde(default)]
    spec: RowKey,
    #[serde(skip)]
    environment: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct RowKey {
    key: Vec<KeyPartSpec>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct TypedName {
    name: String,
    ty: ValueType,
}

impl Deployed {
    /// The definitions of `environment` and of production. For production (`""` or `prod`), they include the replacements being built.
    #[must_use]
    pub fn of(catalog: &Catalog, environment: &str) -> Self {
        Self::among(catalog, environment, catalog.definitions.keys())
    }

    /// As [`Self::of`], for the definitions that are wanted by their names in the catalog.
    #[must_use]
    pub fn among<'a>(catalog: &Catalog, environment: &str, names: impl Iterator<Item = &'a String>) -> Self {
        let wanted: Vec<_> = names.filter_map(|name| catalog.definitions.get(name)).collect();
        let own = if environment.is_empty() || environment == PRODUCTION { NEXT } else { environment };
        let mut definitions = BTreeMap::<String, Vec<Counterpart>>::new();
        for place in [own, ""] {
            for definition in wanted.iter().filter(|definition| definition.environment() == place) {
                // A document that does not decode cannot run either, and an apply replaces it.
                if let Ok(counterpart) = serde_json::from_str::<Counterpart>(&definition.document) {
                    definitions
                        .entry(split(&definition.name).1)
                        .or_default()
                        .push(Counterpart { environment: place.to_owned(), ..counterpart });
                }
            }
        }
        let serving = wanted.into_iter().filter(|definition| definition.environment().is_empty());
        Self { definitions, serving: serving.map(|definition| (definition.name.clone(), definition.clone())).collect() }
    }

    /// Limits the definitions that [`Self::serving`] finds.
    pub fn retain_serving(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.serving.retain(|name, _| is_kept(name));
    }

    /// The definition that serves in production under this name.
    #[must_use]
    pub fn serving(&self, name: &str) -> Option<Artifact> {
        Artifact::from_document(&self.serving.get(name)?.document).ok()
    }

    /// See [`Artifact::repair_notice`]. A table whose replacement is already deployed has none.
    pub(super) fn repair_notice(&self, table: &str) -> Option<String> {
        let old = self.definitions.get(table)?.first()?;
        old.is_outdated().then(|| notice(old.difference.as_deref(), &old.environment, old.window.is_some()))
    }

    /// Whether the table is deployed with this SQL as written, and with the same tests embedded in it.
    pub(super) fn embeds_tests(&self, definition: &Definition, source: &str) -> bool {
        let is_same = |old: &Counterpart| has_same_embedded_tests(definition, &old.tests) && is_same_text(&old.source, source);
        self.counterparts(definition).iter().any(is_same)
    }

    /// The windows of the table, if it is deployed with `expired: keep`.
    pub(super) fn totals_window(&self, definition: &Definition) -> Option<WindowSpec> {
        let old = self.counterparts(definition).iter().rfind(|old| old.expired == Some(Expired::Keep))?;
        Some(old.window.as_ref()?.windows.clone().into())
    }

    /// The deployed definitions of the same table, under its name or else its previous name.
    pub(super) fn counterparts(&self, definition: &Definition) -> &[Counterpart] {
        let found = self.definitions.get(&definition.name).or_else(|| self.definitions.get(definition.renamed_from.as_ref()?));
        found.map(Vec::as_slice).unwrap_or_default()
    }
}

impl Counterpart {
    fn is_outdated(&self) -> bool {
        !is_current(self.revision, self.sql_version)
    }

    /// Whether `artifact`, as the compiler made it, computes the rows of this definition.
    fn has_rows_of(&self, artifact: &Artifact) -> bool {
        let has_same_details = *self.compiled_fingerprint.as_ref().unwrap_or(&self.fingerprint) == artifact.fingerprint;
        // The same words have the same details, even if they were hashed in another way.
        let has_same_words = || self.sql == artifact.sql || words(&self.sql).is_some_and(|old| words(&artifact.sql) == Some(old));
        !self.is_outdated() && self.structure == artifact.structure && (has_same_details || has_same_words())
    }
}

/// A compiled definition.
#[derive(Clone, Debug)]
pub(super) struct Resolved {
    pub artifact: Arc<Artifact>,
    /// Its table, as downstream definitions see it.
    pub table: Arc<InputTable>,
}

impl Resolved {
    /// Takes over the fingerprint and the layout of a counterpart that has the same rows.
    pub fn keeping_rows(mut self, deployed: &[Counterpart]) -> Result<Self, Problem> {
        let same_rows = deployed.iter().find(|old| old.has_rows_of(&self.artifact));
        if let Some(old) = same_rows.filter(|old| old.fingerprint != self.artifact.fingerprint) {
            let artifact = Arc::make_mut(&mut self.artifact);
            artifact.compiled_fingerprint = Some(std::mem::replace(&mut artifact.fingerprint, old.fingerprint.clone()));
            self.keep_layout(old)?;
        }
        Ok(self)
    }

    /// Keeps the deployed row key, whose encoding depends on the inferred nullability, and the deployed order of the columns.
    fn keep_layout(&mut self, old: &Counterpart) -> Result<(), Problem> {
        let has_other_key = self.artifact.spec.key != old.spec.key && self.artifact.has_key_like(&old.spec.key);
        let position = |name: &str| old.columns.iter().position(|column| column.name == name).unwrap_or(usize::MAX);
        let has_other_order =
            self.artifact.strategy != Strategy::View && !self.artifact.columns.is_sorted_by_key(|column| position(&column.name));
        if has_other_key || has_other_order {
            let (artifact, table) = (Arc::make_mut(&mut self.artifact), &mut Arc::make_mut(&mut self.table).table);
            if has_other_key {
                artifact.spec.key.clone_from(&old.spec.key);
            }
            if has_other_order {
                artifact.columns.sort_by_key(|column| position(&column.name));
                artifact.spec.columns.sort_by_key(|column| position(&column.name));
            }
            *table = Table::create(table.id, table.kind, artifact.spec.clone()).map_err(|e| Problem::in_file(&artifact.file, e.message))?;
        }
        Ok(())
    }
}

/// Whether two queries differ only in layout, comments, the case of unquoted words, and the columns added for data tests.
fn is_same_text(a: &str, b: &str) -> bool {
    a == b || words(a).zip(words(b)).is_some_and(|(a, b)| without_tests(&a) == without_tests(&b))
}

fn words(sql: &str) -> Option<Vec<String>> {
    let tokens = Tokenizer::new(&GenericDialect {}, sql).tokenize().ok()?;
    let word = |token: Token| match token {
        Token::Whitespace(_) => None,
        Token::Word(word) if word.quote_style.is_none() => Some(word.value.to_ascii_lowercase()),
        other => Some(other.to_string()),
    };
    Some(tokens.into_iter().filter_map(word).collect())
}

/// Removes the `SELECT _q.*, … FROM (…) AS _q` that the compiler wraps around a query for data tests.
fn without_tests(mut words: &[String]) -> &[String] {
    while words.iter().take(4).eq(["select", "_q", ".", "*"]) {
        let Some(inner) = subquery_in_from(words) else { break };
        words = inner;
    }
    words
}

fn subquery_in_from(words: &[String]) -> Option<&[String]> {
    let (mut depth, mut start) = (0_usize, None);
    for (at, word) in words.iter().enumerate() {
        match word.as_str() {
            "from" if depth == 0 => start = Some(at + 2),
            "(" => depth += 1,
            ")" => {
                depth = depth.checked_sub(1)?;
                if let (0, Some(start)) = (depth, start) {
                    return words.get(start..at);
                }
            }
            _ => {}
        }
    }
    None
}

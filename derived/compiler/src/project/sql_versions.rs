//! SQL version selection: a definition and its deployed counterparts go in, and the artifact of the right [`SqlVersion`] comes out.
//!
//! The first rule that applies decides the version:
//!
//! 1. The key `sql_version` of the definition, or else of `stele.yaml`.
//! 2. The version of a deployed counterpart with the same SQL.
//! 3. Version 2.
//!
//! If a table changes only its version, and that changes no values and no types, it keeps its deployed fingerprint and so its rows.
//! So does a table of an earlier compiler revision, unless its [`Review`] has a defect. Then it always gets another fingerprint.

use crate::artifact::{Artifact, Expired, OutputWindow, Review, Strategy, first_sql_version};
use crate::compile::{InputTable, has_same_embedded_tests, repair_fingerprint};
use crate::definition::Definition;
use crate::definition::problem::Problem;
use crate::definition::row_test::RowTest;
use crate::time::window::WindowSpec;
use common::schema::{KeyPartSpec, Table};
use common::value::ValueType;
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use protocol::catalog::Catalog;
use protocol::environment::{NEXT, PRODUCTION, name_in, split};
use serde::{Deserialize, Serialize};
use sql_dialect::SqlVersion::{self, V1, V2};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The deployed definitions that decide the SQL versions of a project in one environment. The default has none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Deployed {
    /// By table name. The environment's definition comes before production's.
    definitions: BTreeMap<String, Vec<Counterpart>>,
    /// The definitions of production, which definitions of another origin can read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    serving: BTreeMap<String, Arc<protocol::catalog::Definition>>,
}

/// The fields of a deployed [`Artifact`] that version selection reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Counterpart {
    sql: String,
    #[serde(default = "first_sql_version")]
    pub sql_version: SqlVersion,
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
    #[serde(default, skip_serializing)]
    spec: RowKey,
    #[serde(skip)]
    environment: String,
    /// Present if an earlier revision has compiled it.
    #[serde(skip)]
    review: Option<Arc<Review>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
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

    /// The names of its definitions in the catalog.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.definitions.iter().flat_map(|(name, all)| all.iter().map(|old| name_in(&old.environment, name))).collect()
    }

    /// Adds the review of one of [`Self::names`]. A plan needs those of all definitions of earlier revisions.
    pub fn add_review(&mut self, name: &str, review: Arc<Review>) {
        let (environment, table) = split(name);
        if let Some(old) = self.definitions.get_mut(&table).into_iter().flatten().find(|old| old.environment == environment) {
            old.review = Some(review);
        }
    }

    /// See [`Review::notice`]. A table whose replacement is already deployed has none.
    pub(super) fn repair_notice(&self, table: &str) -> Option<String> {
        let old = self.definitions.get(table)?.first()?;
        old.review.as_ref()?.notice(&old.environment)
    }

    /// A note for a table that may lack an edit of its SQL, because its fingerprint did not cover that part.
    /// The present SQL cannot rule that out, since the edit may have removed the part.
    pub(super) fn missed_edit_note(&self, table: &str) -> Option<String> {
        let review = self.definitions.get(table)?.first()?.review.as_ref()?;
        (review.artifact.is_outdated() && review.defects.is_empty() && !review.artifact.spec.is_view()).then(|| {
            format!("the release that built it ignored edits of parentheses, table functions and `unnest`: check it once with `stele derived verify --recompute {table}`; any edit of its definition ends this note")
        })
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
    /// Whether `artifact`, as the compiler made it, has the plan and the settings of this definition.
    fn is_compiled_as(&self, artifact: &Artifact) -> bool {
        let is_ambiguous = self.review.as_ref().is_some_and(|review| review.has_ambiguous_fingerprint);
        let displays_alike = !is_ambiguous && *self.compiled_fingerprint.as_ref().unwrap_or(&self.fingerprint) == artifact.fingerprint;
        let is_same = match self.structure {
            // The structure omits rare attributes, which only another SQL text can change.
            Some(_) => {
                self.structure == artifact.structure && (displays_alike || (self.sql == artifact.sql && self.spec.key == artifact.spec.key))
            }
            None => displays_alike && (self.sql == artifact.sql || misleading_words(&self.sql) == misleading_words(&artifact.sql)),
        };
        is_same
            || self.review.as_ref().is_some_and(|review| review.key == artifact.spec.key && is_same_definition(&review.artifact, artifact))
    }

    fn has_defects(&self) -> bool {
        self.review.as_ref().is_some_and(|review| !review.defects.is_empty())
    }
}

/// Whether two artifacts have the same SQL and settings, and read the same columns. Their plans may be of different revisions.
fn is_same_definition(a: &Artifact, b: &Artifact) -> bool {
    (a.sql == b.sql || words(&a.sql).is_some_and(|a| words(&b.sql) == Some(a)))
        && (a.sql_version, &a.strategy, &a.window, &a.unique) == (b.sql_version, &b.strategy, &b.window, &b.unique)
        && (&a.driver, &a.conditions) == (&b.driver, &b.conditions)
        && a.declared_reaches().eq(b.declared_reaches())
        && a.columns.len() == b.columns.len()
        && a.columns.iter().all(|old| b.columns.iter().any(|new| (&old.name, old.ty, &old.from) == (&new.name, new.ty, &new.from)))
}

/// The literals and names that can imitate the display of a plan, or that it abbreviates.
fn misleading_words(sql: &str) -> Option<Vec<String>> {
    let is_misleading = |word: &String| word.len() > 1 && word.trim_matches('"').contains(['"', ',', '\n', '\\']);
    Some(words(sql)?.into_iter().filter(is_misleading).collect())
}

/// A definition, compiled under one version.
#[derive(Clone, Debug)]
pub(super) struct Resolved {
    pub artifact: Arc<Artifact>,
    /// Its table, as downstream definitions see it.
    pub table: Arc<InputTable>,
    /// Under version 1, the constructs that version 2 evaluates differently.
    pub corrections: BTreeSet<&'static str>,
}

impl Resolved {
    fn set_fingerprint(&mut self, fingerprint: String) {
        let artifact = Arc::make_mut(&mut self.artifact);
        artifact.compiled_fingerprint.get_or_insert(std::mem::replace(&mut artifact.fingerprint, fingerprint));
    }

    /// Keeps the deployed row key, whose encoding depends on the nullability that its revision has inferred. Also keeps the deployed order
    /// of the columns, because revisions expand `*` over a natural join differently.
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

/// Compiles one definition under either version.
pub(super) trait Versions {
    /// The definition under `version`. Results are cached, so repeated calls are cheap.
    fn compile(&mut self, version: SqlVersion) -> Result<Resolved, Problem>;

    /// The corrections of other SQL over the same inputs. They are empty if that SQL is no longer valid.
    fn corrections(&mut self, sql: &str) -> BTreeSet<&'static str>;
}

/// Compiles a definition with the rendered `sql` under the right version. Also returns a note for its author, if the version matters.
pub(super) fn select(
    sql: &str,
    requested: Option<SqlVersion>,
    deployed: &[Counterpart],
    versions: &mut impl Versions,
) -> Result<(Resolved, Option<String>), Problem> {
    let version = requested.or_else(|| inherited(sql, deployed, versions)).unwrap_or_default();
    let deployed_v1 = deployed.iter().find(|old| old.sql_version.is_v1());
    let mut resolved = versions.compile(version).map_err(|mut problem| {
        let other = if version.is_v1() { V2 } else { V1 };
        if requested.is_none() && deployed_v1.is_some() && versions.compile(other).is_ok() {
            problem.message += &format!(" (under SQL version {version}; the definition is valid with `sql_version: {other}`)");
        }
        problem
    })?;
    let note = match (version, deployed_v1) {
        (V1, _) if requested.is_none() => staying_note(&resolved, versions),
        (V2, Some(old)) => Some(moving_note(old, &resolved, requested.is_some(), versions)),
        _ => None,
    };
    let same_rows = deployed.iter().find(|old| !old.has_defects() && has_same_rows(old, &resolved, versions));
    if let Some(old) = same_rows.filter(|old| old.fingerprint != resolved.artifact.fingerprint) {
        resolved.set_fingerprint(old.fingerprint.clone());
        resolved.keep_layout(old)?;
    }
    // Its document stays as it is.
    if same_rows.is_some_and(|old| old.structure.is_none()) {
        Arc::make_mut(&mut resolved.artifact).structure = None;
    }
    let has_other_rows = |old: &Counterpart| old.has_defects() || (same_rows.is_none() && old.sql_version == version);
    if deployed.iter().any(|old| has_other_rows(old) && old.fingerprint == resolved.artifact.fingerprint) {
        resolved.set_fingerprint(repair_fingerprint(&resolved.artifact.fingerprint));
    }
    Ok((resolved, note))
}

/// The version of the first counterpart with the same SQL.
fn inherited(sql: &str, deployed: &[Counterpart], versions: &mut impl Versions) -> Option<SqlVersion> {
    if !deployed.iter().any(|old| old.sql_version.is_v1()) {
        return None;
    }
    // The fingerprint also ignores differences such as redundant parentheses.
    let same = deployed
        .iter()
        .find(|old| is_same_text(&old.sql, sql) || versions.compile(old.sql_version).is_ok_and(|new| old.is_compiled_as(&new.artifact)));
    same.map(|old| old.sql_version)
}

/// Whether the rows that `old` has computed are those that `new` would compute.
fn has_same_rows(old: &Counterpart, new: &Resolved, versions: &mut impl Versions) -> bool {
    if old.sql_version == new.artifact.sql_version {
        return old.is_compiled_as(&new.artifact);
    }
    let Ok(before) = versions.compile(old.sql_version) else { return false };
    let (a, b) = (&before.artifact, &new.artifact);
    old.is_compiled_as(a)
        && before.corrections.is_empty()
        && new.corrections.is_empty()
        && types(a).eq(types(b))
        && (&a.spec, &a.strategy, &a.window, &a.driver) == (&b.spec, &b.strategy, &b.window, &b.driver)
        && a.inputs.iter().map(|input| (&input.name, &input.reach)).eq(b.inputs.iter().map(|input| (&input.name, &input.reach)))
}

fn staying_note(current: &Resolved, versions: &mut impl Versions) -> Option<String> {
    Some(match versions.compile(V2) {
        Ok(latest) => {
            let differences = differences(&current.corrections, types(&current.artifact), &latest.artifact)?;
            format!("stays on SQL version 1; version 2 {differences}; set `sql_version: 2` to rebuild the table under it")
        }
        Err(problem) => format!("stays on SQL version 1; version 2 rejects it ({}); fix that, and set `sql_version: 2`", problem.message),
    })
}

fn moving_note(old: &Counterpart, new: &Resolved, is_requested: bool, versions: &mut impl Versions) -> String {
    let differences = match versions.compile(V1) {
        Ok(before) => differences(&before.corrections, types(&before.artifact), &new.artifact),
        Err(_) => {
            let columns = old.columns.iter().map(|column| (column.name.as_str(), column.ty));
            differences(&versions.corrections(&old.sql), columns, &new.artifact)
        }
    };
    match differences {
        None => "moves to SQL version 2, which changes none of its values or types".to_owned(),
        Some(differences) if is_requested => format!("moves to SQL version 2, which {differences}"),
        Some(differences) => format!("moves to SQL version 2, which {differences}; set `sql_version: 1` to prevent that"),
    }
}

fn types(artifact: &Artifact) -> impl Iterator<Item = (&str, ValueType)> {
    artifact.columns.iter().map(|column| (column.name.as_str(), column.ty))
}

/// The effects of version 2, as the predicate of a sentence. `None` if it has none.
fn differences<'a>(corrections: &BTreeSet<&str>, before: impl Iterator<Item = (&'a str, ValueType)>, after: &Artifact) -> Option<String> {
    let retyped = before.filter_map(|(name, was)| {
        let (_, is) = types(after).find(|(other, is)| *other == name && *is != was)?;
        Some(format!("column '{name}' from {was} to {is}"))
    });
    let (corrected, retyped) = (corrections.iter().copied().collect::<Vec<_>>(), retyped.collect::<Vec<_>>());
    let parts = [
        (!corrected.is_empty()).then(|| format!("corrects its results ({})", corrected.join("; "))),
        (!retyped.is_empty()).then(|| format!("changes {}", retyped.join(", "))),
    ];
    parts.into_iter().flatten().reduce(|first, second| format!("{first} and {second}"))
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

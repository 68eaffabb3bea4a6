//! The state of one execution that functions use: catalog objects, settings, compiled patterns and the resource budget.

use crate::catalog::layout::PG_CATALOG;
use crate::catalog::objects::{Class, Objects};
use crate::error::{Error, Result};
use crate::identifier;
use crate::limits::{Budget, PATTERN_BYTES};
use crate::session::TEMPORARY_SCHEMA;
use crate::session::{Session, SettingChange};
use common::Reason;
use foldhash::HashMap;
use regex::{Regex, RegexBuilder};

const MAX_CACHED_PATTERNS: usize = 64;
/// A match cannot be interrupted, and its time grows with the size of the compiled pattern.
const MAX_COMPILED_BYTES: usize = 256 << 10;

pub(crate) struct Context<'a> {
    pub(super) objects: &'a Objects,
    pub session: &'a Session,
    pub budget: Budget<'a>,
    pub changed_settings: Vec<SettingChange>,
    pub warnings: Vec<String>,
    /// The schemas of `search_path` that exist.
    pub(super) search_path: Vec<String>,
    patterns: HashMap<String, Regex>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(objects: &'a Objects, session: &'a Session) -> Self {
        let listed = identifier::split(session.setting("search_path").unwrap_or("public"), ',');
        let listed = listed.into_iter().map(|schema| if schema == "$user" { objects.identity.user.clone() } else { schema });
        let search_path = listed.filter(|schema| objects.schemas.contains_key(schema)).collect();
        let budget = Budget::new(&session.cancelled);
        Self { objects, session, budget, changed_settings: Vec::new(), warnings: Vec::new(), search_path, patterns: HashMap::default() }
    }

    /// The search path, which begins with the temporary schema, and with `pg_catalog` unless it names that schema elsewhere.
    pub(super) fn effective_path(&self) -> impl Iterator<Item = &str> {
        let implicit = self.search_path.iter().all(|schema| schema != PG_CATALOG).then_some(PG_CATALOG);
        self.session.setting(TEMPORARY_SCHEMA).into_iter().chain(implicit).chain(self.search_path.iter().map(String::as_str))
    }

    /// Finds a class by a name as SQL spells it.
    pub(super) fn find_class(&self, text: &str) -> Option<&'a Class> {
        match identifier::split(text, '.').as_slice() {
            [name] => self.search(name),
            [schema, name] if schema == "pg_temp" => self.objects.find(self.session.setting(TEMPORARY_SCHEMA)?, name),
            [schema, name] | [_, schema, name] => self.objects.find(schema, name),
            _ => None,
        }
    }

    fn search(&self, name: &str) -> Option<&'a Class> {
        self.effective_path().find_map(|schema| self.objects.find(schema, name))
    }

    /// Whether the unqualified name resolves to the class.
    pub(super) fn is_visible(&self, class: &Class) -> bool {
        self.search(&class.name).is_some_and(|found| found.oid == class.oid)
    }

    pub(super) fn class_name(&self, class: &Class) -> String {
        if self.is_visible(class) { identifier::quote(&class.name) } else { class.qualified_name() }
    }

    /// The compiled `pattern`, for a search in `text`.
    pub(super) fn regex(&mut self, text: &str, pattern: &str, ignore_case: bool) -> Result<&Regex> {
        PATTERN_BYTES.check(text.len() + pattern.len())?;
        let source = [if ignore_case { "(?si)" } else { "(?s)" }, pattern].concat();
        if !self.patterns.contains_key(&source) {
            self.budget.check()?;
            let compiled = RegexBuilder::new(&source).size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_COMPILED_BYTES).build();
            let compiled =
                compiled.map_err(|e| Error::new(Reason::InvalidRegularExpression, format!("invalid regular expression: {e}")))?;
            if self.patterns.len() == MAX_CACHED_PATTERNS {
                self.patterns.clear();
            }
            self.patterns.insert(source.clone(), compiled);
        }
        Ok(&self.patterns[&source])
    }
}

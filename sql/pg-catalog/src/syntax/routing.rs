//! Statement routing: decides from the relations and functions of a query whether it is a catalog query.

use super::{names, tokens};
use crate::catalog::layout;
use crate::error::{Error, Result};
use crate::limits::STATEMENT_BYTES;
use crate::{functions, types};
use common::Reason;
use foldhash::HashSet;
use sqlparser::ast::{Expr, Query, TableFactor, Visit, Visitor};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::convert::Infallible;
use std::ops::ControlFlow;

/// A cheap test that spares most other statements a second parse.
pub(crate) fn may_be_catalog_query(sql: &str) -> bool {
    let is_telling = |word: &str| {
        let is_alias_type = || word.starts_with("reg") && types::named(word).is_some();
        word.starts_with("pg_") || word == "oid" || layout::is_system_schema(word) || functions::is_system(word) || is_alias_type()
    };
    sql.len() <= STATEMENT_BYTES.0 && sql.to_ascii_lowercase().split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(is_telling)
}

/// The catalog query for `pg_dump`'s read of a sequence, which is no table here.
pub(crate) fn sequence_query(sql: &str) -> Option<String> {
    let name = sql.strip_prefix("SELECT last_value, is_called FROM ")?;
    name.trim_end_matches(|c: char| c == '"' || c.is_ascii_digit()).ends_with("_seq").then(|| {
        format!(
            "SELECT coalesce(last_value, start_value) AS last_value, last_value IS NOT NULL AS is_called FROM pg_catalog.pg_sequences \
             WHERE to_regclass(quote_ident(schemaname) || '.' || quote_ident(sequencename)) = '{}'::regclass",
            name.replace('\'', "''")
        )
    })
}

/// Whether a query that does not parse was meant for the catalogs.
pub(super) fn selects_from_catalog(tokens: &[TokenWithSpan]) -> bool {
    let is_catalog = |name: String| layout::is_system_schema(&name) || layout::find(&[name]).is_some();
    let reads_catalog = |pair: &[TokenWithSpan]| {
        tokens::keyword(&pair[0].token) == Keyword::FROM
            && matches!(&pair[1].token, Token::Word(name) if is_catalog(name.value.to_lowercase()))
    };
    let is_query = tokens.first().is_some_and(|first| matches!(tokens::keyword(&first.token), Keyword::SELECT | Keyword::WITH));
    is_query && tokens.windows(2).any(reads_catalog)
}

/// `None` if the query is not a catalog query. Otherwise, whether it reads a catalog relation.
pub(super) fn reads_catalogs(query: &Query) -> Option<Result<bool>> {
    let mut found = References::default();
    #[expect(clippy::disallowed_methods, reason = "this crate has one visitor, and does not import the dialect")]
    let ControlFlow::Continue(()) = query.visit(&mut found);
    match (found.catalog, found.table) {
        (Some(catalog), Some(table)) => {
            let message = format!("one query cannot read both the system catalog {catalog} and the table {table}: use two queries");
            Some(Err(Error::new(Reason::FeatureNotSupported, message)))
        }
        (Some(_), None) => Some(Ok(true)),
        (None, None) if found.calls_system_function => Some(Ok(false)),
        (None, _) => None,
    }
}

#[derive(Default)]
struct References {
    cte_names: HashSet<String>,
    catalog: Option<String>,
    table: Option<String>,
    calls_system_function: bool,
}

impl References {
    fn add_relation(&mut self, parts: &[String]) {
        match parts {
            [name] if self.cte_names.contains(name) => {}
            [.., schema, _] if layout::is_system_schema(schema) => self.catalog = Some(parts.join(".")),
            _ if layout::find(parts).is_some() => self.catalog = Some(parts.join(".")),
            _ => self.table = Some(parts.join(".")),
        }
    }
}

impl Visitor for References {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        self.cte_names.extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| names::fold(&cte.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        match factor {
            TableFactor::Table { name, args: None, .. } => self.add_relation(&names::parts(name)),
            TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
                let name = names::unqualified(name);
                self.calls_system_function |= functions::is_system(&name) || layout::of_function(&name).is_some();
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        self.calls_system_function |= match expr {
            Expr::Function(call) => functions::is_system(&names::unqualified(&call.name)),
            Expr::Identifier(name) => names::is_keyword_function(name),
            Expr::Cast { data_type, .. } => types::parse(&data_type.to_string())
                .map(|ty| types::element_of(ty).unwrap_or(ty))
                .is_some_and(|ty| ty == types::OID || types::is_oid_alias(ty)),
            _ => false,
        };
        ControlFlow::Continue(())
    }
}

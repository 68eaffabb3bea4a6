//! `RETURNING`: the images of the changed rows go in, and the statement's result comes out.
//!
//! A column of `FROM` or `USING` is *carried*: the query that finds a row also selects that column, and it joins the row's image.

use super::relation::Relation;
use super::selects::check_size;
use super::state::Executor;
use crate::host::Query;
use crate::limits::MAX_VALUES;
use crate::rows::batch_of;
use crate::syntax::{Body, Kind, Token, Verb, quoted_name, tokens};
use crate::values::{array_bytes, from_arrow};
use bytes::Bytes;
use common::row::Row;
use common::{Reason, Result};
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, new_empty_array};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{Field, FieldRef, Schema, SchemaRef};
use query::client::keyed_schema;
use std::collections::BTreeSet;
use std::sync::Arc;

enum Item {
    /// A column of the target by its position, and its name in the result.
    Column(usize, String),
    /// All columns of `FROM` or `USING`.
    Source,
    Expression(String),
}

pub(super) struct Returning<'a> {
    relation: Relation<'a>,
    schema: SchemaRef,
    items: Vec<Item>,
    /// The carried columns that items name.
    named: Vec<String>,
    /// All carried columns, with their positions in the result of the query that finds the rows.
    carried: Vec<(usize, FieldRef)>,
    rows: Vec<(Row, Vec<ArrayRef>)>,
    bytes: usize,
    /// The result for `rows`, once it is evaluated.
    result: Option<RecordBatch>,
}

fn carried_name(at: usize) -> String {
    format!("#carried{at}")
}

impl<'a> Returning<'a> {
    /// `None` if the statement has no such clause.
    pub(super) fn of(relation: Relation<'a>) -> Result<Option<Self>> {
        if !relation.dml.returns_rows() {
            return Ok(None);
        }
        let (items, named, carried, rows, bytes, result) = Default::default();
        let mut returning = Self { relation, schema: relation.table.arrow_schema(), items, named, carried, rows, bytes, result };
        relation.dml.returning.iter().try_for_each(|item| returning.add_item(item))?;
        Ok(Some(returning))
    }

    fn add_item(&mut self, text: &str) -> Result<()> {
        let tokens: Vec<_> = tokens(text).take_while(|token| token.kind != Kind::End).take(MAX_VALUES).collect();
        if tokens.len() + self.items.len() >= MAX_VALUES {
            return Err(Reason::StatementTooComplex.error("the list of RETURNING is too long: return fewer values"));
        }
        let is_join = matches!(&self.relation.dml.body, Body::Modify(modify, _) if modify.source.is_some());
        let is_merge = self.relation.dml.verb == Verb::Merge;
        let (column, alias) = match self.unqualified(&tokens) {
            [_] if text == "*" && is_merge => {
                return Err(Reason::FeatureNotSupported.error("MERGE returns only columns of its target: write RETURNING target.*"));
            }
            [star] if star.is("*") => {
                self.items.extend(self.schema.fields().iter().enumerate().map(|(at, field)| Item::Column(at, field.name().clone())));
                self.items.extend((is_join && text == "*").then_some(Item::Source));
                return Ok(());
            }
            [column] => (column.name(), column.name()),
            [column, keyword, alias] if keyword.is("as") => (column.name(), alias.name()),
            _ => (None, None),
        };
        let item = match column.and_then(|name| Some(self.schema.fields().find(&name)?.0)).zip(alias) {
            Some((at, name)) => Item::Column(at, name),
            None if is_join && !is_merge && !tokens.iter().any(|token| token.is("select")) => Item::Expression(self.carry(text, &tokens)),
            None => Item::Expression(text.to_owned()),
        };
        self.items.push(item);
        Ok(())
    }

    /// The tokens after a leading name of the target.
    fn unqualified<'t, 's>(&self, tokens: &'t [Token<'s>]) -> &'t [Token<'s>] {
        let after = |tokens: &'t [Token<'s>], name: &str| match tokens {
            [first, dot, rest @ ..] if dot.is(".") && first.name().as_deref() == Some(name) => Some(rest),
            _ => None,
        };
        let (dataset, name) = self.relation.names();
        let rest = match &self.relation.dml.alias {
            Some(alias) => after(tokens, alias),
            None => after(tokens, dataset).and_then(|rest| after(rest, name)).or_else(|| after(tokens, name)),
        };
        rest.unwrap_or(tokens)
    }

    /// Replaces the columns that are qualified with another table than the target by carried ones.
    fn carry(&mut self, text: &str, tokens: &[Token<'_>]) -> String {
        let (mut out, mut copied, mut at) = (String::new(), 0, 0);
        while at < tokens.len() {
            let parts = tokens[at + 1..].as_chunks::<2>().0.iter().take_while(|pair| pair[0].is(".") && pair[1].name().is_some()).count();
            let (path, first, last) = (&tokens[at..=at + 2 * parts], tokens[at], tokens[at + 2 * parts]);
            let is_column =
                (at == 0 || !tokens[at - 1].is("::")) && tokens.get(at + path.len()).is_none_or(|next| !next.is("(") && !next.is("."));
            let is_table = parts > 0 && first.name().is_some_and(|name| self.schema.fields().find(&name).is_none());
            if is_column && is_table && self.unqualified(path).len() == path.len() {
                let name = quoted_name(&carried_name(self.named.len()));
                self.named.push(format!("{} as {name}", &text[first.start..last.end()]));
                if path.len() == tokens.len() {
                    return format!("{name} as {}", last.text);
                }
                out.extend([&text[copied..first.start], &name]);
                copied = last.end();
            }
            at += path.len();
        }
        out + &text[copied..]
    }

    /// The items that the query of the rows must add to its own.
    pub(super) fn carried_items(&self) -> Vec<String> {
        self.named.iter().cloned().chain(self.items.iter().any(|item| matches!(item, Item::Source)).then(|| "*".to_owned())).collect()
    }

    /// Finds the carried columns after the first `width` of that query. Its `*` starts with the target's columns, which are skipped.
    pub(super) fn locate_carried(&mut self, result: &Schema, width: usize) {
        let named = width..width + self.named.len();
        let source = named.end + keyed_schema(self.relation.table).fields().len()..result.fields().len();
        self.carried = named.chain(source).map(|at| (at, result.fields()[at].clone())).collect();
    }

    /// The names of the returned columns, if all items are plain columns of the target.
    pub(super) fn plain_columns(&self) -> Option<Vec<String>> {
        self.items
            .iter()
            .map(|item| if let Item::Column(at, _) = item { Some(self.schema.field(*at).name().clone()) } else { None })
            .collect()
    }

    /// Adds a changed row. `found` is its row in the result of the query that found it.
    pub(super) fn push(&mut self, image: Option<Row>, found: Option<(&RecordBatch, usize)>) -> Result<()> {
        let Some(image) = image else { return Ok(()) };
        let carried: Vec<_> = self.carried.iter().filter_map(|(at, _)| found.map(|(batch, row)| batch.column(*at).slice(row, 1))).collect();
        self.bytes += image.bytes() + carried.iter().map(array_bytes).sum::<usize>();
        self.rows.push((image, carried));
        check_size(self.bytes)
    }

    /// Removes the rows that were not written.
    pub(super) fn forget(&mut self, keys: &BTreeSet<Bytes>) {
        self.rows.retain(|(row, _)| !keys.contains(&row.key));
        self.bytes = self.rows.iter().map(|(row, carried)| row.bytes() + carried.iter().map(array_bytes).sum::<usize>()).sum();
    }

    /// The visible columns of the rows, and the carried ones.
    fn input(&self) -> Result<RecordBatch> {
        let images: Vec<_> = self.rows.iter().map(|(row, _)| row.clone()).collect();
        let mut fields = self.schema.fields().to_vec();
        let mut columns = batch_of(self.relation.table, &images)?.columns()[..fields.len()].to_vec();
        for (at, (_, field)) in self.carried.iter().enumerate() {
            let values: Vec<&dyn Array> = self.rows.iter().map(|(_, carried)| carried[at].as_ref()).collect();
            columns.push(if values.is_empty() { new_empty_array(field.data_type()) } else { concat(&values).map_err(from_arrow)? });
            fields.push(Arc::new(Field::clone(field).with_name(carried_name(at))));
        }
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(from_arrow)
    }

    /// The result, if it needs no query.
    pub(super) fn projected(&self) -> Result<Option<RecordBatch>> {
        let columns = self.items.iter().map(|item| if let Item::Column(at, name) = item { Some((*at, name)) } else { None });
        let Some(columns) = columns.collect::<Option<Vec<_>>>() else { return Ok(None) };
        let input = self.input()?;
        let column = |(at, name): (usize, &String)| {
            (self.relation.table.spec.typed_field(self.schema.field(at)).with_name(name).with_nullable(true), input.column(at).clone())
        };
        let (fields, arrays): (Vec<_>, Vec<_>) = columns.into_iter().map(column).unzip();
        check_size(arrays.iter().map(array_bytes).sum())?;
        RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map(Some).map_err(from_arrow)
    }

    pub(super) fn query(&self) -> Result<Query> {
        let renamed = |column: &str, name: &str| format!("{} as {}", quoted_name(column), quoted_name(name));
        let items = self.items.iter().flat_map(|item| match item {
            Item::Column(at, name) => vec![renamed(self.schema.field(*at).name(), name)],
            Item::Source => {
                (self.named.len()..self.carried.len()).map(|at| renamed(&carried_name(at), self.carried[at].1.name())).collect()
            }
            Item::Expression(text) => vec![text.clone()],
        });
        let (items, from) = (items.collect::<Vec<_>>().join(", "), self.relation.only(self.input()?));
        Ok(Query { sql: format!("{}select {items} from {}", self.relation.dml.with, from.sql), inputs: from.inputs })
    }

    pub(super) fn into_result(self) -> Option<RecordBatch> {
        self.result
    }
}

impl Executor<'_> {
    /// Computes the result. That precedes the writes, so an error in it changes no row.
    pub(super) async fn evaluate_returning(&mut self, returning: &mut Option<Returning<'_>>) -> Result<()> {
        let Some(returning) = returning else { return Ok(()) };
        returning.result = returning.projected()?;
        if returning.result.is_some() {
            return Ok(());
        }
        let Query { sql, inputs } = returning.query()?;
        let result = self.whole_result(sql, inputs).await?;
        if result.num_rows() != returning.rows.len() {
            return Err(Reason::GroupingError.error("aggregates and set-returning functions are not allowed in RETURNING"));
        }
        returning.result = Some(result);
        Ok(())
    }
}

//! Turns the `pgoutput` messages of one table into events.

use super::alignment::MISALIGNED;
use super::encoding::Encoding;
use super::pgoutput::{Column, Field, RowChange};
use super::server::Server;
use super::table::Table;
use super::values::{self, BaseType};
use super::watch::Observed;
use common::value::{MAX_NESTED_VALUES, pg_array};
use connector_api::{Change, Datum, Event, EventSender, Layout, Result, Row, SourceColumn};
use tokio_postgres::types::PgLsn;

pub(super) struct TableDecoder {
    pub index: usize,
    pub copied_at: Option<PgLsn>,
    encoding: Encoding,
    layout: Layout,
    /// Generated columns, which the stream may have although they are not captured.
    hidden: Vec<String>,
    /// All columns of the table when the stream began.
    order: Vec<String>,
    /// Whether the stream has them in that order. Only this shows a swap with a hidden column.
    is_in_order: bool,
    /// For each field of a row, its type if it is in the layout.
    fields: Vec<Option<BaseType>>,
    /// A new layout is sent with its first change, so that the runtime sees none from before the snapshot.
    is_layout_sent: bool,
    /// Whether old row images have the key.
    logs_key: bool,
}

impl TableDecoder {
    pub fn new(index: usize, table: &Table, layout: Layout, copied_at: Option<PgLsn>, encoding: Encoding) -> Self {
        let hidden = table.columns.iter().filter(|column| !column.is_captured).map(|column| column.name.clone());
        let hidden = hidden.filter(|name| layout.columns.iter().all(|column| column.name != *name)).collect();
        let order = table.columns.iter().map(|column| column.name.clone()).collect();
        Self {
            index,
            copied_at,
            encoding,
            layout,
            hidden,
            order,
            is_in_order: true,
            fields: Vec::new(),
            is_layout_sent: true,
            logs_key: true,
        }
    }

    /// Whether the table's snapshot lacks the transaction with this commit record.
    pub fn wants(&self, commit: PgLsn) -> bool {
        Some(commit) >= self.copied_at
    }

    pub async fn set_columns(&mut self, server: &Server, columns: &[Column<'_>]) -> Result<()> {
        let declared: Vec<_> = columns.iter().map(|column| column.declared).collect();
        let bases = server.catalog.base_types(&server.client, &declared).await?;
        self.logs_key = self.has_key(&identity(columns, self.encoding));
        let place = |column: &Column<'_>| self.order.iter().position(|name| *name == self.encoding.lossy(column.name));
        let is_in_order = columns.iter().filter_map(place).is_sorted();
        self.is_in_order = is_in_order;
        (self.fields, self.layout.columns) = (Vec::new(), Vec::new());
        for (column, base) in columns.iter().zip(bases) {
            let name = self.encoding.lossy(column.name).into_owned();
            let is_captured = !self.hidden.contains(&name);
            self.fields.push(is_captured.then_some(base));
            self.layout.columns.extend(is_captured.then(|| SourceColumn::new(name, base.value_type())));
        }
        // Even the same names and types can be those of other columns.
        self.is_layout_sent = false;
        Ok(())
    }

    /// The announced column names, until the first change that has them is sent.
    pub fn new_names(&self) -> Option<Vec<String>> {
        (!self.is_layout_sent).then(|| self.layout.columns.iter().map(|column| column.name.clone()).collect())
    }

    /// Whether a replica identity with these columns has the key.
    pub fn has_key(&self, identity: &[String]) -> bool {
        self.layout.key.iter().all(|name| identity.contains(name))
    }

    /// `bytes` is the size of the message. Fails with the reason for a new copy.
    pub async fn send(
        &mut self,
        change: RowChange<'_>,
        bytes: usize,
        observed: &mut Observed,
        events: &mut EventSender,
    ) -> Result<(), &'static str> {
        if !self.is_in_order {
            return Err(MISALIGNED);
        }
        if !std::mem::replace(&mut self.is_layout_sent, true) {
            events.send(Event::Layout(self.index, Box::new(self.layout.clone()))).await;
        }
        if let RowChange::Insert(new) | RowChange::Update { new, .. } = &change {
            self.observe_labels(new, observed);
        }
        let change = match change {
            RowChange::Insert(new) => Change::Insert(self.row(&new, bytes)?),
            _ if !self.logs_key => return Err("its replica identity did not have its key"),
            RowChange::Delete(old) => Change::Delete(self.row(&old, bytes)?),
            RowChange::Update { old, mut new } => {
                // A key can be an unchanged TOAST value too. The old image then has it.
                for (new, old) in new.iter_mut().zip(old.iter().flatten()) {
                    if matches!((*new, old), (Field::Unchanged, Field::Text(_))) {
                        *new = *old;
                    }
                }
                Change::Update { old: old.map(|old| self.row(&old, 0)).transpose()?, new: self.row(&new, bytes)? }
            }
        };
        events.send(Event::Change(self.index, change)).await;
        Ok(())
    }

    fn observe_labels(&self, fields: &[Field<'_>], observed: &mut Observed) {
        for (field, base) in fields.iter().zip(&self.fields) {
            let (Field::Text(bytes), Some(base @ BaseType { is_enum: true, .. })) = (field, base) else { continue };
            let (text, labels) = (self.encoding.lossy(bytes), observed.labels.entry(base.oid).or_default());
            if base.is_array {
                labels.extend(array_labels(&text));
            } else if !labels.contains(&*text) {
                labels.insert(text.into_owned());
            }
        }
    }

    fn row(&self, fields: &[Field<'_>], bytes: usize) -> Result<Row, &'static str> {
        if fields.len() != self.fields.len() {
            return Err("a replicated row does not have its table's columns");
        }
        let mut row = Row::with_capacity(fields.len(), bytes);
        let captured = fields.iter().zip(&self.fields).filter(|(_, base)| base.is_some());
        for ((field, _), column) in captured.zip(&self.layout.columns) {
            match field {
                Field::Null => row.push(Datum::Null),
                Field::Unchanged => row.push(Datum::Unchanged),
                Field::Text(bytes) => match self.encoding.decode(bytes) {
                    Some(text) => values::push(&mut row, column.ty, &text),
                    None => values::push_invalid(&mut row, column.ty, bytes),
                },
            }
        }
        Ok(row)
    }
}

/// The elements of an array with any dimensions and bounds.
fn array_labels(text: &str) -> Vec<String> {
    let (mut labels, mut arrays) = (Vec::new(), vec![text.trim_start_matches(|c| c != '{').to_owned()]);
    while let Some(array) = arrays.pop() {
        let found = if array.starts_with("{{") { &mut arrays } else { &mut labels };
        found.extend(pg_array::split_outer(&array, MAX_NESTED_VALUES).into_iter().flatten().flatten());
    }
    labels
}

/// The names of the columns of a replica identity.
pub(super) fn identity(columns: &[Column<'_>], encoding: Encoding) -> Vec<String> {
    columns.iter().filter(|column| column.identifies).map(|column| encoding.lossy(column.name).into_owned()).collect()
}

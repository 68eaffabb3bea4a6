//! Conversion of a feed page: stored rows go in, and the target's changes and the dead letters come out.

use super::checkpoint::Checkpoint;
use super::view::View;
use crate::dead_letters::DeadLetter;
use cluster_client::Cluster;
use cluster_client::cdc::{FeedChange, FeedCursor};
use common::Result;
use common::value::Value;
use common::value::text::write_string;
use connector_api::export::{RowChange, Target};
use std::sync::Arc;

/// A converted page.
pub(super) struct Page {
    pub changes: Vec<RowChange>,
    pub letters: Vec<DeadLetter>,
    /// The position after it.
    pub cursor: FeedCursor,
}

pub(super) struct Converter<'a> {
    pub view: &'a View,
    pub target: &'a dyn Target,
}

impl Converter<'_> {
    /// Reads the page after a checkpoint.
    pub async fn read(&self, cluster: &Arc<Cluster>, after: &Checkpoint, limit: usize) -> Result<Page> {
        let fetched = self.view.feed.read(&after.cursor, limit).await?;
        let mut previous = match after.base.filter(|_| self.target.needs_previous()) {
            Some(base) => {
                let key = |change: &FeedChange| if let FeedChange::Upsert(row) = change { Some(row.key.clone()) } else { None };
                let keys: Vec<_> = fetched.changes.iter().filter_map(key).collect();
                self.view.rows_at(cluster, &keys, base).await?
            }
            None => Default::default(),
        };
        previous.retain(|_, row| self.refusal(row).is_none());
        let mut page = Page { changes: Vec::with_capacity(fetched.changes.len()), letters: Vec::new(), cursor: fetched.cursor };
        for change in fetched.changes {
            let deleted = match change {
                FeedChange::Delete(key) => key,
                FeedChange::Upsert(stored) => {
                    let row = self.view.decode(&stored)?;
                    let Some(reason) = self.refusal(&row).or_else(|| self.target.refuses_row(&row)) else {
                        page.changes.push(RowChange::Upsert { row, previous: previous.remove(&stored.key) });
                        continue;
                    };
                    page.letters.push(self.letter(&stored.key, &row, reason));
                    // The target must not keep serving the row's old values.
                    stored.key
                }
            };
            let key = self.view.decode_key(&deleted)?;
            if !fetched.is_snapshot && self.refusal(&key).is_none() {
                page.changes.push(RowChange::Delete(key));
            }
        }
        Ok(page)
    }

    /// Why the target cannot store a row or a key.
    fn refusal(&self, values: &[Option<Value>]) -> Option<String> {
        let schema = &self.view.schema;
        let of_value = values
            .iter()
            .enumerate()
            .find_map(|(at, value)| self.target.refuses(at, value.as_ref()).map(|why| format!("column '{}': {why}", schema.columns[at].0)));
        of_value.or_else(|| self.target.refuses_key(&values[..schema.key_len]))
    }

    fn letter(&self, key: &[u8], values: &[Option<Value>], reason: String) -> DeadLetter {
        let View { table, access, schema, .. } = self.view;
        let present = || schema.columns.iter().zip(values).filter_map(|((name, _), value)| Some((name, value.as_ref()?)));
        let member = |(name, value): (&String, &Value)| {
            let mut text = String::new();
            write_string(name, &mut text);
            text.push(':');
            value.write_json(&mut text);
            text
        };
        let members: Vec<_> = present().filter(|(name, _)| access.tagged_columns().all(|tagged| tagged != *name)).map(member).collect();
        let subject = table.spec.subject.as_ref().map(|subject| &subject.column).filter(|column| access.is_clear(column));
        let subject = present().find(|(name, _)| Some(*name) == subject).map(|(_, value)| value.to_text());
        DeadLetter { table: table.clone(), identity: key.to_vec(), reason, row: format!("{{{}}}", members.join(",")), subject }
    }
}

//! Change records. The row key is the encoded position, and the only cell holds the mutation's deletes and cells.

use crate::format::{CellKind, Delete, StoredCell, StoredRow, integer};
use crate::raw::{RawCell, RawRow};
use bytes::Bytes;
use common::envelope::{self, Magic};
use common::ids::{FamilyId, Seq};
use common::row::{Aggregate, Mutation};
use common::time::{Micros, TimeRange};
use common::version::{ChangePosition, LoggedChange};
use common::{Error, Result};

const MAGIC: Magic = *b"STCH";
const FORMAT: u16 = 1;

pub(super) fn encode(time: Micros, seq: Seq, row: StoredRow) -> Result<RawRow> {
    let value = envelope::encode(MAGIC, FORMAT, &(row.deletes, row.cells))?.into();
    let cell = RawCell { family: FamilyId(1), qualifier: Bytes::from_static(b"m"), timestamp: time, seq, kind: CellKind::Value, value };
    Ok(RawRow { key: ChangePosition { time, seq, key: row.key }.encode(), cells: vec![cell], ..RawRow::default() })
}

pub(crate) fn position_of(key: &Bytes) -> Result<ChangePosition> {
    ChangePosition::decode(key).ok_or_else(|| Error::corrupt("a change record has a key that is no position"))
}

pub(crate) fn decode(record: &RawRow) -> Result<LoggedChange> {
    let cell = record.cells.first().ok_or_else(|| Error::corrupt("a change record has no cell"))?;
    let (deletes, cells): (Vec<Delete>, Vec<StoredCell>) = envelope::decode(MAGIC, FORMAT, &cell.value)?;
    let mutations = deletes.into_iter().map(delete_mutation).map(Ok).chain(cells.into_iter().map(cell_mutation));
    Ok(LoggedChange { position: position_of(&record.key)?, mutations: mutations.collect::<Result<_>>()? })
}

fn delete_mutation(delete: Delete) -> Mutation {
    match delete {
        Delete::Row => Mutation::DeleteRow,
        Delete::Family(family) => Mutation::DeleteFamily { family },
        Delete::Column { family, qualifier, start, end } => {
            Mutation::DeleteColumn { family, qualifier, timestamps: TimeRange { start, end } }
        }
    }
}

fn cell_mutation(cell: StoredCell) -> Result<Mutation> {
    let StoredCell { family, qualifier, timestamp, kind, value } = cell;
    let aggregate = match kind {
        CellKind::Value => return Ok(Mutation::Set { family, qualifier, timestamp: Some(timestamp), value }),
        CellKind::Sum => Aggregate::Sum,
        CellKind::Min => Aggregate::Min,
        CellKind::Max => Aggregate::Max,
    };
    let value = integer(&value).ok_or_else(|| Error::corrupt("a change record has an aggregate that is no integer"))?;
    Ok(Mutation::Combine { family, qualifier, timestamp, aggregate, value })
}

//! A needed column of a block: in one page, or in several of which those are read that somebody looks at.

use super::check::Check;
use super::gather::Piece;
use super::mask::mask_among;
use super::page::{Column, page_rows};
use crate::sstable::{ColumnPage, ColumnarBlock, WidePage};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use common::value::ValueType;
use common::{Error, Result};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A required column of a block, stored in one page or in several that are loaded on demand.
#[derive(Debug)]
pub(super) struct BlockColumn {
    ty: ValueType,
    place: ColumnLocation,
}

#[derive(Debug)]
enum ColumnLocation {
    /// Kept in its page, which is the block's slot of this number.
    Slot(usize),
    /// Made for one scan.
    Own(Box<Column>),
    Pages(Vec<Page>),
}

/// Some rows of a wide column.
#[derive(Debug)]
struct Page {
    /// Of the block.
    rows: Range<usize>,
    read: OnceLock<Read>,
}

/// A page that was read, with the column unless that is kept in the page.
#[derive(Debug)]
struct Read {
    page: Arc<ColumnPage>,
    own: Option<Box<Column>>,
}

fn misaligned(rows: usize, due: usize) -> Error {
    Error::corrupt(format!("a column has {rows} rows, expected {due}"))
}

impl BlockColumn {
    /// A column that is in no page.
    pub(super) fn own(column: Column, ty: ValueType) -> Self {
        Self { ty, place: ColumnLocation::Own(Box::new(column)) }
    }

    /// The column in a block's slot of this number. Of a wide one nothing is read.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(super) fn of_slot(block: &ColumnarBlock, slot: usize, ty: ValueType) -> Result<Self> {
        let Some(page) = block.page(&block.columns()[slot])? else {
            let page = |p: &WidePage| Page { rows: p.first_row..p.first_row + p.rows, read: OnceLock::new() };
            return Ok(Self { ty, place: ColumnLocation::Pages(block.columns()[slot].wide().iter().map(page).collect()) });
        };
        if page_rows(page) != block.rows() {
            return Err(misaligned(page_rows(page), block.rows()));
        }
        Ok(Self { ty, place: Column::keep(page, ty).map_or(ColumnLocation::Slot(slot), |own| ColumnLocation::Own(Box::new(own))) })
    }

    /// Whether its pages lie apart from the block.
    pub(super) fn is_wide(&self) -> bool {
        matches!(self.place, ColumnLocation::Pages(_))
    }

    /// The pages, by number, that have some of these rows, in rising runs, and are not there.
    pub(super) fn missing(&self, runs: &[Range<usize>]) -> impl Iterator<Item = usize> {
        let pages = match &self.place {
            ColumnLocation::Slot(_) | ColumnLocation::Own(_) => &[],
            ColumnLocation::Pages(pages) => pages.as_slice(),
        };
        let meets =
            |rows: &Range<usize>| runs.get(runs.partition_point(|run| run.end <= rows.start)).is_some_and(|run| run.start < rows.end);
        pages.iter().enumerate().filter(move |(_, page)| page.read.get().is_none() && meets(&page.rows)).map(|(at, _)| at)
    }

    /// Puts a page in its place.
    pub(super) fn put(&self, number: usize, page: Arc<ColumnPage>) -> Result<()> {
        let ColumnLocation::Pages(pages) = &self.place else { return Ok(()) };
        let place = &pages[number];
        if page_rows(&page) != place.rows.len() {
            return Err(misaligned(page_rows(&page), place.rows.len()));
        }
        let own = Column::keep(&page, self.ty).map(Box::new);
        // A second caller would have set the same.
        let _ = place.read.set(Read { page, own });
        Ok(())
    }

    /// Returns the rows that pass `check`, and the rows whose values have the wrong type.
    /// The results for rows outside `among` are arbitrary. The pages with the other rows must be loaded.
    pub(super) fn evaluate_filter(
        &self,
        check: &Check,
        block: &ColumnarBlock,
        among: Option<&BooleanBuffer>,
    ) -> Result<(BooleanBuffer, Vec<usize>)> {
        let bad = |column: &Column, first: usize| column.bad.iter().map(|(row, _)| first + row).collect::<Vec<_>>();
        let ColumnLocation::Pages(pages) = &self.place else {
            let column = self.whole(block)?;
            return Ok((mask_among(check, column, block.rows(), among)?, bad(column, 0)));
        };
        let (mut passing, mut all_bad) = (BooleanBufferBuilder::new(block.rows()), Vec::new());
        for page in pages {
            let among = among.map(|among| among.slice(page.rows.start, page.rows.len()));
            if among.as_ref().is_some_and(|among| among.count_set_bits() == 0) {
                passing.append_n(page.rows.len(), false);
                continue;
            }
            let column = page.column(self.ty)?;
            passing.append_buffer(&mask_among(check, column, page.rows.len(), among.as_ref())?);
            all_bad.extend(bad(column, page.rows.start));
        }
        Ok((passing.finish(), all_bad))
    }

    /// Adds the pieces that hold these rows, whose pages are there.
    ///
    /// # Errors
    /// What `wrong` makes of the first of these rows whose value is not of the column's type.
    pub(super) fn pieces<'a>(
        &'a self,
        block: &'a ColumnarBlock,
        rows: Range<usize>,
        wrong: impl Fn(usize, &Error) -> Error,
        out: &mut Vec<Piece<'a>>,
    ) -> Result<()> {
        let ColumnLocation::Pages(pages) = &self.place else { return push(self.whole(block)?, rows, 0, wrong, out) };
        let from = pages.partition_point(|page| page.rows.end <= rows.start);
        for page in pages[from..].iter().take_while(|page| page.rows.start < rows.end) {
            let first = page.rows.start;
            let inside = rows.start.max(first) - first..rows.end.min(page.rows.end) - first;
            push(page.column(self.ty)?, inside, first, &wrong, out)?;
        }
        Ok(())
    }

    /// All of it, if it lies in one page and all its values are of its type.
    pub(super) fn sound<'a>(&'a self, block: &'a ColumnarBlock) -> Option<&'a Column> {
        self.whole(block).ok().filter(|column| column.bad.is_empty())
    }

    /// A column in one page.
    fn whole<'a>(&'a self, block: &'a ColumnarBlock) -> Result<&'a Column> {
        match &self.place {
            ColumnLocation::Own(column) => Ok(column),
            ColumnLocation::Slot(slot) => {
                let kept = block.page(&block.columns()[*slot])?.and_then(|page| Column::kept(page, self.ty));
                kept.ok_or_else(|| Error::internal("a column that was kept is not there"))
            }
            ColumnLocation::Pages(_) => Err(Error::internal("a wide column is not in one page")),
        }
    }
}

impl Page {
    fn column(&self, ty: ValueType) -> Result<&Column> {
        let column = self.read.get().and_then(|read| read.own.as_deref().or_else(|| Column::kept(&read.page, ty)));
        column.ok_or_else(|| Error::internal("a wide page was not read before its rows"))
    }
}

fn push<'a>(
    column: &'a Column,
    rows: Range<usize>,
    first: usize,
    wrong: impl Fn(usize, &Error) -> Error,
    out: &mut Vec<Piece<'a>>,
) -> Result<()> {
    if let Some((row, e)) = column.bad_row(&rows) {
        return Err(wrong(first + row, e));
    }
    out.push(Piece { column, rows });
    Ok(())
}

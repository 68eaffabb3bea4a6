//! A block as a scan works on it: which rows pass, and their columns as arrays, each made once and only if it is asked for.

mod runtime_filters;
mod statistics;
mod top_n;

pub(super) use runtime_filters::BoundFilter;
pub(super) use statistics::Summary;
pub(super) use top_n::Threshold;

use super::block_column::BlockColumn;
use super::column::ColumnBuilder;
use super::filter::Filter;
use super::gather::{Piece, gather};
use super::key_parts::{key_parts, within};
use super::mask::mask_column;
use super::merge_free::{Visibility, Window};
use super::page::{Column, Form, Rows, page_rows, with_value};
use super::projection::Projection;
use super::required_columns::{Binding, Output, RequiredColumns};
use super::value::wrong;
use crate::sstable::{ColumnPage, ColumnarBlock, OverflowCell, OverflowColumn, WidePage};
use arrow_array::ArrayRef;
use arrow_array::builder::BinaryBuilder;
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use common::key::PartRef;
use common::time::Micros;
use common::value::ValueType;
use common::{Error, Result};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// What is the same for all blocks of a scan.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) projection: Arc<Projection>,
    pub(super) filter: Filter,
    pub(super) runtime_filters: Vec<BoundFilter>,
    pub(super) threshold: Option<Threshold>,
    pub(super) needs: Arc<RequiredColumns>,
    pub(super) window: Window,
    /// See [`super::ScanSpec::attributes`].
    pub(super) attributes: Vec<String>,
    /// See [`super::ScanSpec::compact`].
    pub(super) compact: bool,
    /// The output columns that block statistics mostly answer for.
    pub(super) rarely_read: Vec<usize>,
}

impl Shape {
    /// Whether [`super::bounds::may_pass`] can be false for a block.
    pub(super) fn skips_blocks(&self) -> bool {
        !self.filter.columns.is_empty() || self.threshold.is_some() || self.runtime_filters.iter().any(|filter| filter.column.is_some())
    }

    /// The required columns that decide which rows are wanted or, if there are none, those of the output.
    pub(super) fn columns_read_first(&self) -> Vec<usize> {
        if self.skips_blocks() {
            let hinted =
                self.runtime_filters.iter().filter_map(|filter| filter.column).chain(self.threshold.as_ref().and_then(Threshold::column));
            return self.needs.conditions.iter().copied().chain(hinted).collect();
        }
        let shown = self.needs.outputs.iter().enumerate().filter_map(|(place, output)| match output {
            Output::Column(at) if !self.rarely_read.contains(&place) => Some(*at),
            _ => None,
        });
        shown.collect()
    }

    /// Whether keys are shown, or have conditions.
    pub(super) fn needs_keys(&self) -> bool {
        let filter = &self.filter;
        let judged = filter.times.is_some() || !filter.parts.is_empty() || !filter.raw_key.is_empty();
        judged || self.needs.outputs.iter().any(|output| matches!(output, Output::RowKey | Output::Part(_)))
    }
}

/// Reads the pages of wide columns.
pub(super) trait ReadWide: Sync {
    /// These pages, in this order.
    ///
    /// # Errors
    /// `Corrupt`, `Unavailable`.
    fn wide_pages(&self, pages: &[&WidePage]) -> impl Future<Output = Result<Vec<Arc<ColumnPage>>>> + Send;
}

/// A scan's state for one block: the rows that pass the filter, and lazily built column arrays.
#[derive(Debug)]
pub(super) struct BlockState {
    shape: Arc<Shape>,
    pub(super) block: Arc<ColumnarBlock>,
    binding: Arc<Binding>,
    /// The rows that have to be judged cell by cell; `None`: no row has.
    pub(super) needs_mvcc: Option<BooleanBuffer>,
    /// The rows that are not hidden and pass the filter, as far as they are merge-free. `None`: all.
    pub(super) passing: Option<BooleanBuffer>,
    /// The needed columns.
    columns: Vec<OnceLock<BlockColumn>>,
}

impl BlockState {
    /// Decodes what the filter needs of a block.
    ///
    /// # Errors
    /// `Corrupt`, naming table, key part and key, or object and offset.
    pub(super) async fn new(
        shape: Arc<Shape>,
        block: Arc<ColumnarBlock>,
        binding: Arc<Binding>,
        Visibility { hidden, needs_mvcc }: Visibility,
        wide: &impl ReadWide,
    ) -> Result<Self> {
        let columns = shape.needs.columns.iter().map(|_| OnceLock::new()).collect();
        let mut out = Self { shape, block, binding, needs_mvcc, passing: hidden.map(|hidden| !&hidden), columns };
        (out.passing, out.needs_mvcc) = out.evaluate_filter(wide).await?;
        if !out.shape.runtime_filters.is_empty() {
            out.passing = out.after_runtime_filters(wide).await;
        }
        Ok(out)
    }

    /// Returns the rows that pass the filter, and the rows that need MVCC resolution.
    /// A filtered value of the wrong type puts its row in the second set, because the scan may never request that row.
    async fn evaluate_filter(&self, wide: &impl ReadWide) -> Result<(Option<BooleanBuffer>, Option<BooleanBuffer>)> {
        let (filter, mut needs_mvcc) = (&self.shape.filter, self.needs_mvcc.clone());
        let mut passing = self.keys_passing()?;
        if let Some(visible) = &self.passing {
            join(&mut passing, visible.clone());
        }
        for (condition, need) in filter.columns.iter().zip(&self.shape.needs.conditions) {
            if passing.as_ref().is_some_and(|mask| mask.count_set_bits() == 0) {
                break;
            }
            if self.is_proven(&condition.check, *need) {
                continue;
            }
            if self.column(*need)?.is_wide() {
                let among = passing.clone().unwrap_or_else(|| BooleanBuffer::new_set(self.block.rows()));
                let runs: Vec<_> = among.set_slices().map(|(from, to)| from..to).collect();
                self.read([*need], &runs, wide).await?;
            }
            let (mask, bad) = self.column(*need)?.evaluate_filter(&condition.check, &self.block, passing.as_ref())?;
            if !bad.is_empty() {
                let flags = BooleanBuffer::collect_bool(self.block.rows(), |row| bad.binary_search(&row).is_ok());
                needs_mvcc = Some(needs_mvcc.map_or_else(|| flags.clone(), |needs_mvcc| &needs_mvcc | &flags));
            }
            join(&mut passing, mask);
        }
        Ok((passing, needs_mvcc))
    }

    fn keys_passing(&self) -> Result<Option<BooleanBuffer>> {
        let (filter, rows) = (&self.shape.filter, self.block.rows());
        let mut out = None;
        if let Some(times) = filter.times.as_ref().filter(|_| !self.binding.in_time) {
            join(&mut out, within(times, &self.block));
        }
        for check in &filter.raw_key {
            join(&mut out, BooleanBuffer::collect_bool(rows, |row| check.passes(Some(PartRef::Bytes(self.block.key(row))))));
        }
        if !filter.parts.is_empty() {
            join(&mut out, self.key_parts_passing()?);
        }
        Ok(out)
    }

    /// The rows that pass the predicates on key parts. Internal rows of a derived table sort before its data rows and may share
    /// a block with them. They have no key parts, so they are not decoded and never pass.
    fn key_parts_passing(&self) -> Result<BooleanBuffer> {
        let (filter, rows) = (&self.shape.filter, self.block.rows());
        let internal = if filter.key_prefix.is_empty() { 0 } else { self.block.row_at_or_above(&filter.key_prefix) };
        let mut passing = None;
        if internal < rows {
            let verdicts: Vec<_> = filter.parts.iter().enumerate().map(|(at, (_, checks))| self.key_verdict(checks, at)).collect();
            if verdicts.contains(&Some(false)) {
                return Ok(BooleanBuffer::new_unset(rows));
            }
            let judged: Vec<_> = verdicts.iter().map(Option::is_none).collect();
            let forms = key_parts(&self.shape.projection, &self.block, &Rows::Range(internal..rows), &judged)?;
            for (form, (_, checks)) in forms.into_iter().zip(&filter.parts) {
                let Some(part) = form.map(Column::sound) else { continue };
                for check in checks {
                    join(&mut passing, mask_column(check, &part, rows - internal)?);
                }
            }
        }
        let mut mask = BooleanBufferBuilder::new(rows);
        mask.append_n(internal, false);
        mask.append_buffer(&passing.unwrap_or_else(|| BooleanBuffer::new_set(rows - internal)));
        Ok(mask.finish())
    }

    /// Lowest and highest event time of its SSTable, if the key of every row has one.
    pub(super) fn event_times(&self) -> Option<(Micros, Micros)> {
        self.binding.event_times
    }

    /// Reads what these rows, in rising runs, need of wide columns.
    ///
    /// # Errors
    /// `Corrupt`, naming object and offset, `Unavailable`.
    pub(super) async fn prepare(&self, runs: &[Range<usize>], wide: &impl ReadWide) -> Result<()> {
        let columns = self.shape.needs.outputs.iter().filter_map(|output| match output {
            Output::Column(at) => Some(*at),
            _ => None,
        });
        self.read(columns, runs, wide).await
    }

    /// Reads the pages of these columns that have some of the rows.
    async fn read(&self, columns: impl IntoIterator<Item = usize>, runs: &[Range<usize>], wide: &impl ReadWide) -> Result<()> {
        let mut missing = Vec::new();
        for at in columns {
            missing.extend(self.column(at)?.missing(runs).map(|page| (at, page)));
        }
        if missing.is_empty() {
            return Ok(());
        }
        let place = |at: usize| self.binding.columns[at].map_or(&[][..], |place| self.block.wide(place));
        let places: Vec<_> = missing.iter().filter_map(|(at, page)| place(*at).get(*page)).collect();
        for ((at, page), read) in missing.iter().zip(wide.wide_pages(&places).await?) {
            self.column(*at)?.put(*page, read)?;
        }
        Ok(())
    }

    /// Adds the pieces of an output column that hold these rows, which were [prepared](Self::prepare).
    ///
    /// # Errors
    /// `Corrupt`, naming table, column and key, for a value that is not one of its column's type.
    pub(super) fn pieces<'a>(&'a self, output: usize, rows: Range<usize>, out: &mut Vec<Piece<'a>>) -> Result<()> {
        let Output::Column(at) = self.shape.needs.outputs[output] else {
            return Err(Error::internal("an output that is no column has no pieces"));
        };
        let wrong = |row: usize, e: &Error| {
            let name = &self.shape.needs.columns[at].name;
            wrong(self.shape.projection.table(), name, self.block.key(row), e)
        };
        self.column(at)?.pieces(&self.block, rows, wrong, out)
    }

    /// What of the output is made of keys and maps, for these rows: columns with their places in the output, but for `except`.
    ///
    /// # Errors
    /// As [`Self::pieces`].
    pub(super) async fn packed(&self, rows: &Rows, except: &[usize], wide: &impl ReadWide) -> Result<Vec<(usize, Column)>> {
        let shown: Vec<_> =
            self.shape.projection.parts.iter().map(|(_, output)| output.is_some_and(|place| !except.contains(&place))).collect();
        let parts = key_parts(&self.shape.projection, &self.block, rows, &shown)?;
        let mut out = Vec::new();
        for (place, output) in self.shape.needs.outputs.iter().enumerate().filter(|(place, _)| !except.contains(place)) {
            let form = match *output {
                Output::RowKey => Form::Plain(self.row_keys(rows)),
                Output::Part(at) => parts.get(at).cloned().flatten().ok_or_else(|| Error::internal("a key part was not decoded"))?,
                Output::Map(at) => Form::Plain(self.map(at, rows, wide).await?),
                Output::Column(_) => continue,
            };
            out.push((place, Column::sound(form)));
        }
        Ok(out)
    }

    fn row_keys(&self, rows: &Rows) -> ArrayRef {
        let mut builder = BinaryBuilder::with_capacity(rows.len(), rows.len() * 16);
        rows.iter().for_each(|row| builder.append_value(self.block.key(row)));
        Arc::new(builder.finish())
    }

    /// These rows of all output columns, as far as can be in the form that the block has them in; those at `except` are absent.
    ///
    /// # Errors
    /// As [`Self::prepare`] and [`Self::pieces`].
    pub(super) async fn forms(&self, rows: &Rows, except: &[usize], wide: &impl ReadWide) -> Result<Vec<Form>> {
        let mut forms = Vec::new();
        for (place, output) in self.shape.needs.outputs.iter().enumerate() {
            forms.push(match output {
                Output::Column(at) if !except.contains(&place) => self.form(place, *at, rows, wide).await?,
                _ => Form::Absent,
            });
        }
        self.packed(rows, except, wide).await?.into_iter().for_each(|(place, column)| forms[place] = column.form);
        Ok(forms)
    }

    async fn form(&self, output: usize, at: usize, rows: &Rows, wide: &impl ReadWide) -> Result<Form> {
        if let Some(column) = self.column(at)?.sound(&self.block) {
            return column.form.pick(rows);
        }
        let (runs, mut pieces) = (rows.runs(), Vec::new());
        self.read([at], &runs, wide).await?;
        runs.into_iter().try_for_each(|run| self.pieces(output, run, &mut pieces))?;
        gather(self.shape.projection.schema().field(output).data_type(), &pieces, rows.len()).map(Form::Plain)
    }

    /// These rows of a key part, or of a column in one page. `None` after an error: the scan reports it if it returns the row.
    fn loaded_form(&self, output: usize, rows: &Rows) -> Option<Form> {
        match self.shape.needs.outputs[output] {
            Output::Column(at) => self.column(at).ok()?.sound(&self.block)?.form.pick(rows).ok(),
            Output::Part(at) => {
                let wanted: Vec<bool> = (0..=at).map(|part| part == at).collect();
                key_parts(&self.shape.projection, &self.block, rows, &wanted).ok()?.pop().flatten()
            }
            Output::RowKey | Output::Map(_) => None,
        }
    }

    fn column(&self, at: usize) -> Result<&BlockColumn> {
        if let Some(column) = self.columns[at].get() {
            return Ok(column);
        }
        let made = self.make_column(at)?;
        Ok(self.columns[at].get_or_init(|| made))
    }

    fn make_column(&self, at: usize) -> Result<BlockColumn> {
        let need = &self.shape.needs.columns[at];
        let Some(place) = self.binding.columns[at] else { return Ok(BlockColumn::own(Column::ABSENT, need.ty)) };
        match self.block.columns().iter().position(|slot| slot.info.place == place) {
            Some(slot) => BlockColumn::of_slot(&self.block, slot, need.ty),
            None => Ok(BlockColumn::own(self.column_of_overflow(place, need.ty)?, need.ty)),
        }
    }

    /// A column too rare for a page.
    fn column_of_overflow(&self, place: u32, ty: ValueType) -> Result<Column> {
        let Some(overflow) = self.block.overflow()? else { return Ok(Column::ABSENT) };
        let of_column = (overflow.rows.iter().enumerate()).filter_map(|(i, row)| Some((*row as usize, newest(overflow.at(i), place)?)));
        Ok(Column::of_few(of_column.map(|(row, cell)| (row, overflow.bytes(cell))), self.block.rows(), ty))
    }

    /// The map of a family's undeclared columns, for these rows.
    async fn map(&self, at: usize, rows: &Rows, wide: &impl ReadWide) -> Result<ArrayRef> {
        let (need, names) = (&self.shape.needs.maps[at], &self.shape.attributes);
        let takes_all = names.is_empty() || self.shape.projection.table().undeclared != Some(need.family);
        let mut places: Vec<_> = self.binding.maps[at].iter().collect();
        places.retain(|(_, name)| takes_all || names.iter().any(|wanted| wanted.as_bytes() == &name[..]));
        let field = self.shape.projection.schema().field(need.output);
        let mut pages = Vec::new();
        for &(place, name) in &places {
            let apart = self.block.wide(*place);
            if !apart.is_empty() {
                let firsts = apart.iter().map(|page| page.first_row);
                let read = wide.wide_pages(&apart.iter().collect::<Vec<_>>()).await?;
                pages.extend(read.into_iter().zip(firsts).map(|(page, first)| (name, first, page)));
            } else if let Some(page) = self.block.column(*place)? {
                pages.push((name, 0, page));
            }
        }
        let overflow = self.block.overflow()?;
        let mut builder = ColumnBuilder::of(field.data_type());
        let mut entries = Vec::new();
        for row in rows.iter() {
            let here = pages.iter().filter(|(_, first, page)| (*first..first + page_rows(page)).contains(&row));
            entries.extend(
                here.filter(|(_, first, page)| page.is_present(row - first)).map(|(name, first, page)| (*name, Ok((page, row - first)))),
            );
            if let Some(overflow) = overflow {
                let cells = overflow.of_row(row);
                let listed = places.iter().filter_map(|(place, name)| newest(cells, *place).map(|cell| (name, Err(cell))));
                let before = entries.len();
                entries.extend(listed);
                if before < entries.len() {
                    // A page's entry lies before an older one of the overflow: the sort keeps that.
                    entries.sort_by(|a, b| a.0.cmp(b.0));
                    entries.dedup_by(|later, first| later.0 == first.0);
                }
            }
            let any = !entries.is_empty();
            for (name, entry) in entries.drain(..) {
                let pushed = match (entry, overflow) {
                    (Ok((page, at)), _) => with_value(page, at, |value| builder.push_entry(name, value)),
                    (Err(cell), Some(overflow)) => builder.push_entry(name, &overflow.value(cell)),
                    (Err(_), None) => Ok(()),
                };
                pushed.map_err(|e| {
                    wrong(self.shape.projection.table(), field.name(), self.block.key(row), &e.context(name.escape_ascii()))
                })?;
            }
            builder.end_map(any)?;
        }
        Ok(builder.finish())
    }
}

/// The newest version of a column among a row's overflow cells.
fn newest(cells: &[OverflowCell], place: u32) -> Option<&OverflowCell> {
    cells.iter().find(|cell| cell.column == OverflowColumn::Listed(place))
}

fn join(all_of: &mut Option<BooleanBuffer>, more: BooleanBuffer) {
    *all_of = Some(match all_of.take() {
        Some(mask) => &mask & &more,
        None => more,
    });
}

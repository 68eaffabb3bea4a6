//! Column-wise input of the writer, for bulk loads and compactions.

use super::Writer;
use crate::raw::CELL_OVERHEAD_BYTES;
use crate::sstable::stripe::ColumnRun;
use common::Result;
use common::row::columnar::Form;

impl Writer {
    /// Has the effect of [`Self::add`] for each row of `run`. The stripe may exceed its size by the bytes of `run`.
    pub(crate) async fn add_columns(&mut self, run: &ColumnRun<'_>) -> Result<()> {
        self.end_cells().await?;
        for key in run.keys {
            self.count_cells(key, 0)?;
            self.properties.bytes += key.len() as u64;
        }
        for ((_, qualifier), cells) in run.columns {
            let count = cells.present().iter().filter(|is_present| **is_present).count();
            let width = match cells.form() {
                Form::Words => size_of::<i64>(),
                Form::Decimals => size_of::<i128>(),
                Form::Bytes => 0,
            };
            self.properties.puts += count as u64;
            self.properties.bytes += (count * (CELL_OVERHEAD_BYTES + qualifier.len() + width) + cells.data_bytes()) as u64;
        }
        self.stripe.append(run, &mut self.names, &self.layout);
        self.write_full_stripe().await
    }
}

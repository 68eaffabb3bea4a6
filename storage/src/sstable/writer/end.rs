//! What stands behind the rows of an SSTable: range deletes, index, filters and properties, and the footer that says where.

use super::{Finished, Writer};
use crate::range_delete::RangeDelete;
use crate::sstable::cache::Partition;
use crate::sstable::filter::FILTER_INDEX_MAGIC;
use crate::sstable::footer::{Footer, SectionHandle};
use crate::sstable::index::{Bounds, IndexEntry, PARTITION_ENTRIES, PartitionEntry, TOP_MAGIC, TopIndex, encode_partition};
use crate::sstable::meta::Meta;
use crate::sstable::properties::{DICTIONARY_MAGIC, META_FORMAT, PROPERTIES_MAGIC};
use crate::sstable::range_deletes::{RANGE_DELETES_MAGIC, span};
use crate::sstable::section::seqs_of;
use bytes::Bytes;
use common::envelope::{self, Magic};
use common::{Error, Result};
use serde::Serialize;
use std::sync::Arc;

impl Writer {
    /// Writes what is left and makes the object durable.
    pub(crate) async fn finish(mut self) -> Result<Finished> {
        self.write_stripes().await?;
        self.end_cells().await?;
        if let Some(block) = self.deletes.finish_block() {
            self.write_deletes(block).await?;
        }
        self.summarize();
        let range_deletes = std::mem::take(&mut self.range_deletes);
        let meta = self.write_meta(&range_deletes).await?;
        self.upload.write(&meta.footer.encode()).await?;
        let size = self.upload.finish().await?;
        let fresh = self.warming.map(|w| Arc::new(w.finish(meta, range_deletes)));
        Ok(Finished { name: self.name, size, properties: self.properties, fresh })
    }

    fn summarize(&mut self) {
        let p = &mut self.properties;
        // They would keep the buffers of their rows in memory for as long as the SSTable is open.
        p.delete_keys = p.delete_keys.take().map(|(first, last)| (Bytes::copy_from_slice(&first), Bytes::copy_from_slice(&last)));
        if let Some((_, last)) = &mut p.keys {
            *last = std::mem::take(&mut self.last_key).into();
        }
        let mut bounds = Bounds::NONE;
        self.cell_index.iter().for_each(|e| bounds.join(&e.bounds));
        let mut deletes = Bounds::NONE;
        if let Some(seqs) = seqs_of(&self.delete_index) {
            deletes.seqs = seqs;
        }
        self.range_deletes.iter().for_each(|d| deletes.see_seq(d.seq));
        p.delete_seqs = (p.deletes > 0).then_some(deletes.seqs);
        p.range_deletes = span(&self.range_deletes);
        bounds.join(&deletes);
        (p.timestamps, p.seqs) = (bounds.timestamps, bounds.seqs);
        let listed = self.names.dictionary.columns.iter().map(|c| c.family);
        let spans = self.cell_index.iter().filter_map(|e| e.columns.as_ref()).flat_map(|c| [c.first.0, c.last.0]);
        p.families = listed.chain(spans).collect();
        p.families.sort_unstable();
        p.families.dedup();
    }

    async fn write_meta(&mut self, range_deletes: &Vec<RangeDelete>) -> Result<Meta> {
        let range_deletes = self.write_record(RANGE_DELETES_MAGIC, range_deletes).await?;
        let from = self.upload.offset();
        let (cells, deletes) = (std::mem::take(&mut self.cell_index), std::mem::take(&mut self.delete_index));
        let top = TopIndex { cells: self.write_partitions(cells).await?, deletes: self.write_partitions(deletes).await? };
        let partitions = SectionHandle { offset: from, length: length_of(self.upload.offset() - from)? };
        let mut filter = std::mem::take(&mut self.filter).finish()?;
        let from = self.upload.offset();
        filter.place(from);
        if let Some(warming) = &mut self.warming {
            for (offset, partition) in filter.decoded() {
                let partition = Partition::Filter(Arc::new(partition?));
                warming.partition(offset, || partition);
            }
        }
        self.upload.write(&filter.partitions).await?;
        let filters = SectionHandle { offset: from, length: length_of(self.upload.offset() - from)? };
        let (dictionary, properties) = (self.names.dictionary.clone(), self.properties.clone());
        let footer = Footer {
            version: self.layout.version,
            range_deletes,
            partitions,
            filters,
            filter_index: self.write_record(FILTER_INDEX_MAGIC, &filter.index).await?,
            top: self.write_record(TOP_MAGIC, &top).await?,
            dictionary: self.write_record(DICTIONARY_MAGIC, &dictionary).await?,
            properties: self.write_record(PROPERTIES_MAGIC, &properties).await?,
        };
        Ok(Meta { dictionary: dictionary.shared(), properties, filter: filter.index, top, footer })
    }

    async fn write_partitions(&mut self, entries: Vec<IndexEntry>) -> Result<Vec<PartitionEntry>> {
        let mut top = Vec::new();
        for chunk in entries.chunks(PARTITION_ENTRIES) {
            let mut bounds = Bounds::NONE;
            chunk.iter().for_each(|e| bounds.join(&e.bounds));
            let stored = encode_partition(self.layout.version, chunk)?;
            let SectionHandle { offset, length } = self.write_section(&stored).await?;
            if let Some(warming) = &mut self.warming {
                warming.partition(offset, || Partition::Index(Arc::new(chunk.to_vec())));
            }
            let (first_key, entries) = (chunk[0].first_key.clone(), chunk.len() as u32);
            top.push(PartitionEntry { first_key, offset, length, entries, bounds });
        }
        Ok(top)
    }

    async fn write_record<T: Serialize>(&mut self, magic: Magic, record: &T) -> Result<SectionHandle> {
        let bytes = envelope::encode(magic, META_FORMAT, record)?;
        self.write_section(&bytes).await
    }

    async fn write_section(&mut self, bytes: &[u8]) -> Result<SectionHandle> {
        let offset = self.upload.offset();
        self.upload.write(bytes).await?;
        Ok(SectionHandle { offset, length: length_of(bytes.len() as u64)? })
    }
}

fn length_of(bytes: u64) -> Result<u32> {
    u32::try_from(bytes).map_err(|_| Error::internal(format!("a section of an SSTable has {bytes} bytes, above 4 GiB")))
}

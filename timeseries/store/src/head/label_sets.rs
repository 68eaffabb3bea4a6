//! The interned label sets of the head.

use super::arena::Arena;
use super::id_table::{GROUP, IdTable, NO_ID, preload};
use super::label_index::LabelIndex;
use series_model::{Strings, labels};

const PAGE_BYTES: usize = u16::MAX as usize;

struct Span {
    page: u32,
    start: u16,
    end: u16,
}

#[derive(Default)]
pub(super) struct LabelSets {
    pages: Vec<String>,
    text_bytes: usize,
    spans: Arena<Span>,
    table: IdTable,
    pub(super) index: LabelIndex,
}

impl LabelSets {
    pub(super) fn memory_bytes(&self) -> usize {
        self.text_bytes + self.spans.memory_bytes() + self.table.memory_bytes() + self.index.memory_bytes()
    }

    pub(super) fn get(&self, set: u32) -> &str {
        let span = &self.spans[set];
        &self.pages[span.page as usize][span.start.into()..span.end.into()]
    }

    /// Empty for an unknown id.
    fn bytes(&self, set: u32) -> &[u8] {
        self.spans.get(set).map_or(&[], |span| &self.pages[span.page as usize].as_bytes()[span.start.into()..span.end.into()])
    }

    pub(super) fn find(&self, text: &str) -> Option<u32> {
        self.table.find(self.table.hash(text), |set| self.get(set) == text)
    }

    pub(super) fn preload(&self, sets: &[u32; GROUP]) {
        preload(sets.iter().filter_map(|set| self.spans.get(*set)).map(|span| span.page));
        let texts = sets.map(|set| self.bytes(set));
        // Three loads reach all cache lines of a typical label set, without a branch on its length.
        preload(texts.iter().filter(|text| !text.is_empty()).map(|text| u32::from(text[0] ^ text[text.len() / 2] ^ text[text.len() - 1])));
    }

    /// The id of a label set, or [`NO_ID`] if it is not canonical.
    pub(super) fn intern(&mut self, text: &str) -> u32 {
        self.intern_hashed(self.table.hash(text), text)
    }

    /// Calls [`Self::intern`] for each text. Senders tend to repeat their order, so the next id is tried before the hash table.
    pub(super) fn intern_all(&mut self, texts: &Strings) -> Vec<u32> {
        let mut sets: Vec<u32> = Vec::with_capacity(texts.len());
        while sets.len() < texts.len() {
            let next = sets.last().map_or(0, |set| set.wrapping_add(1));
            if self.bytes(next) == texts.get(sets.len() as u32).as_bytes() {
                sets.push(next);
                continue;
            }
            let group = (sets.len()..texts.len().min(sets.len() + GROUP)).map(|at| texts.get(at as u32));
            let (hashes, guesses) = self.table.guess(group.clone());
            self.preload(&guesses);
            sets.extend(group.zip(hashes).map(|(text, hash)| self.intern_hashed(hash, text)));
        }
        sets
    }

    fn intern_hashed(&mut self, hash: u32, text: &str) -> u32 {
        self.table.find(hash, |set| self.bytes(set) == text.as_bytes()).unwrap_or_else(|| self.add(hash, text))
    }

    fn add(&mut self, hash: u32, text: &str) -> u32 {
        // Writers validate labels. This check keeps a faulty one from making every flush of the tablet fail.
        if !labels::is_canonical(text) {
            return NO_ID;
        }
        if self.pages.last().is_none_or(|page| page.len() + text.len() > PAGE_BYTES) {
            self.pages.push(String::with_capacity(if self.pages.is_empty() { 0 } else { PAGE_BYTES }));
        }
        let page = self.pages.len() - 1;
        let start = self.pages[page].len();
        self.pages[page].push_str(text);
        self.text_bytes += text.len();
        let set = self.spans.push(Span { page: page as u32, start: start as u16, end: (start + text.len()) as u16 });
        self.table.insert(hash, set);
        self.index.add(set, text);
        set
    }
}

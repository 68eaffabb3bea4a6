//! An append-only array in pages. Growing it never copies or doubles more than one page.

use std::ops::{Index, IndexMut};

const PAGE_ITEMS: usize = 4096;

pub(super) struct Arena<T> {
    pages: Vec<Vec<T>>,
    len: u32,
}

impl<T> Default for Arena<T> {
    fn default() -> Self {
        Self { pages: vec![Vec::new()], len: 0 }
    }
}

impl<T> Arena<T> {
    pub(super) fn len(&self) -> u32 {
        self.len
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.len as usize * size_of::<T>()
    }

    /// Appends an item and returns its index.
    pub(super) fn push(&mut self, item: T) -> u32 {
        let page = self.len as usize / PAGE_ITEMS;
        if page == self.pages.len() {
            self.pages.push(Vec::with_capacity(PAGE_ITEMS));
        }
        self.pages[page].push(item);
        self.len += 1;
        self.len - 1
    }

    pub(super) fn get(&self, index: u32) -> Option<&T> {
        self.pages.get(index as usize / PAGE_ITEMS)?.get(index as usize % PAGE_ITEMS)
    }
}

impl<T> Index<u32> for Arena<T> {
    type Output = T;

    fn index(&self, index: u32) -> &T {
        &self.pages[index as usize / PAGE_ITEMS][index as usize % PAGE_ITEMS]
    }
}

impl<T> IndexMut<u32> for Arena<T> {
    fn index_mut(&mut self, index: u32) -> &mut T {
        &mut self.pages[index as usize / PAGE_ITEMS][index as usize % PAGE_ITEMS]
    }
}

//! Small ids for numbers, and for pairs of ids. A hash map knows them all, and an array in front of it answers for most rows.

use foldhash::HashMap;

/// Slots in the cache of recent integers for each assigned id, and the minimum number of slots.
const SLOTS_PER_ID: usize = 4;
const MIN_SLOTS: usize = 1 << 10;
/// Maximum slots of the grid, in total and per row seen. Clearing the grid must not cost more than hashing those rows.
const MAX_GRID_SLOTS: usize = 1 << 20;
const MAX_GRID_SLOTS_PER_ROW: usize = 4;
/// Entries up to which a map grows eightfold.
const QUICK_GROWTH: usize = 1 << 12;
/// In a place of the grid that no row has asked for yet.
const UNKNOWN: u32 = u32::MAX;

/// Gives each number an id, counting from 1.
#[derive(Debug, Default)]
pub(super) struct Ids {
    /// In the order of their ids.
    pub(super) numbers: Vec<i64>,
    /// The first of `numbers`. The others were each the highest so far, and are added only when a lookup needs them.
    all: HashMap<i64, u32>,
    highest: Option<i64>,
    /// By the low bits of a number: where the last one that had them is listed. A power of two long.
    recent: Vec<u32>,
}

impl Ids {
    /// The id of what `map` makes of each number.
    pub(super) fn of(&mut self, numbers: &[i64], map: impl Fn(i64) -> i64) -> Vec<u32> {
        let mut ids = vec![0; numbers.len()];
        // Only a miss changes these two, so they stay in registers.
        let (mut recent, mut known) = (self.recent.as_slice(), self.numbers.as_slice());
        for (id, number) in ids.iter_mut().zip(numbers.iter().copied().map(map)) {
            match recent.get(place(number, recent)) {
                Some(&last) if known.get(last as usize) == Some(&number) => *id = last + 1,
                _ => {
                    *id = self.miss(number) + 1;
                    (recent, known) = (&self.recent, &self.numbers);
                }
            }
        }
        ids
    }

    #[inline(never)]
    fn miss(&mut self, number: i64) -> u32 {
        let id = if self.highest < Some(number) {
            self.highest = Some(number);
            self.numbers.push(number);
            self.numbers.len() as u32 - 1
        } else {
            let hashed = self.all.len();
            self.all.extend(self.numbers[hashed..].iter().copied().zip(hashed as u32..));
            find(&mut self.all, &mut self.numbers, number)
        };
        if self.recent.is_empty() {
            self.recent.resize(MIN_SLOTS, 0);
        } else if self.recent.len() < self.numbers.len() * SLOTS_PER_ID {
            self.recent.extend_from_within(..);
        }
        let place = place(number, &self.recent);
        self.recent[place] = id;
        id
    }
}

fn place(number: i64, recent: &[u32]) -> usize {
    number as usize & recent.len().wrapping_sub(1)
}

/// Gives each pair of ids an id, counting from 0.
#[derive(Debug, Default)]
pub(super) struct Pairs {
    /// By id.
    pub(super) pairs: Vec<(u32, u32)>,
    all: HashMap<(u32, u32), u32>,
    /// The id of a pair at `first * stride + second`.
    grid: Vec<u32>,
    stride: usize,
    rows: usize,
}

impl Pairs {
    /// Puts in the place of each of `firsts` the id of its pair with the one of `seconds`; they are `below` these two.
    pub(super) fn join(&mut self, firsts: &mut [u32], seconds: &[u32], below: (usize, usize)) {
        self.rows += firsts.len();
        let has_grid = self.make_grid(below);
        let (grid, stride, rows) = (self.grid.as_mut_slice(), self.stride, firsts.iter_mut().zip(seconds));
        if !has_grid {
            return rows.for_each(|(first, second)| *first = find(&mut self.all, &mut self.pairs, (*first, *second)));
        }
        for (first, second) in rows {
            let id = &mut grid[*first as usize * stride + *second as usize];
            if *id == UNKNOWN {
                *id = find(&mut self.all, &mut self.pairs, (*first, *second));
            }
            *first = *id;
        }
    }

    pub(super) fn grid_bytes(&self) -> usize {
        size_of_val(self.grid.as_slice())
    }

    /// Whether it has a place for every pair below these.
    fn make_grid(&mut self, (firsts, seconds): (usize, usize)) -> bool {
        if self.stride < seconds {
            self.stride = seconds + seconds / 4;
            self.grid.clear();
        }
        let fits = firsts * self.stride <= MAX_GRID_SLOTS.min(self.rows * MAX_GRID_SLOTS_PER_ROW);
        if fits {
            self.grid.resize(firsts * self.stride, UNKNOWN);
        }
        fits
    }
}

/// Where a value is listed; a new one is added.
#[inline(never)]
fn find<T: Copy + Eq + std::hash::Hash>(all: &mut HashMap<T, u32>, listed: &mut Vec<T>, value: T) -> u32 {
    // Many maps grow to some thousands and are dropped: by doubling, half of their time would go to that.
    if all.len() == all.capacity() && all.len() < QUICK_GROWTH {
        all.reserve(all.len() * 7);
    }
    *all.entry(value).or_insert_with(|| {
        listed.push(value);
        listed.len() as u32 - 1
    })
}

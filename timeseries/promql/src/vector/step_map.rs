//! A paged array with a slot for each step. Only the pages that are written take memory.

use super::points::Points;
use crate::budget::Budget;
use crate::error::Result;

/// Larger pages need fewer look-ups, and waste more slots around a short series.
const PAGE_STEPS: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct StepMap<T> {
    /// The slots of each page by its number, in ascending order.
    pages: Vec<(usize, Box<[T]>)>,
}

impl<T: Clone + Default> StepMap<T> {
    /// Calls `update` with the slot and the float of each point, as [`Points::runs`] gives it. The grid has `steps` steps.
    #[inline]
    pub fn update(&mut self, points: &Points, steps: usize, budget: &mut Budget, update: impl Fn(&mut T, f64)) -> Result<()> {
        for (mut step, mut values) in points.runs() {
            while !values.is_empty() {
                let slots = self.slots_from(step, steps, budget)?;
                let count = slots.len().min(values.len());
                slots.iter_mut().zip(values).for_each(|(slot, value)| update(slot, *value));
                (step, values) = (step + count, &values[count..]);
            }
        }
        Ok(())
    }

    /// The slots from `step` to the end of its page.
    #[inline]
    pub fn slots_from(&mut self, step: usize, steps: usize, budget: &mut Budget) -> Result<&mut [T]> {
        let number = step / PAGE_STEPS;
        let position = match self.find(number) {
            Ok(position) => position,
            Err(position) => {
                let slots = budget.filled(T::default(), PAGE_STEPS.min(steps - number * PAGE_STEPS))?;
                self.pages.reserve_exact(usize::from(self.pages.is_empty()));
                self.pages.insert(position, (number, slots.into_boxed_slice()));
                position
            }
        };
        Ok(&mut self.pages[position].1[step % PAGE_STEPS..])
    }

    #[inline]
    fn find(&self, number: usize) -> std::result::Result<usize, usize> {
        let has_no_gap = self.pages.get(number).is_some_and(|page| page.0 == number);
        if has_no_gap { Ok(number) } else { self.pages.binary_search_by_key(&number, |page| page.0) }
    }

    /// `None` if the page was never written.
    #[inline]
    pub fn get_mut(&mut self, step: usize) -> Option<&mut T> {
        let position = self.find(step / PAGE_STEPS).ok()?;
        self.pages[position].1.get_mut(step % PAGE_STEPS)
    }

    /// The slots of all pages in step order, including the unwritten ones.
    pub fn into_slots(self) -> impl Iterator<Item = (usize, T)> {
        self.pages.into_iter().flat_map(|(number, slots)| (number * PAGE_STEPS..).zip(slots.into_vec()))
    }
}

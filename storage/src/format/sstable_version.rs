//! SSTable format versions.

/// An SSTable format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SstableVersion {
    /// Also stands for version 3.
    V4 = 4,
    /// It is smaller, and single rows are decoded without the rest of their block.
    V5 = 5,
}

impl SstableVersion {
    /// The format that tablet servers write.
    pub const NEWEST: Self = Self::V5;

    /// Its number in the footer.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The newest version whose number is at most `number`, or the oldest if there is none.
    #[must_use]
    pub const fn up_to(number: u16) -> Self {
        if number >= Self::V5.number() { Self::V5 } else { Self::V4 }
    }
}

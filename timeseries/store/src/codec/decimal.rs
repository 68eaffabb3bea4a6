//! Floats as decimals: `units / 10^scale`. Most metrics were parsed from short decimal text.

/// The largest scale whose power of ten is an exact float.
pub(crate) const MAX_SCALE: u8 = 22;
/// Longer decimals are no smaller than the bits of the float.
const MAX_UNITS: f64 = 1e15;

static POWERS: [f64; MAX_SCALE as usize + 1] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22];

/// The nearest number of units. `f64::round` is a library call on baseline x86-64.
#[inline]
pub(crate) fn to_units(value: f64, scale: u8) -> i64 {
    (value * POWERS[usize::from(scale)] + 0.5f64.next_down().copysign(value)) as i64
}

#[inline]
pub(crate) fn from_units(units: i64, scale: u8) -> f64 {
    units as f64 / POWERS[usize::from(scale)]
}

/// The difference between the bits of `value` and those of the decimal.
#[inline]
pub(crate) fn correction(value: f64, units: i64, scale: u8) -> i64 {
    value.to_bits().wrapping_sub(from_units(units, scale).to_bits()) as i64
}

/// The lowest scale at which `value` is a decimal. A short decimal may be off by `tolerance` units in the last place.
pub(crate) fn find_scale(value: f64, tolerance: u64) -> Option<u8> {
    const SHORT_UNITS: u64 = 100_000_000_000;
    (0..=MAX_SCALE).take_while(|scale| *scale == 0 || value.abs() * POWERS[usize::from(*scale)] < MAX_UNITS).find(|scale| {
        let units = to_units(value, *scale);
        correction(value, units, *scale).unsigned_abs() <= if units.unsigned_abs() < SHORT_UNITS { tolerance } else { 0 }
    })
}

//! The mathematics of histograms.
//!
//! - `bins` models how observations are spread within a bucket, and `estimates` derives quantiles, fractions and trims from that.
//! - `arithmetic` adds, subtracts and scales native histograms.

pub(crate) mod arithmetic;
pub(crate) mod bins;
pub(crate) mod estimates;

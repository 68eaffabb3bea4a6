//! Labels, matchers and batches of samples.

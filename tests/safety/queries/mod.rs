//! Isolation and limits of queries and compilation.

//! The status of a single machine that only backs up its source.

//! Which backup a rebuild takes from a bucket that has several.

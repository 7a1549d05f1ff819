//! A copy behaves as its source does.

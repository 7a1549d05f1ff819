//! What a release stored or promised still holds.

//! The bytes of a log's object: unchanged batches, and a trailer. docs/reference/storage.md has the layout.

mod builder;
mod trailer;

pub use builder::{BLOCK_BYTES, BuildError, BuiltObject, ObjectBuilder};
pub use trailer::{Block, FOOTER_BYTES, Producers, Trailer, TrailerError};

#[cfg(test)]
mod tests;

//! The bytes of a log's object in the bucket. docs/reference/formats.md has the layout.
//!
//! A reader must be able to use an object without the segments and indexes from which it was made. So the
//! batches are followed by a *trailer*. It has the leader epochs, the aborted transactions, and the producer state at
//! both ends. It also divides the batches into *blocks* of about 1 MiB, each with a CRC, which can be read alone. The
//! trailer ends with a *footer* of fixed size, from which a reader learns the trailer's length.
//!
//! `builder` makes an object from batches, `blocks` may compress each block, and `trailer` encodes and parses the
//! trailer.
//!
//! The invariant: the builder returns an object only after it has checked each batch and parsed its own trailer.

mod blocks;
mod builder;
mod trailer;

pub use blocks::unpack;
pub use builder::{BLOCK_BYTES, BuildError, BuiltObject, ObjectBuilder};
pub use trailer::{Block, FOOTER_BYTES, Producers, Trailer, TrailerError};

#[cfg(test)]
mod tests;

//! A copy behaves as its source does.

mod configs;
mod first_use;

//! Pages of the manual whose commands run as they are written.

pub mod backup;
pub mod mirrormaker;
mod page;
pub mod standby;
pub mod tutorial;
pub mod two_sites;

pub use page::Page;

//! PURE: what an operator reads: the status and its findings, as text and as JSON. The command, the console and the HTTP
//! API share them.

pub mod drill;
pub mod json;
pub mod preview;
pub mod refusals;
pub mod status;
pub mod vocabulary;

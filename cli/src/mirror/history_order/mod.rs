//! Frozen: which cluster took over last, judged by the histories and the clocks of both clusters. This decides only for
//! topics that lack a chain of writer epochs on one side (ADR 60).

pub(super) mod direction;
pub(super) mod hidden;
pub mod history;

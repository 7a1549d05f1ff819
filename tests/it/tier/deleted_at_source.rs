//! The advice for a topic that was deleted at the source keeps its records.

//! A Kafka client of a mirror's source cluster. What the source answers is untrusted, and "could not
//! ask" is never an answer (rules.md#could-not-ask).

pub mod access;
pub mod asker;
mod belief;
pub mod broker_settings;
pub mod client;
pub mod comparing;
pub mod configs;
pub mod continuity;
pub mod copies;
pub mod ends;
pub mod lineage;
pub mod log_start;
pub mod metadata;
pub mod misses;
pub mod old_format;
pub mod pairs;
pub mod policy;
pub mod position;
pub mod reader;
mod reading;
pub mod reassignments;
mod remote_bytes;
pub mod replicated;
pub mod settings;
pub mod sight;
pub mod start_point;
pub mod start_survey;
pub mod survey;
pub mod writer_epochs;

pub use asker::{Asker, LocalLog, Question, QuestionKind};
pub use client::{SourceClient, SourceIdentity, Trouble};
pub use metadata::{SourceMetadata, SourcePartition, SourceTopic};
pub use settings::SourceSettings;

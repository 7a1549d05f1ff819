//! PURE: the answer to one question of the readiness check, with the age of the observations that it rests on.

use kagami_mirror::status::answers;
use kagami_mirror::topics::partitions::not_negative;
use serde::Serialize;
use utoipa::ToSchema;

/// The answer to one of the seven questions of the readiness check.
#[derive(Serialize, ToSchema)]
pub struct Answer {
    /// `coverage`, `current`, `records`, `applications`, `failover`, `clients` or `backup`.
    id: &'static str,
    /// `yes`, `no`, `unknown` or `not_used`.
    answer: &'static str,
    /// The age of the oldest evidence. Null: there is none, or some of it has never been seen.
    age_ms: Option<i64>,
    /// Only while the source cannot be asked: the age of the last check, which found no fault.
    last_check_age_ms: Option<i64>,
    /// The codes of this question's reasons, including those that only warn.
    reasons: Vec<&'static str>,
    evidence: Vec<Evidence>,
}

/// The weakest report of one kind of observation.
#[derive(Serialize, ToSchema)]
struct Evidence {
    kind: &'static str,
    /// `seen`, `awaited` or `unavailable`.
    state: String,
    /// The time since the observation, or for how long the first one has been awaited.
    age_ms: Option<i64>,
    limit_ms: Option<i64>,
}

impl From<&answers::Answer> for Answer {
    fn from(answer: &answers::Answer) -> Answer {
        let evidence = answer.evidence.iter().map(|(kind, observation)| {
            let described = kind.with(*observation).described();
            Evidence {
                kind: kind.name(),
                state: described.state.to_string(),
                age_ms: not_negative(described.age_ms),
                limit_ms: not_negative(described.limit_ms),
            }
        });
        Answer {
            id: answer.question.id(),
            answer: answer.outcome.name(),
            age_ms: answer.age_ms(),
            last_check_age_ms: answer.last_check_age_ms(),
            reasons: answer.codes.iter().map(|code| code.name()).collect(),
            evidence: evidence.collect(),
        }
    }
}

//! Step 1: a planned change of sides goes only to a copy that the brokers call ready.

use std::collections::BTreeSet;

use common::mirror::operation::switchover::checks::stops_switchover;
use common::mirror::reason::ReasonCode;
use serde_json::json;

use super::pair::Pair;
use crate::admin::gather::settled_verdict;
use crate::failure::Failure;
use crate::output;
use crate::verdict::{Verdict, code, sentence};

pub async fn require(pair: &mut Pair, moved: &BTreeSet<String>) -> Result<(), Failure> {
    let (accepts_all, source_keeps_records) =
        (pair.arguments.accept_differences, pair.arguments.writers_stopped);
    let obstacles = |verdict: &Verdict| {
        verdict.clone().of_topics(|topic| moved.contains(topic)).only(|reason| match code(reason) {
            _ if accepts_all => false,
            Some(ReasonCode::StartsAboveSource) if source_keeps_records => true,
            _ => stops_switchover(reason, |_| true),
        })
    };
    let verdict =
        settled_verdict(&mut pair.copy, &pair.mirror, |verdict| !obstacles(verdict).fails()).await?;
    pair.renew();
    output::fields(json!({ "readiness": verdict.as_value() }));
    verdict.rows().iter().for_each(|(label, text)| eprintln!("{label}: {text}"));
    match obstacles(&verdict).reasons().first() {
        Some(first) => Err(Failure::refused(format!(
            "the copy is not ready: {}. Nothing was changed. To go on anyway: --accept-differences",
            sentence(first)
        ))),
        None => Ok(()),
    }
}

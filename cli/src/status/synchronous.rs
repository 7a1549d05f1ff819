//! PURE: synchronous mirroring in sentences, at the copy and at the source. Each state says what producers see.

use common::config::mirror::synchronous::MODE;
use common::mirror::reason::ReasonCode;
use common::mirror::synchronous::status::{HoldStatus, SyncStatus};
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::synchronous::{DescribedHold, HoldState, SyncMode, SyncState};
use serde_json::{Value, json};

use super::model::{Finding, Names, Next, Tone};
use crate::admin::printable;
use crate::verdict::{code, sentence};
use crate::words::{count, duration_ms, flag, quoted, some_of};

pub const RUNBOOK: &str = "copy-lost";

pub fn needs_person(sync: &SyncStatus) -> bool {
    !matches!(sync.state, SyncState::Off | SyncState::InSync)
}

/// The sentences of this module tell such a reason.
pub fn is_told(reason: &DescribedReason) -> bool {
    use ReasonCode::{SyncJoining, SyncLeaving, SyncRefused, SyncUnknown};
    matches!(code(reason), Some(SyncJoining | SyncLeaving | SyncRefused | SyncUnknown))
}

/// Empty for a mirror without the mode.
pub fn sentences(sync: &SyncStatus, source: &str) -> Vec<String> {
    let (mode, topics) = (sync.mode.name(), named(&sync.topics));
    let is_strict = sync.mode == SyncMode::Strict;
    let state = match sync.state {
        SyncState::Off => return Vec::new(),
        SyncState::InSync if is_strict => {
            format!(
                "In sync (strict): {source} acknowledges a record of {topics} only when this cluster has it."
            )
        }
        SyncState::InSync => format!(
            "In sync ({mode}): {source} waits for this copy of {topics}, and goes on alone after a time-out."
        ),
        SyncState::Joining => format!(
            "JOINING ({mode}): a failover can still lose acknowledged records. Producers at {source} may wait for \
             this copy of {topics} already."
        ),
        SyncState::Unknown if sync.told_mode().is_none() => return Vec::new(),
        SyncState::Unknown if is_strict => format!(
            "SYNC NOT KNOWN (strict): if {source} runs and does not hear this copy, PRODUCERS THERE WAIT on {topics}."
        ),
        SyncState::Unknown => format!(
            "SYNC NOT KNOWN ({mode}): {source} may have gone on alone with {topics}. A failover can lose acknowledged \
             records."
        ),
        SyncState::Leaving => format!(
            "LEAVING: {source} has not accepted the mode off. Until then, PRODUCERS THERE CAN WAIT for this copy, and \
             a failover promises nothing."
        ),
    };
    let why = sync.reason.as_ref().filter(|_| needs_person(sync));
    [state].into_iter().chain(why.map(|reason| format!("Why: {}.", sentence(reason)))).collect()
}

fn named(topics: &[String]) -> String {
    if topics.is_empty() { "the synchronous topics".to_owned() } else { some_of(topics) }
}

pub fn next(sync: &SyncStatus, mirror: &str, here: &Names, source: Option<&Names>) -> Vec<Next> {
    let mirror = flag("--mirror", mirror);
    let is_refused = sync.reason.as_ref().and_then(code) == Some(ReasonCode::SyncRefused);
    match sync.state {
        SyncState::Off | SyncState::InSync => Vec::new(),
        SyncState::Joining => {
            let wait = Next::new(format!("status {} --wait", here.flags), "ends when the mirror is in sync");
            let off = format!("mirror alter {} {mirror} --config {MODE}=off --dry-run", here.flags);
            let off = Next::new(off, "if you cannot remove the cause: copy asynchronously");
            [wait].into_iter().chain(is_refused.then_some(off)).collect()
        }
        SyncState::Unknown | SyncState::Leaving => {
            let look = source
                .map(|source| Next::new(format!("status {}", source.flags), "do producers wait there?"));
            let runbook = Next::new(format!("runbook {RUNBOOK}"), "if producers wait at the source");
            look.into_iter().chain([runbook]).collect()
        }
    }
}

pub fn as_value(sync: &SyncStatus) -> Value {
    let reason =
        sync.reason.as_ref().map(|reason| json!({ "code": reason.code.as_str(), "text": sentence(reason) }));
    json!({ "mode": sync.told_mode().map(SyncMode::name), "state": sync.state.name(), "topics": sync.topics, "reason": reason })
}

pub fn topic_names(hold: &DescribedHold) -> Vec<&str> {
    hold.topics.iter().map(|topic| topic.name.as_str()).collect()
}

pub fn held_topics(hold: &DescribedHold) -> String {
    match (some_of(topic_names(hold)), hold.hidden_topics) {
        (names, ..=0) => names,
        (names, hidden) if names.is_empty() => format!("{} that you may not see", count(hidden, "topic")),
        (names, hidden) => format!("{names} and {} that you may not see", count(hidden, "topic")),
    }
}

/// The other cluster has chosen both names.
pub fn copy_name(hold: &DescribedHold) -> String {
    format!("mirror {} of cluster {}", quoted(&hold.mirror_name), quoted(&hold.copy_cluster_id))
}

/// The arguments of `kagami` that choose this hold.
pub fn unsync(hold: &DescribedHold, flags: &str, is_name_shared: bool) -> String {
    let copy = is_name_shared.then(|| format!(" {}", flag("--copy-cluster-id", &hold.copy_cluster_id)));
    format!("mirror unsync {flags} {}{}", flag("--mirror", &hold.mirror_name), copy.unwrap_or_default())
}

pub fn findings(all: &[HoldStatus], here: &Names) -> Vec<Finding> {
    let findings = all.iter().map(|status| {
        let namesakes = all.iter().filter(|other| other.hold.mirror_name == status.hold.mirror_name);
        finding(status, &here.name, &unsync(&status.hold, &here.flags, namesakes.count() > 1))
    });
    findings.chain(all.iter().filter_map(|status| mixed(&status.hold))).collect()
}

/// An application may mix topics on purpose, so this needs no person.
fn mixed(hold: &DescribedHold) -> Option<Finding> {
    (!hold.mixed_topics.is_empty()).then(|| {
        let text = format!(
            "MIXED TRANSACTIONS: transactions of synchronous topics have also used {}. A failover to {} can lose that \
             part of a transaction. To prevent that, make these topics synchronous in that mirror.",
            some_of(hold.mixed_topics.iter().map(|name| printable(name))),
            copy_name(hold)
        );
        Finding::new(Tone::Note, text)
    })
}

fn finding(HoldStatus { hold, state, .. }: &HoldStatus, here: &str, unsync: &str) -> Finding {
    let (copy, topics, mode) = (copy_name(hold), held_topics(hold), hold.mode.name());
    let preview = Next::new(format!("{unsync} --dry-run"), "how to go on without the copy; changes nothing");
    let finding = match state {
        Some(HoldState::Holding) => {
            return Finding::new(Tone::Note, format!("Each write to {topics} waits for {copy} ({mode})."));
        }
        Some(HoldState::Blocked) => {
            let outlook = match hold.mode {
                SyncMode::Fallback => format!("{here} goes on alone as soon as its controllers agree"),
                _ => "That lasts until the copy confirms again, or until you go on without it. First look at its \
                      status, and find out whether it has taken over"
                    .to_owned(),
            };
            let text = format!(
                "PRODUCERS WAIT in {} of {topics}: {copy} has not confirmed a record within {}. {outlook}.",
                count(hold.blocked_partitions, "partition"),
                duration_ms(hold.timeout_ms.into())
            );
            Finding::new(Tone::Bad, text).then(preview)
        }
        Some(HoldState::Lifted) => {
            let cause = if hold.is_lifted_by_force { "an operator's unsync" } else { "a time-out" };
            let text = format!(
                "NOT IN SYNC: since {cause}, {here} acknowledges writes to {topics} without {copy}. A failover can \
                 lose them. When the copy has caught up, {here} waits for it again."
            );
            let delete =
                Next::new(format!("{unsync} --delete --dry-run"), "only if the copy is lost for good");
            Finding::new(Tone::Warning, text).then(delete)
        }
        None => {
            let text = format!(
                "It is NOT KNOWN whether producers of {topics} wait for {copy} ({mode}): a broker here does not answer."
            );
            Finding::new(Tone::Warning, text)
        }
    };
    finding.then(Next::runbook(RUNBOOK))
}

pub fn hold_value(HoldStatus { hold, state, .. }: &HoldStatus) -> Value {
    json!({
        "mirror": hold.mirror_name.as_str(), "copy_cluster_id": hold.copy_cluster_id.as_str(),
        "mode": hold.mode.name(), "state": state.map(HoldState::name), "topics": topic_names(hold),
        "mixed_topics": Vec::from_iter(hold.mixed_topics.iter().map(|name| name.as_str())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::names;

    fn hold(mirror: &'static str, copy: &'static str, state: Option<HoldState>) -> HoldStatus {
        let hold =
            DescribedHold { mirror_name: mirror.into(), copy_cluster_id: copy.into(), ..Default::default() };
        HoldStatus { hold, state, reason: None }
    }

    #[test]
    fn each_state_that_needs_a_person_has_a_next_step() {
        for &state in SyncState::ALL {
            let sync = SyncStatus { mode: SyncMode::Strict, state, ..Default::default() };
            assert_eq!(
                next(&sync, "dr", &names("berlin"), None).is_empty(),
                !needs_person(&sync),
                "{state:?}"
            );
            assert_eq!(sentences(&sync, "paris").is_empty(), state == SyncState::Off, "{state:?}");
        }
        for state in HoldState::ALL.iter().copied().map(Some).chain([None]) {
            let found = findings(&[hold("dr", "b", state)], &names("paris")).remove(0);
            let is_calm = state == Some(HoldState::Holding);
            assert_eq!((found.tone.needs_person(), found.next.is_empty()), (!is_calm, is_calm), "{state:?}");
        }
    }

    #[test]
    fn mixed_topics_are_named_and_need_no_person() {
        let mut status = hold("dr", "b", Some(HoldState::Holding));
        status.hold.mixed_topics = vec!["audit".into()];
        assert_eq!(hold_value(&status)["mixed_topics"], json!(["audit"]));
        let found = findings(&[status], &names("paris")).remove(1);
        assert!(found.text.contains("also used audit.") && !found.tone.needs_person());
    }

    #[test]
    fn the_names_of_another_cluster_stay_words_of_the_advice() {
        let blocked = Some(HoldState::Blocked);
        let all = [hold("--delete", "$(x)", blocked), hold("--delete", "b", blocked)];
        assert_eq!(
            findings(&all, &names("paris"))[0].next[0].command,
            "kagami mirror unsync --cluster paris --mirror=--delete --copy-cluster-id '$(x)' --dry-run"
        );
    }
}

//! At the source: commits the intent to claim a sync period, and ends the wait for the standby after a win (W3).

use std::sync::Arc;

use common::metadata::MetadataRecord;
use common::metadata::synchronous::{Lift, SyncHold};
use common::metadata::witness::Mode;
use kagami_mirror::synchronous::witness::claims::Step;
use kagami_mirror::synchronous::witness::holds::source_of;
use kagami_mirror::synchronous::witness::proposal::WitnessProposal;
use protocol::ErrorCode;

use super::entries;
use crate::control::mirror::operation::Deciding;
use crate::control::result::{ControlError, refuse};

pub(super) fn decide(
    deciding: &Deciding<'_>,
    proposal: &WitnessProposal,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (image, period) = (deciding.image, proposal.term);
    let hold = image.sync_hold(&proposal.copy_cluster_id, &proposal.mirror);
    let Some((hold, source)) = hold.and_then(|hold| Some((hold, source_of(image, hold)?))) else {
        return refuse(ErrorCode::UnknownMirror, "this cluster has no such hold with a witness");
    };
    let present = source.held.agreement;
    match proposal.step {
        Step::Observe if present.settings.mode == Mode::Observe && present.term == period => {
            Ok(entries::observed(deciding, proposal))
        }
        Step::Claim if source.may_lift(period) => Ok(entries::intent(deciding, proposal)),
        Step::Act if source.may_lift(period) => {
            let lift = Some(Lift { id: image.offset.next().0, is_forced: false, is_granted: true });
            let detail = format!("continues without cluster {}", hold.copy_cluster_id);
            let mut records = entries::done(deciding, proposal, "unsync", &detail);
            records.push(MetadataRecord::SyncHold {
                hold: Arc::new(SyncHold { lift, ..SyncHold::clone(hold) }),
            });
            Ok(records)
        }
        _ => {
            refuse(ErrorCode::PolicyViolation, format!("this cluster may not lift the hold in term {period}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use common::ids::MetadataOffset;
    use common::metadata::MetadataImage;
    use common::metadata::fences::{Fence, FenceStage};
    use common::metadata::operations::{MirrorOperation, OperationTopic};
    use common::metadata::roles::{Cause, Role, SiteRole};
    use common::metadata::synchronous::{HeldTopic, SyncMode};
    use common::metadata::witness::{Agreement, Folder, Held, Settings, Term};
    use kagami_mirror::synchronous::witness::claims::Side;

    use super::*;
    use crate::control::testing::*;

    const TERM: Term = Term(7);
    const HELD_SINCE: MetadataOffset = MetadataOffset(100);

    fn hold(term: Term, mode: Mode, is_restored: bool) -> MetadataRecord {
        let agreement = Agreement { term, settings: Settings { mode, folder: Folder(1), timeout_ms: 2_000 } };
        let hold = SyncHold {
            copy_cluster_id: "berlin".into(),
            mirror: "dr".into(),
            mode: SyncMode::Strict,
            topics: [(topic_id(1), HeldTopic::named(HELD_SINCE, 1))].into(),
            witness: Some(Held { agreement, is_restored }),
            ..SyncHold::default()
        };
        MetadataRecord::SyncHold { hold: Arc::new(hold) }
    }

    fn role(role: Role, cause: Cause, since: MetadataOffset) -> MetadataRecord {
        SiteRole {
            name: "dr".into(),
            peer_cluster_id: "berlin".into(),
            role,
            cause,
            since,
            ..SiteRole::default()
        }
        .record()
    }

    fn operation(topic: &'static str, validate_only: bool) -> MetadataRecord {
        let topics = vec![OperationTopic { name: topic.into(), ..Default::default() }];
        let operation = Arc::new(MirrorOperation { topics, validate_only, ..Default::default() });
        MetadataRecord::MirrorOperation { operation }
    }

    fn source_after(change: &MetadataRecord) -> MetadataImage {
        let mut image = with_brokers(&[1]);
        let levels = crate::control::feature::bootstrap(&image);
        replay(&mut image, levels);
        add_topic(&mut image, "orders", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
        replay(&mut image, vec![hold(TERM, Mode::On, false), change.clone()]);
        image
    }

    fn commits(image: &mut MetadataImage, step: Step) -> bool {
        let (mirror, copy_cluster_id) = ("dr".to_owned(), "berlin".to_owned());
        let proposal = WitnessProposal {
            mirror,
            copy_cluster_id,
            term: TERM,
            side: Side::Source,
            step,
            coordinator_epoch: -1,
        };
        let deciding = Deciding { image, settings: &settings(), random: &mut Numbers::default(), wall_ms: 0 };
        let Ok(records) = decide(&deciding, &proposal) else { return false };
        assert!(!records.is_empty());
        replay(image, records);
        true
    }

    #[test]
    fn each_intent_is_a_commit_and_a_win_lifts_the_hold_once() {
        let took_over_earlier = role(Role::Production, Cause::TakeOver, MetadataOffset(1));
        let took_over_again = SiteRole {
            name: "dr".into(),
            peer_cluster_id: "berlin".into(),
            role: Role::Production,
            cause: Cause::TakeOver,
            since: HELD_SINCE.next(),
            has_failed_back: true,
            ..SiteRole::default()
        };
        for harmless in [
            took_over_earlier,
            took_over_again.record(),
            operation("orders", true),
            operation("other", false),
        ] {
            let image = &mut source_after(&harmless);
            let lift = |image: &MetadataImage| image.sync_hold("berlin", "dr").unwrap().lift;
            assert!(commits(image, Step::Claim) && commits(image, Step::Claim), "{harmless:?}");
            assert_eq!(lift(image), None);
            assert!(commits(image, Step::Act));
            assert!(lift(image).is_some_and(|lift| lift.is_granted && !lift.is_forced));
            assert!(!commits(image, Step::Act));
        }
    }

    #[test]
    fn only_free_production_claims_and_lifts_and_only_in_its_present_term() {
        let fence = Fence {
            stage: FenceStage::Closed,
            version: HELD_SINCE,
            ticket: None,
            mirror: "dr".into(),
            peer_cluster_id: "berlin".into(),
            peer_name: "berlin".into(),
            since_ms: 0,
            until_ms: None,
        };
        for obstacle in [
            hold(Term(8), Mode::On, false),
            hold(TERM, Mode::Observe, false),
            hold(TERM, Mode::Off, false),
            hold(TERM, Mode::On, true),
            role(Role::Superseded, Cause::Notice, HELD_SINCE.next()),
            role(Role::Standby, Cause::Seal, HELD_SINCE.next()),
            role(Role::Production, Cause::TakeOver, HELD_SINCE.next()),
            operation("orders", false),
            MetadataRecord::Fence { topic_id: topic_id(1), fence: Some(fence) },
        ] {
            let image = &mut source_after(&obstacle);
            assert!(!commits(image, Step::Claim) && !commits(image, Step::Act), "{obstacle:?}");
        }
    }
}

//! Typed arguments stand beside the sentences that released programs read and send.

use kagami_mirror::reason::sentences::{argument_of, detail_of};
use kagami_mirror::reason::{Reason, ReasonArgument, ReasonCode};
use kagami_mirror::sides::role::findings::{lacking_permission, source_superseded};
use kagami_mirror::status::readiness::shortened;
use protocol::mirror::reason::DescribedReason;

fn released_reasons() -> [Reason; 2] {
    let superseded = source_superseded("dr", "cluster abc at rome:9092", "rome:9092");
    [
        superseded.with_argument(ReasonArgument::Successor("abc".into())),
        lacking_permission(ReasonCode::CannotFence, "dr"),
    ]
}

#[test]
fn a_reason_has_the_same_arguments_from_an_older_node_and_in_other_words() {
    for reason in released_reasons() {
        let reworded =
            DescribedReason { text: "other words".into(), command: Some("true".into()), ..reason.reported() };
        for told in [reason.described(), reworded] {
            assert_eq!(argument_of(&told).map(Box::new), reason.argument, "{told:?}");
            assert_eq!(detail_of(&told, reason.code), reason.detail);
        }
    }
}

#[test]
fn a_released_command_still_finds_the_source_in_a_grant() {
    let [_, grant] = released_reasons();
    let line = "kagami acl add --cluster SOURCE --principal MIRROR_USER --operation alter --mirror dr";
    assert_eq!(grant.reported().command.as_deref(), Some(line));
}

#[test]
fn a_reason_of_an_older_and_a_newer_broker_counts_once() {
    let [reason, _] = released_reasons();
    assert_eq!(shortened(vec![reason.reported(), reason.described()], 5), [reason.reported()]);
}

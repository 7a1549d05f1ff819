//! How the answers and `healthy` follow from the reports.

use kagami_mirror::reason::evidence::Question;
use kagami_mirror::status::answers::Outcome;
use protocol::mirror::synchronous::DescribedHold;
use protocol::mirror::transactions::RefusedCommits;

use super::*;

fn answer(status: &Status, question: Question) -> (Outcome, String) {
    let answer = &status.answers()[question as usize];
    (answer.outcome, answer.grounds())
}

#[test]
fn the_applications_are_unknown_from_the_moment_at_which_the_source_cannot_be_asked() {
    let of_jobs = [Reason::new(ReasonCode::AclsNotCopied, "could not ask the source: refused")];
    let of_leaders = [of_jobs[0].clone(), Reason::new(ReasonCode::SourceSilent, "").of_topic("orders")];
    for (detail, reasons) in [(copying(), &of_jobs[..]), (silent(), &of_leaders[..])] {
        let mut part = with_reasons(vec![detail], reasons);
        part.mirror.group_offsets = Some(GroupOffsets::default());
        let status = judged(report(&[part]));
        let last = "the source cannot be asked; the last check, 5 ms ago, found no fault".to_owned();
        assert_eq!(
            (answer(&status, Question::Applications), status.is_healthy()),
            ((Outcome::Unknown, last), false)
        );
        let page = page::text(&status);
        assert!(page.contains("Not ready (mirror dr): ") && !page.contains("ACLs of the source"), "{page}");
    }
    // Only the coordinator's error counts, because another broker can keep an old one.
    let status = judged(report(&[with_reasons(vec![copying()], &of_jobs)]));
    let problem = "ACLs of the source are not being copied".to_owned();
    assert_eq!(answer(&status, Question::Applications), (Outcome::No, problem));
}

#[test]
fn the_states_of_an_older_broker_decide_the_answer_and_the_health() {
    let mut part = told(1, vec![failed("too short".to_owned())]);
    (part.mirror.readiness, part.mirror.evidence) = (None, None);
    let status = judged(report(&[part]));
    let problem = "some partitions have stopped copying".to_owned();
    assert_eq!((answer(&status, Question::Current), status.is_healthy()), ((Outcome::No, problem), false));
}

#[test]
fn each_reason_of_a_broker_has_the_effect_that_the_table_gives_it() {
    use kagami_mirror::reason::Severity::{Notes, Warns};
    for &code in ReasonCode::ALL {
        let status = judged(report(&[with_reasons(vec![copying()], &[Reason::new(code, "")])]));
        assert_eq!(status.is_healthy(), matches!(code.severity(), Warns | Notes), "{}", page::text(&status));
    }
}

#[test]
fn a_note_is_in_the_status_and_in_no_preview() {
    let status = judged(report(&[with_reasons(vec![copying()], &[Reason::new(ReasonCode::NotTiered, "")])]));
    let page = page::text(&status);
    assert!(page.contains("\nReady. ") && page.contains("Note (mirror dr): some topics are not"), "{page}");
    let for_previews = status.mirrors[0].verdict.findings();
    assert!(for_previews.is_empty(), "{for_previews:?}");
}

#[test]
fn the_findings_of_the_status_itself_keep_their_codes_and_exit_codes() {
    fn mirror_of(report: &mut ClusterReport) -> &mut DescribedMirror {
        &mut report.mirrors.get_mut("dr").unwrap()[0].mirror
    }
    fn hold(report: &mut ClusterReport) {
        let mixed_topics = vec!["audit".into()];
        report.nodes[0].holds =
            vec![DescribedHold { blocked_partitions: 0, mixed_topics, ..Default::default() }];
    }
    type Change = fn(&mut ClusterReport);
    let rows: [(Change, &str, bool); 12] = [
        (|it| it.quorum_error = Some("timed out".to_owned().into()), "no_quorum", false),
        (|it| it.nodes[0].disks[0].is_online = false, "disk_offline", false),
        (
            |it| it.nodes[0].failing_coordinator_partitions = Some(vec!["t-7".into()]),
            "coordinator_fails",
            false,
        ),
        (|it| it.nodes[0].login_trouble = Some("no keys".into()), "logins_fail", false),
        (|it| it.nodes[0].program.certificate_ends_ms = Some(NOW_MS), "certificate_expires", false),
        (|it| it.nodes[0].disks[0].free_bytes = Some(10), "disk_filling", true),
        (|it| it.nodes[0].program.level = Some(1), "upgrade_possible", true),
        (
            |it| it.nodes[0].refused_commits = Some(RefusedCommits { named: Vec::new(), more: 1 }),
            "refused_commits",
            true,
        ),
        (hold, "sync_holding", true),
        (hold, "mixed_transactions", true),
        (|it| mirror_of(it).warning = Some("no TLS".into()), "unsafe_connection", true),
        (
            |it| {
                let obstacle = Some("the coordinator loads".into());
                mirror_of(it).group_offsets =
                    Some(GroupOffsets { obstacle, full_round_ended_ms_ago: -1, ..Default::default() });
            },
            "group_offsets_wait",
            true,
        ),
    ];
    for (change, code, is_healthy) in rows {
        let status = status(vec![copying()], change);
        let is_found = finding_codes(&status).iter().any(|found| found == code);
        assert!(is_found && status.is_healthy() == is_healthy, "{code}: {}", page::text(&status));
    }
}

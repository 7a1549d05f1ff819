//! Whole screens. Each must tell a reader who does not know Kagami what is at risk, and what to do next.
//! `KAGAMI_NEW_GOLDEN=1` writes the files anew.

use std::path::Path;

use kagami_mirror::reason::ReasonCode::*;
use protocol::mirror::describe_mirrors::GroupLeftAlone;
use protocol::mirror::tier::DescribedBackup;

use super::*;

#[track_caller]
fn assert_screen(name: &str, status: &Status) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/status/tests/{name}.txt"));
    let screen = page::text(status) + "\n";
    if std::env::var_os("KAGAMI_NEW_GOLDEN").is_some() {
        std::fs::write(&path, &screen).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|golden| golden == screen),
        "{name}.txt is not:\n{screen}"
    );
}

/// The broker's answer, with group offsets that were copied so long ago.
fn answer(details: Vec<PartitionDetail>, offsets_ms_ago: i64, reasons: &[Reason]) -> Told {
    let mut part = told(1, details);
    part.mirror.readiness = Some(reasons.iter().map(Reason::described).collect());
    part.mirror.patterns_active = true;
    (part.mirror.source_error, part.mirror.source_error_parts) = (None, None);
    part.mirror.group_offsets = Some(GroupOffsets {
        full_round_began_ms_ago: offsets_ms_ago,
        full_round_ended_ms_ago: offsets_ms_ago,
        ..Default::default()
    });
    part
}

#[test]
fn a_healthy_copy() {
    let status = judged(report(&[answer(vec![copying(); 3], 400, &[])]));
    assert!(status.is_healthy() && status.is_ready());
    assert_screen("healthy", &status);
}

fn of_backup(mut part: Told, point_ms_ago: i64) -> Status {
    let (store_url, complete_point_ms) = (Some("s3://bucket/paris".into()), NOW_MS - point_ms_ago);
    part.mirror.backup = Some(Box::new(DescribedBackup { store_url, complete_point_ms }));
    judged(report(&[part]))
}

pub fn backup_of_lost_source() -> Status {
    let reasons =
        [Reason::new(SourceSilent, "partition 0").of_topic("orders"), Reason::new(UsersMissing, "shop")];
    of_backup(answer(vec![silent(); 3], 501_500, &reasons), 620_000)
}

#[test]
fn a_backup_needs_no_users_limits_or_fence_but_its_acls() {
    let reasons = [UsersMissing, LimitNarrower, QuotasDiffer, CannotFence].map(|code| Reason::new(code, ""));
    let mut part = answer(vec![copying(); 3], 400, &reasons);
    part.mirror.evidence = evidence(Some(EvidenceKind::UserCheck));
    assert!(!judged(report(&[part.clone()])).is_healthy());
    let status = of_backup(part, 130_000);
    assert!(status.is_healthy() && status.findings().is_empty());
    assert_screen("backup", &status);
    let acls = [Reason::new(AclsNotCopied, "the source has refused the request")];
    assert_screen("backup-without-acls", &of_backup(answer(vec![copying(); 3], 400, &acls), 130_000));
}

#[test]
fn a_backup_of_a_dead_source_advises_a_restore() {
    assert_screen("backup-dead-source", &backup_of_lost_source());
}

#[test]
fn a_dead_source_is_one_finding() {
    let error = "could not ask the source: cannot connect to paris-1:9092: it does not answer as a broker";
    let reasons = [
        Reason::new(SourceSilent, "partition 0").of_topic("orders"),
        Reason::new(AclsNotCopied, error),
        Reason::new(ListingFails, ""),
        Reason::new(GroupOffsetsOld, ""),
        Reason::new(ConfigsUnreadable, error).of_topic("orders"),
    ];
    let mut part = answer(vec![silent(); 3], 501_500, &reasons);
    (part.mirror.source_error, part.mirror.listing_fails) = (Some(error.into()), true);
    part.mirror.source_error_parts = error_parts(error.trim_start_matches("could not ask the source: "));
    let status = judged(report(&[part]));
    assert_eq!(status.findings().len(), 1);
    assert_screen("dead-source", &status);
}

#[test]
fn five_faults_are_five_findings() {
    let in_use = "a client uses the group in this cluster, or did so within mirror.groups.idle.ms";
    let held_back =
        |group: &str, topic: &str| Reason::new(GroupHeldBack, format!("{group}: {in_use}")).of_topic(topic);
    let reasons = [
        Reason::new(SourceShorter, "partition 1").of_topic("orders"),
        held_back("billing", "orders"),
        held_back("billing", "payments"),
        held_back("search", "orders"),
        Reason::new(TopicNotFound, "").of_topic("odrers").mended_by(
            "kagami mirror alter $CLUSTER_FLAGS --mirror dr --config mirror.topics.include=orders",
        ),
        Reason::new(ConfigDiffers, "min.insync.replicas is 1 in this cluster and 2 at the source")
            .of_topic("payments")
            .mended_by("kagami topic alter $CLUSTER_FLAGS --topic payments --config min.insync.replicas=2"),
    ];
    let shorter = PartitionDetail {
        next_retry_ms: -1,
        ..failed("source log is shorter: it ends at offset 7, and the copy at offset 9".to_owned())
    };
    let mut part = answer(vec![copying(), shorter, copying()], 400, &reasons);
    let left_alone = ["billing", "search"].map(|id| GroupLeftAlone {
        group_id: id.into(),
        cause: "in_use".into(),
        reason: in_use.into(),
    });
    part.mirror.group_offsets.as_mut().unwrap().left_alone = left_alone.into();
    let mut report = report(&[part]);
    report.nodes[0].disks[0] = Disk {
        path: "/data".into(),
        is_online: true,
        size_bytes: Some(500_000_000_000),
        free_bytes: Some(2_000_000_000),
    };
    let status = judged(report);
    let findings = status.findings();
    assert_eq!(findings.len(), 5);
    assert!(findings.iter().any(|found| found.is(GroupHeldBack) && found.groups.len() == 2));
    assert_screen("five-faults", &status);
}

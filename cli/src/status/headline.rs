//! PURE: how a mirror stands, in the few lines above its findings. The screen and the console show the same lines.

use common::words::{clock, count, duration_ms, number, some_of};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::reason::evidence::{EvidenceKind, Observation};
use kagami_mirror::status::answers::{Answer, Outcome};
use kagami_report::status::mirror::{Condition, Group, Kind, MirrorStatus};
use kagami_report::status::verdict::code;
use kagami_report::status::{Handshake, Status, synchronous};
use protocol::mirror::borrowed::{BorrowStage, Purpose};

/// So many groups of partitions are shown with their reasons.
const SHOWN_GROUPS: usize = 5;

pub fn summary(status: &Status) -> Vec<String> {
    let trouble = match status.failed_handshake {
        Some(Handshake::Authentication) => "AUTHENTICATION FAILED",
        Some(Handshake::Tls) => "TLS HANDSHAKE FAILED",
        None => "NO NODE ANSWERS",
    };
    status.report.as_ref().map_or_else(|| vec![trouble.to_owned()], |report| report.summary())
}

/// The roles, and the tier.
pub fn below_summary(status: &Status) -> Vec<String> {
    let Some(report) = &status.report else { return Vec::new() };
    // The role of a backup is `standby` too, which would only mislead.
    let roles = if status.only_backup().is_some() { Vec::new() } else { report.role_lines() };
    roles.into_iter().chain(report.tier().map(|tier| tier.line(status.at_ms))).collect()
}

/// Stays the same while the condition lasts, so that a screen reader reads the headline once.
pub fn headline(mirror: &MirrorStatus) -> String {
    let source = mirror.source_name();
    let partitions = |kind| count(mirror.count(kind), "partition");
    match mirror.condition() {
        Condition::SourceSilent => {
            let part = if mirror.hears_part_of_source() { "PART OF THE " } else { "" };
            format!("{part}SOURCE UNREACHABLE")
        }
        Condition::Drill if mirror.is_cut_off_in_drill() => {
            "A DRILL has not ended, and the SOURCE is UNREACHABLE".to_owned()
        }
        Condition::Drill => "A DRILL has not ended".to_owned(),
        Condition::Paused => format!("PAUSED: nothing is copied from {source}"),
        Condition::Failed => format!("{} FAILED", partitions(Kind::Failed)),
        Condition::PushFailed => {
            format!("The push of {} to {source} has FAILED", partitions(Kind::PushFailed))
        }
        Condition::Unknown
            if mirror.groups.iter().any(|group| group.codes.contains(&ReasonCode::SourceDenies)) =>
        {
            format!("ACCESS DENIED: {source} does not let the mirror read some topics")
        }
        Condition::Unknown => "The state of the copy is partly NOT KNOWN".to_owned(),
        Condition::FailingOver => "A FAILOVER has not ended".to_owned(),
        Condition::Preparing => format!("PREPARING to copy from {source}"),
        Condition::Behind => format!("Copying from {source}, but LAGGING"),
        Condition::NotCopied if mirror.deleted().any(Group::is_replaced) => {
            format!("NOT COPIED: {source} has deleted a topic, and has made a new topic with its name")
        }
        Condition::NotCopied => {
            format!("NOT COPIED: {source} has deleted a topic. Its copy stays read-only")
        }
        Condition::ListingFails => format!("CANNOT LIST the topics of {source}"),
        Condition::PatternsStopped => format!("NEW TOPICS of {source} are not copied"),
        Condition::TopicsSkipped => format!("SKIPPED: a pattern fits topics of {source} that are not copied"),
        Condition::NotReady if mirror.backup.is_some() => {
            format!("INCOMPLETE: the backup of {source} needs attention")
        }
        Condition::NotReady => format!("NOT READY to take over from {source}"),
        Condition::FirstCopy => format!("Catching up with {source} (a first copy, or a new leader)"),
        Condition::NotInSync => format!("NOT IN SYNC with {source}"),
        Condition::Copying => format!("Copying from {source}"),
        Condition::Pushing => format!("Production runs in this cluster, and is pushed to {source}"),
        Condition::FailedOver if mirror.production.is_taken_back() => {
            format!("TAKEN OVER by {source}: keep the clients away from this cluster")
        }
        Condition::FailedOver => format!("Writable in this cluster: nothing is copied from {source}"),
        Condition::Empty => "No topics yet".to_owned(),
    }
}

/// The figure beside the headline.
pub fn figure(mirror: &MirrorStatus) -> Option<String> {
    match mirror.condition() {
        Condition::SourceSilent => {
            Some(format!("no answer for {}", duration_ms(mirror.at_ms - mirror.silent_since_ms()?)))
        }
        Condition::FirstCopy => Some(format!("{} to go", count(mirror.missing_records()?, "record"))),
        Condition::Pushing => Some(format!("up to {} behind", count(mirror.push_lag()?, "offset"))),
        Condition::Copying | Condition::Behind | Condition::NotInSync => {
            Some(format!("{} behind", duration_ms(mirror.behind_ms()?)))
        }
        // The line below the headline tells up to when the copy is complete.
        _ => None,
    }
}

pub fn sentences(mirror: &MirrorStatus) -> Vec<String> {
    let (source, sync) = (mirror.source_name(), &mirror.sync);
    let mut lines =
        if synchronous::needs_person(sync) { Vec::new() } else { synchronous::sentences(sync, source) };
    // The time is that of the log ends, and must not pass for the verdict.
    let lacks_records = [
        ReasonCode::LogDamaged,
        ReasonCode::PartitionsMissing,
        ReasonCode::StartsAboveSource,
        ReasonCode::ShorterRetention,
        ReasonCode::StartPoint,
    ]
    .map(Some);
    // The topics of a drill are not copied, and the time would speak only of the others.
    if !matches!(mirror.condition(), Condition::NotReady | Condition::Drill)
        && !mirror.verdict.reasons().iter().any(|reason| lacks_records.contains(&code(reason)))
    {
        lines.extend(completeness(mirror));
    }
    let fenced = mirror.described.borrowed.iter().filter(|topic| topic.purpose != Purpose::Push);
    let fenced = some_of(fenced.filter(|topic| topic.stage == BorrowStage::Held).map(|it| it.topic.as_str()));
    lines.extend((!fenced.is_empty()).then(|| format!("A fence at {source} refuses writes to {fenced}.")));
    lines
}

fn completeness(mirror: &MirrorStatus) -> Option<String> {
    let all: i64 = mirror.read_only().map(|group| group.count).reduce(|sum, count| sum + count)?;
    let known: i64 =
        mirror.read_only().filter(|group| group.complete_ms.is_some()).map(|group| group.count).sum();
    let Some(oldest_ms) = mirror.read_only().filter_map(|group| group.complete_ms).min() else {
        return Some("It is not known up to when the records are complete.".to_owned());
    };
    let until = clock(oldest_ms, mirror.at_ms);
    Some(match known == all && mirror.described.hidden_topics == 0 {
        true => format!("The records are complete up to {until}."),
        false => format!(
            "The records of {} are complete up to {until}. For the others no time is known.",
            count(known, "partition")
        ),
    })
}

/// `2 FAILED · 118 MIRRORING`.
pub fn counts(mirror: &MirrorStatus) -> String {
    let present = Kind::ALL.into_iter().filter(|kind| mirror.count(*kind) > 0);
    present
        .map(|kind| format!("{} {}", number(mirror.count(kind)), kind.words().1))
        .collect::<Vec<_>>()
        .join(" · ")
}

/// Partitions that work, and have something to tell, such as a throttle. The findings tell of the other partitions.
pub fn remarks(mirror: &MirrorStatus) -> Vec<String> {
    let mut groups = mirror.remarkable();
    groups.retain(|group| group.kind >= Kind::FirstCopy);
    let more = groups.iter().skip(SHOWN_GROUPS).map(|group| group.count).reduce(i64::saturating_add);
    let more = more.map(|more| format!("and {} with other reasons", count(more, "partition")));
    groups.iter().take(SHOWN_GROUPS).map(|group| group.line(mirror.at_ms)).chain(more).collect()
}

/// Only for a healthy status. Otherwise the findings tell what is wrong.
pub fn readiness(status: &Status) -> Option<String> {
    if !status.is_healthy() || !status.is_ready() {
        return None;
    }
    if let Some(backup) = status.only_backup() {
        return Some(format!(
            "No fault is known. To check the bucket, run: {}",
            backup.check().line(&status.access)
        ));
    }
    let mut answers = status.answers();
    // An older or silent broker makes all answers unknown, and then more than the passwords is unchecked.
    let is_complete = answers.iter().any(|it| it.outcome == Outcome::Yes);
    let passwords = answers.iter().position(|it| is_complete && lacks_only_passwords(it));
    let passwords = match passwords {
        Some(place) => passwords_text(&answers.remove(place)),
        None if answers.iter().any(has_only_other_credentials) => OTHER_CREDENTIALS.to_owned(),
        None => String::new(),
    };
    let lists = [(Outcome::Yes, "Checked"), (Outcome::Unknown, "Not checked")].map(|(outcome, label)| {
        let ids =
            Vec::from_iter(answers.iter().filter(|it| it.outcome == outcome).map(|it| it.question.id()));
        if ids.is_empty() { String::new() } else { format!(" {label}: {}.", ids.join(", ")) }
    });
    let result = if lists[0].is_empty() { "No fault is known" } else { "Ready" };
    Some(format!("{result}.{}{passwords}", lists.concat()))
}

/// The usual answer for a source with SCRAM users, because Apache Kafka shows its passwords to nobody.
fn lacks_only_passwords(answer: &Answer) -> bool {
    let is_seen = |it: &Observation| matches!(it, Observation::Seen { .. }) && !it.is_overdue();
    answer.outcome == Outcome::Unknown
        && answer.evidence.get(&EvidenceKind::PasswordSync) == Some(&Observation::Unavailable)
        && answer.evidence.iter().all(|(kind, it)| *kind == EvidenceKind::PasswordSync || is_seen(it))
        && !answer.codes.iter().any(|code| code.row().doubts || code.severity().fails())
}

/// With a line break before it.
const OTHER_CREDENTIALS: &str = "\nThe mirror cannot compare PLAIN passwords, trusted CAs or token issuers. \
    If applications use them, run a drill.";

/// The applications need ACLs, so they probably authenticate, but not with SCRAM passwords of the source.
fn has_only_other_credentials(answer: &Answer) -> bool {
    answer.outcome == Outcome::Yes
        && answer.evidence.contains_key(&EvidenceKind::AclSync)
        && !answer.evidence.contains_key(&EvidenceKind::PasswordSync)
}

/// Two lines, each with a line break before it.
fn passwords_text(answer: &Answer) -> String {
    let checked =
        answer.evidence.keys().filter(|kind| **kind != EvidenceKind::PasswordSync).map(|kind| match kind {
            EvidenceKind::ConfigSync => "topic configs".to_owned(),
            EvidenceKind::OffsetSync => "group offsets".to_owned(),
            EvidenceKind::AclSync => "ACLs".to_owned(),
            EvidenceKind::UserCheck => "users".to_owned(),
            other => other.name().replace('_', " "),
        });
    format!(
        "\nChecked for the applications: {}.\nOnly their credentials remain: the mirror cannot compare passwords, \
         trusted CAs or token issuers. A drill tests them.",
        Vec::from_iter(checked).join(", ")
    )
}

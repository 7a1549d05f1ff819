//! Every partition of a mirror, whichever nodes answer. If brokers are the target, the command asks all brokers and
//! merges the answers, since each broker knows state and offsets of the partitions that it leads. If a leader does not
//! answer, the other brokers still list its partitions: a failover that left them out would report success.
//! The active controller knows what brokers report to it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::client::QUICK;
use common::process::clock::{Clock, SystemClock};
use kagami_mirror::status::failover_report::claim::with_settling;
use kagami_mirror::status::past_retention::PastRetention;
use kagami_mirror::synchronous::status::{SyncStatus, join_sync};
use kagami_mirror::topics::partitions::{Answerer, DescribedPartition, Merged, hidden_topics};
use kagami_report::status::mirror::listing_error;
use kagami_report::status::verdict::Verdict;
use protocol::messages::BrokerId;
use protocol::mirror::cut_detail::{FAILOVER_PREVIEW, NO_CUTS};
use protocol::mirror::describe_mirrors::{
    AclReport, DescribeMirrorsRequest, DescribeMirrorsResponse, DescribedMirror, GroupOffsets,
};
use protocol::mirror::synchronous::DescribedSync;
use protocol::{ErrorCode, StrBytes};

use super::metadata::brokers;
use super::settling::Settling;
use crate::failure::Failure;
use crate::session::Session;

/// After an election or a change of the mirror, the brokers need a moment until they know all.
const VERDICT_SETTLES_WITHIN: Duration = Duration::from_secs(8);

/// Every partition of the mirror (or of all mirrors), once, in order.
pub async fn describe_all(
    session: &mut Session,
    mirror: Option<&str>,
) -> Result<Vec<DescribedPartition>, Failure> {
    gather_answers(session, request(mirror)).await?.all_partitions()
}

/// Of all mirrors, without the topics that the user may not see.
pub async fn describe_visible(session: &mut Session) -> Result<Vec<DescribedPartition>, Failure> {
    gather_answers(session, request(None)).await?.partitions()
}

/// The topics of the mirror that take no writes.
pub async fn copied_by(session: &mut Session, mirror: &str) -> Result<BTreeSet<String>, Failure> {
    let partitions = describe_all(session, Some(mirror)).await?;
    Ok(partitions.into_iter().filter(|told| !told.writable).map(|told| told.topic).collect())
}

/// One mirror at one moment.
#[derive(Default)]
pub struct MirrorLook {
    /// Without its topics.
    pub head: DescribedMirror,
    pub partitions: Vec<DescribedPartition>,
    /// When the command asked, by its own clock. The ages of the partitions count from then.
    pub at_ms: i64,
    /// Only `look_with_verdict` asks for it.
    pub verdict: Verdict,
    pub sync: SyncStatus,
    /// Only the preview of a failover asks for it.
    pub past_retention: Option<PastRetention>,
}

impl MirrorLook {
    /// The groups that did not get the source's offsets in the newest round, because a client has used them here.
    pub fn groups_in_use(&self) -> Vec<&str> {
        let left_alone = self.head.group_offsets.iter().flat_map(|told| &told.left_alone);
        let own = left_alone.filter(|group| matches!(group.cause.as_str(), "in_use" | "only_here"));
        let names: BTreeSet<&str> = own.map(|group| group.group_id.as_str()).collect();
        names.into_iter().collect()
    }
}

/// `cuts` is a constant of `cut_detail`.
pub async fn look_at(session: &mut Session, mirror: &str, cuts: i8) -> Result<MirrorLook, Failure> {
    whole(look_at_visible(session, mirror, cuts).await?)
}

pub async fn look_with_verdict(session: &mut Session, mirror: &str, cuts: i8) -> Result<MirrorLook, Failure> {
    let request = DescribeMirrorsRequest {
        include_cuts: cuts,
        include_readiness: true,
        include_settling: cuts == FAILOVER_PREVIEW,
        include_past_retention: cuts == FAILOVER_PREVIEW,
        ..request(Some(mirror))
    };
    whole(look(session, mirror, request).await?)
}

/// Asks again for a while, until `is_good` holds.
pub async fn settled_verdict(
    session: &mut Session,
    mirror: &str,
    is_good: impl Fn(&Verdict) -> bool,
) -> Result<Verdict, Failure> {
    let settling = Settling::begin(session, VERDICT_SETTLES_WITHIN);
    loop {
        let verdict = Box::pin(look_with_verdict(session, mirror, NO_CUTS)).await?.verdict;
        if is_good(&verdict) || !settling.wait().await {
            return Ok(verdict);
        }
    }
}

fn whole(visible: (MirrorLook, Option<String>)) -> Result<MirrorLook, Failure> {
    match visible {
        // With hidden topics a failover or a wait would report success for a part of the mirror.
        (_, Some(hidden)) => Err(Failure::refused(hidden)),
        (look, None) => Ok(look),
    }
}

/// If the user may not see some topics, also returns a sentence that says so.
pub async fn look_at_visible(
    session: &mut Session,
    mirror: &str,
    cuts: i8,
) -> Result<(MirrorLook, Option<String>), Failure> {
    look(session, mirror, DescribeMirrorsRequest { include_cuts: cuts, ..request(Some(mirror)) }).await
}

async fn look(
    session: &mut Session,
    mirror: &str,
    request: DescribeMirrorsRequest,
) -> Result<(MirrorLook, Option<String>), Failure> {
    let (at_ms, is_estimated) = (SystemClock::new().now_ms(), request.include_past_retention);
    let mut gathered = Box::pin(gather_answers(session, request)).await?;
    let head = gathered.head.take().ok_or_else(|| Failure::not_told(&format!("mirror {mirror}")));
    // Only one broker tells of the group offsets and the ACLs.
    let (group_offsets, acls) =
        (gathered.reports.group_offsets.remove(mirror), gathered.reports.acls.remove(mirror));
    let head = head.map(|head| DescribedMirror { group_offsets, acls, ..head });
    let hidden = gathered.hidden.pop_first().map(|(_, why)| why);
    let mut verdict = std::mem::take(&mut gathered.verdict);
    verdict.conclude();
    verdict.address_commands(&session.site().access());
    let sync = gathered.sync_of(mirror);
    gathered.past_retention.is_partial |= gathered.lacks_broker;
    let past_retention = is_estimated.then(|| std::mem::take(&mut gathered.past_retention));
    let partitions = gathered.partitions()?;
    Ok((MirrorLook { partitions, head: head?, at_ms, verdict, sync, past_retention }, hidden))
}

pub async fn describe_sync(session: &mut Session, mirror: &str) -> Result<SyncStatus, Failure> {
    let request =
        DescribeMirrorsRequest { summary_only: true, include_readiness: true, ..request(Some(mirror)) };
    Ok(look(session, mirror, request).await?.0.sync)
}

/// What the coordinators have told of their sync jobs, by mirror.
#[derive(Default)]
pub struct Reports {
    pub group_offsets: BTreeMap<String, GroupOffsets>,
    pub acls: BTreeMap<String, AclReport>,
    pub listing_errors: BTreeMap<String, String>,
    pub sync: BTreeMap<String, SyncStatus>,
}

/// As `describe_all`, with the reports.
pub async fn describe_with_reports(
    session: &mut Session,
    mirror: Option<&str>,
) -> Result<(Vec<DescribedPartition>, Reports), Failure> {
    let mut gathered = gather_answers(session, request(mirror)).await?;
    gathered.hidden.values().for_each(|why| eprintln!("warning: {why}"));
    for (mirror, why) in &gathered.reports.listing_errors {
        eprintln!("warning: the patterns of mirror {mirror} find no new topic: {why}");
    }
    let sync = gathered.known.iter().map(|mirror| (mirror.clone(), gathered.sync_of(mirror))).collect();
    let reports = Reports { sync, ..std::mem::take(&mut gathered.reports) };
    Ok((gathered.partitions()?, reports))
}

fn request(mirror: Option<&str>) -> DescribeMirrorsRequest {
    let mirror_names = mirror.map(|name| vec![StrBytes::from_string(name.to_owned())]);
    DescribeMirrorsRequest { mirror_names, include_led_elsewhere: true, ..Default::default() }
}

async fn gather_answers(session: &mut Session, request: DescribeMirrorsRequest) -> Result<Gathered, Failure> {
    let mut gathered = Gathered::default();
    if session.are_controllers() {
        // A controller does not know whether the leaders hear their source.
        gathered.lacks_broker = true;
        gathered.take(Answerer::Controller, false, session.call(request).await?);
        return Ok(gathered);
    }
    let brokers = brokers(session).await?;
    let addresses: Vec<_> =
        brokers.iter().map(|broker| format!("{}:{}", &*broker.host, broker.port)).collect();
    // At once, and not for long: a broker that hangs must not hold up a failover of the others.
    let answers = session.call_each(&addresses, &request, QUICK).await;
    let (mut failures, mut answered) = (Vec::new(), Vec::new());
    for (broker, answer) in brokers.iter().map(|broker| broker.node_id).zip(answers) {
        match answer {
            Ok((response, metadata_offset)) => answered.push((broker, metadata_offset, response)),
            Err(failure) => failures.push(failure.to_string()),
        }
    }
    if answered.is_empty() {
        return Err(Failure::refused(format!("no broker answered: {}", failures.join("; "))));
    }
    let mut gathered = Gathered::of(answered);
    gathered.lacks_broker = !failures.is_empty();
    failures.into_iter().for_each(|why| gathered.verdict.add_unknown(why));
    Ok(gathered)
}

/// Answers as they come, merged.
#[derive(Default)]
struct Gathered {
    partitions: Merged,
    reports: Reports,
    /// For each mirror that the user sees only in part: a sentence that says so.
    hidden: BTreeMap<String, String>,
    /// The mirrors that the newest metadata has.
    known: BTreeSet<String>,
    head: Option<DescribedMirror>,
    refusal: Option<Failure>,
    verdict: Verdict,
    /// By mirror: the part of each node, the newest metadata first.
    sync: BTreeMap<String, Vec<Option<DescribedSync>>>,
    past_retention: PastRetention,
    lacks_broker: bool,
}

impl Gathered {
    /// Each answer comes with its broker's metadata offset. The newest metadata tells what exists, which broker leads,
    /// and what may be writable (rules.md#current-broker).
    fn of(mut answers: Vec<(BrokerId, i64, DescribeMirrorsResponse)>) -> Gathered {
        answers.sort_by_key(|(_, metadata_offset, _)| Reverse(*metadata_offset));
        let newest = answers.first().map(|(_, metadata_offset, _)| *metadata_offset);
        let mut gathered = Gathered::default();
        for (broker, metadata_offset, response) in answers {
            gathered.take(Answerer::Broker(broker), Some(metadata_offset) < newest, response);
        }
        gathered
    }

    fn take(&mut self, answerer: Answerer, is_behind: bool, response: DescribeMirrorsResponse) {
        for mut mirror in response.mirrors {
            let name = mirror.mirror_name.to_string();
            if is_behind && !self.known.contains(&name) {
                continue;
            }
            if mirror.error_code != ErrorCode::None.code() {
                let message = mirror.error_message.as_deref();
                self.refusal = Some(Failure::code(&format!("mirror {name}"), mirror.error_code, message));
                continue;
            }
            self.known.insert(name.clone());
            self.verdict.add(mirror.readiness.take());
            self.verdict.add_evidence(mirror.evidence.take().as_deref());
            self.past_retention.add_answer(mirror.past_retention.take().as_deref());
            self.sync.entry(name.clone()).or_default().push(mirror.sync.clone());
            let topics = std::mem::take(&mut mirror.topics);
            self.head.get_or_insert_with(|| mirror.clone());
            if let count @ 1.. = mirror.hidden_topics {
                self.hidden.insert(name.clone(), hidden_topics(&name, count));
            }
            self.reports.listing_errors.extend(
                listing_error(&mirror, mirror.source_error.as_deref()).map(|why| (name.clone(), why)),
            );
            self.reports.acls.extend(mirror.acls.map(|told| (name.clone(), told)));
            self.reports.group_offsets.extend(mirror.group_offsets.map(|told| (name.clone(), told)));
            self.partitions.take(answerer, is_behind, &name, mirror.warning.as_deref(), topics);
        }
    }

    fn sync_of(&self, mirror: &str) -> SyncStatus {
        let parts = Vec::from_iter(self.sync.get(mirror).into_iter().flatten().map(Option::as_ref));
        let newest = parts.first().copied().flatten();
        // The claim follows from the metadata alone (rules.md#current-broker).
        let failover = newest.and_then(|newest| {
            let agreeing = parts.iter().flatten().filter(|part| part.request_id == newest.request_id);
            Some(with_settling(newest.failover.clone()?, agreeing.filter_map(|part| part.failover.as_ref())))
        });
        SyncStatus { failover, ..join_sync(&parts, !self.lacks_broker) }
    }

    /// With hidden topics a failover or a wait would report success for a part of the mirror.
    fn all_partitions(self) -> Result<Vec<DescribedPartition>, Failure> {
        match self.hidden.values().next() {
            Some(why) => Err(Failure::refused(why.clone())),
            None => self.partitions(),
        }
    }

    fn partitions(self) -> Result<Vec<DescribedPartition>, Failure> {
        match self.refusal {
            Some(refusal) if self.known.is_empty() => Err(refusal),
            _ => Ok(self.partitions.into_partitions()),
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::TopicName;
    use protocol::mirror::describe_mirrors::{PartitionDetail, TopicPartitions};

    use super::*;

    fn detail(partition_index: i32, leader: i32, state: &'static str, destination: i64) -> PartitionDetail {
        PartitionDetail {
            partition_index,
            leader_id: BrokerId(leader),
            state: StrBytes::from_static_str(state),
            destination_offset: destination,
            ..Default::default()
        }
    }

    fn answer(partitions: Vec<PartitionDetail>) -> DescribeMirrorsResponse {
        let topic_name = TopicName(StrBytes::from_static_str("t"));
        let topics = vec![TopicPartitions { topic_name, partitions, ..Default::default() }];
        let mirror = DescribedMirror { mirror_name: "m".into(), topics, ..Default::default() };
        DescribeMirrorsResponse { mirrors: vec![mirror], ..Default::default() }
    }

    fn unknown_mirror() -> DescribeMirrorsResponse {
        let error_code = ErrorCode::UnknownMirror.code();
        let mirror = DescribedMirror { mirror_name: "m".into(), error_code, ..Default::default() };
        DescribeMirrorsResponse { mirrors: vec![mirror], ..Default::default() }
    }

    fn gather(answers: Vec<(i32, DescribeMirrorsResponse)>) -> Result<Vec<DescribedPartition>, Failure> {
        Gathered::of(answers.into_iter().map(|(broker, answer)| (BrokerId(broker), 7, answer)).collect())
            .partitions()
    }

    #[test]
    fn old_metadata_counts_only_where_newer_metadata_agrees() {
        let writable = |index| PartitionDetail { writable: true, ..detail(index, 1, "STOPPED", 9) };
        let old = answer(vec![writable(0), writable(1), detail(2, 1, "MIRRORING", 5), writable(3)]);
        let mut new = answer(vec![
            detail(0, 2, "MIRRORING", 7),
            detail(1, 1, "UNKNOWN", -1),
            detail(2, 1, "UNKNOWN", -1),
        ]);
        new.mirrors[0].drill = Some(Default::default());
        let gathered = Gathered::of(vec![(BrokerId(1), 7, old.clone()), (BrokerId(2), 8, new)]);
        assert!(gathered.head.as_ref().unwrap().drill.is_some());
        let partitions = gathered.partitions().unwrap();
        let told: Vec<_> = partitions.iter().map(|one| (one.writable, one.destination_offset)).collect();
        assert_eq!(told, [(false, 7), (false, -1), (false, 5)]);
        assert_eq!(partitions[1].reason.as_deref(), Some("broker 1 leads it and has old metadata"));
        let deleted = Gathered::of(vec![(BrokerId(1), 7, old), (BrokerId(2), 8, unknown_mirror())]);
        assert!(deleted.partitions().is_err());
    }

    #[test]
    fn a_partition_whose_leader_does_not_answer_is_there_and_says_why() {
        let by_one = answer(vec![detail(0, 1, "MIRRORING", 7), detail(1, 2, "UNKNOWN", -1)]);
        let partitions = gather(vec![(1, by_one)]).unwrap();
        assert_eq!(partitions.len(), 2);
        assert_eq!(partitions[0].destination_offset, 7);
        assert_eq!(partitions[0].reason, None);
        assert_eq!(partitions[1].state, "UNKNOWN");
        assert_eq!(partitions[1].reason.as_deref(), Some("broker 2 leads it and did not answer"));
    }

    #[test]
    fn the_leaders_answer_counts_in_whatever_order_they_come() {
        let by_one = || (1, answer(vec![detail(0, 2, "UNKNOWN", -1), detail(1, -1, "STOPPED", -1)]));
        let by_two = || (2, answer(vec![detail(0, 2, "FAILED", 3), detail(1, -1, "UNKNOWN", -1)]));
        for answers in [vec![by_one(), by_two()], vec![by_two(), by_one()]] {
            let partitions = gather(answers).unwrap();
            let states: Vec<&str> = partitions.iter().map(|partition| &*partition.state).collect();
            assert_eq!(states, ["FAILED", "STOPPED"], "the coordinator tells of one without a leader");
        }
    }

    #[test]
    fn a_broker_that_lags_behind_does_not_hide_the_mirror() {
        let known = || (1, answer(vec![detail(0, 1, "MIRRORING", 7)]));
        assert_eq!(gather(vec![known(), (2, unknown_mirror())]).unwrap().len(), 1);
        assert_eq!(gather(vec![(2, unknown_mirror()), known()]).unwrap().len(), 1);
        assert!(gather(vec![(1, unknown_mirror()), (2, unknown_mirror())]).is_err());
    }
}

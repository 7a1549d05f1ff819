//! Whose group it is after a change of sides or of the coordinator, and offsets below the log start.

use protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
use protocol::mirror::copied_offsets::{GoneAtSource, LogStart, SourceIsAhead, WantedStamps};

use super::*;
use crate::group::log_starts::{Offsets, raise};

const IN_USE: Option<ErrorCode> = Some(ErrorCode::UnknownMemberId);

impl Copying {
    /// The topic takes writes, as before a switchover.
    fn writable() -> Copying {
        let mut copying = Copying::new();
        copying.stop(1_000);
        copying.release();
        copying.0.settle();
        copying
    }

    fn become_copy(&mut self) {
        self.add(1_000);
        self.0.settle();
    }

    fn change_coordinator(&mut self) {
        self.reload();
        self.0.settle();
    }

    fn copy_ahead(&mut self, offset: i64) -> Option<ErrorCode> {
        let mut request = commit(TOPIC, 1, offset);
        request.topics[0].unknown_tagged_fields = self.mark().tagged_fields();
        request.topics[0].unknown_tagged_fields.extend(SourceIsAhead::tagged_fields());
        self.send(&request)
    }

    fn send_with_log_start(&mut self, offset: i64, log_start: i64, mark: Option<CopiedOffsets>) {
        let mut request = commit(TOPIC, 1, offset);
        request.topics[0].unknown_tagged_fields = mark.map(|mark| mark.tagged_fields()).unwrap_or_default();
        request.topics[0].partitions[0].unknown_tagged_fields = LogStart(log_start).tagged_fields();
        assert_eq!(self.send(&request), TAKEN);
    }

    /// What a mirror is told, and what a consumer is told.
    fn both_offsets(&mut self) -> (i64, i64) {
        (self.fetch().0, self.offset_to_read(None))
    }

    /// `log_start`: what the leader tells, if it answers.
    fn offset_to_read(&self, log_start: Option<i64>) -> i64 {
        let shard = replayed::<GroupShard>(&self.0.leader.log);
        let topic = OffsetFetchRequestTopics::default()
            .with_name(protocol::messages::TopicName(text(TOPIC)))
            .with_topic_id(topic_id(1).0)
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_topics(Some(vec![topic]));
        let mut answer = shard.fetch(&self.0.leader.image, &request, false);
        let starts =
            Offsets::from_iter(log_start.map(|start| (TopicIdPartition::new(topic_id(1), 0), start)));
        let copied = shard.copied_offsets(&answer);
        raise(&mut answer, &copied, &starts);
        answer.topics[0].partitions[0].committed_offset
    }

    fn tell_gone(&mut self) {
        let mut request = commit(TOPIC, 1, 0);
        request.topics[0].unknown_tagged_fields = CopiedOffsets { idle_ms: 0, ..self.mark() }.tagged_fields();
        request.topics[0].partitions[0].unknown_tagged_fields = GoneAtSource::tagged_fields();
        assert_eq!(self.send(&request), TAKEN);
    }

    /// The offset, and whether it is gone at the source.
    fn offset_to_push(&self) -> (i64, bool) {
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_topics(None)
            .with_unknown_tagged_fields(WantedStamps::Copied.tagged_fields());
        let answer = replayed::<GroupShard>(&self.0.leader.log).fetch(&self.0.leader.image, &request, false);
        let told = &answer.topics[0].partitions[0];
        (told.committed_offset, GoneAtSource::is_in(&told.unknown_tagged_fields))
    }
}

#[test]
fn a_new_coordinator_keeps_the_mirror_out_only_if_a_client_of_the_copy_wrote_last() {
    let mut copying = Copying::writable();
    copying.commit(10, -1);
    let member = copying.0.stable(vec![joining("")]).remove(0);
    copying.0.leave(&[leaving(&member.member_id)]);
    copying.become_copy();
    copying.change_coordinator();
    assert_eq!(copying.copy(20, copying.mark()), TAKEN, "the offset is older than the copy");
    copying.change_coordinator();
    assert_eq!(copying.copy(30, copying.mark()), TAKEN, "the mirror wrote last");

    assert_eq!(copying.commit(25, -1), TAKEN);
    copying.change_coordinator();
    assert_eq!(copying.copy_ahead(40), IN_USE);
    copying.0.leader.wait_ms(IDLE_MS);
    assert_eq!(copying.copy_ahead(40), TAKEN);
    copying.change_coordinator();
    assert_eq!(copying.copy(50, copying.mark()), TAKEN);
}

#[test]
fn consumers_that_outlive_a_switchover_protect_their_offsets_until_the_source_is_ahead() {
    for changes_coordinator in [false, true] {
        let mut copying = Copying::writable();
        copying.commit(10, -1);
        copying.become_copy();
        copying.commit(20, -1);
        if changes_coordinator {
            copying.change_coordinator();
        }
        assert_eq!(copying.copy(10, copying.mark()), IN_USE);
        assert_eq!(copying.copy_ahead(30), TAKEN);
        assert_eq!(copying.copy(5, copying.mark()), TAKEN, "a reset at the source");
        copying.commit(40, -1);
        assert_eq!(copying.copy(5, copying.mark()), IN_USE);
    }
}

#[test]
fn a_member_that_was_sent_away_does_not_keep_the_mirror_out_but_one_that_is_heard_does() {
    let mut copying = Copying::writable();
    copying.0.stable(vec![joining("")]);
    copying.hear_member();
    copying.become_copy();
    assert_eq!(copying.copy(10, copying.mark()), IN_USE);
    assert_eq!(copying.copy_ahead(20), TAKEN);
    copying.hear_member();
    assert_eq!(copying.copy_ahead(30), IN_USE);
}

#[test]
fn a_member_that_was_restored_before_a_failback_keeps_the_mirror_out_only_once_it_is_heard() {
    let mut copying = Copying::writable();
    copying.0.stable(vec![joining("")]);
    copying.change_coordinator();
    copying.become_copy();
    assert_eq!(copying.copy(10, copying.mark()), IN_USE, "the source is not ahead");
    assert_eq!(copying.copy_ahead(20), TAKEN);
    copying.hear_member();
    assert_eq!(copying.copy_ahead(30), IN_USE);
}

#[test]
fn an_offset_below_the_log_start_is_raised_only_for_a_consumer_and_follows_cuts() {
    let mut copying = Copying::writable();
    copying.become_copy();
    copying.send_with_log_start(10, 100, Some(copying.mark()));
    assert_eq!(copying.both_offsets(), (10, 100));
    copying.stop(500);
    copying.release();
    copying.change_coordinator();
    assert_eq!(copying.both_offsets(), (10, 100));
    copying.add(60);
    assert_eq!(copying.both_offsets(), (10, 60), "other records get the offsets from 60 on");
    copying.send_with_log_start(20, 100, None);
    assert_eq!(copying.both_offsets(), (20, 20), "a client stores no log start");
}

#[test]
fn a_copied_offset_follows_the_present_log_start_until_a_client_commits() {
    let mut copying = Copying::writable();
    copying.become_copy();
    copying.send_with_log_start(10, 100, Some(copying.mark()));
    let told = [Some(150), Some(50), Some(0), None].map(|start| copying.offset_to_read(start));
    assert_eq!(told, [150, 50, 10, 100]);

    assert_eq!(copying.copy(120, copying.mark()), TAKEN);
    copying.stop(500);
    copying.release();
    copying.change_coordinator();
    assert_eq!((copying.offset_to_read(Some(150)), copying.fetch().0), (150, 120));
    assert_eq!(copying.commit(120, -1), TAKEN);
    assert_eq!(copying.offset_to_read(Some(150)), 120, "as in Kafka");
}

#[test]
fn only_a_copied_offset_can_be_gone_at_the_source_and_each_commit_ends_that() {
    let mut copying = Copying::writable();
    copying.commit(5, -1);
    copying.become_copy();
    copying.tell_gone();
    assert_eq!(copying.offset_to_push(), (5, false));
    for offset in [10, 20] {
        assert_eq!(copying.copy(offset, copying.mark()), TAKEN);
        assert_eq!(copying.offset_to_push(), (offset, false));
        copying.tell_gone();
        assert_eq!(copying.offset_to_push(), (offset, true));
    }
    let records = copying.0.leader.log.len();
    copying.tell_gone();
    assert_eq!(copying.0.leader.log.len(), records);

    copying.stop(15);
    copying.release();
    copying.change_coordinator();
    assert_eq!(copying.offset_to_push(), (15, true));
    assert_eq!(copying.commit(15, -1), TAKEN);
    assert_eq!(copying.offset_to_push(), (15, false));
}

#[test]
fn an_offset_that_has_vanished_with_its_topic_does_not_expire_and_returns_with_it() {
    let mut copying = Copying::writable();
    copying.become_copy();
    assert_eq!(copying.copy(10, copying.mark()), TAKEN);
    copying.tell_gone();
    let (association, gone) =
        (Association(copying.mark().association), common::mirror_state::SourceGone::Deleted);
    copying.apply(MetadataRecord::MirrorSourceGone { topic_id: topic_id(1), association, gone });
    copying.0.leader.wait_ms(2 * RETENTION_MS);
    assert_eq!(copying.expire(0), 10);
    copying.stop(15);
    copying.release();
    copying.change_coordinator();
    assert_eq!(copying.offset_to_push(), (10, false));
}

//! C18 to C20: a mirror and a client write the offset of one group, while the partition is cut again and again.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use broker_groups::group::{GroupShard, answered};
use common::ids::*;
use common::metadata::record::{ConfigResource, ConfigResourceType, CutKind, MetadataRecord};
use common::mirror_state::REMOVED_SUFFIX;
use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::mirror::CopiedOffsets;
use protocol::mirror::copied_offsets::LogStart;

use super::Mutation;
use super::host::Host;
use super::offsets::{CONFIG, commit_request, fetch, group_id, plain};
use super::world::{BROKER, TOPIC, TOPIC_ID, World};
use kagami_tests::client::text;

const IDLE_MS: i64 = 4_000;

struct Copying {
    world: Rc<World>,
    host: Rc<Host<GroupShard>>,
    log_end: Cell<i64>,
    is_copied: Cell<bool>,
    /// A commit has its index as metadata.
    commits: RefCell<Vec<Expected>>,
    /// The last acknowledged commit of the client: the association, and the time.
    last_use: Cell<Option<(i64, i64)>>,
    /// When the client last sent a commit, whatever became of it.
    last_sent_ms: Cell<i64>,
}

/// Both offsets are lowered to each cut since the commit.
#[derive(Clone, Copy, Debug)]
struct Expected {
    stored: i64,
    /// What a consumer is told.
    read: i64,
    is_mirrored: bool,
}

pub async fn run(world: Rc<World>) {
    let (log_end, is_copied, commits, last_use, last_sent_ms) = Default::default();
    let host = Host::start(&world, "offsets");
    let copying =
        Rc::new(Copying { world: world.clone(), host, log_end, is_copied, commits, last_use, last_sent_ms });
    copying.turn();
    while world.has_faults() {
        world.pause(1_000).await;
        match world.between(0, 15) {
            0..=4 => copying.log_end.set(copying.log_end.get() + 10),
            5..=10 => world.spawn(copying.clone().copy()),
            11 | 12 => world.spawn(copying.clone().commit()),
            13 | 14 => copying.turn(),
            _ => {
                // The image keeps only the newest LOSS, so the coordinator gets the time to apply the former LOSS.
                copying.host.is_spared.set(true);
                world.sleep(4_000).await;
                copying.host.is_spared.set(false);
                world.spawn(copying.clone().copy());
                world.pause(1_000).await;
                copying.cut(CutKind::Loss);
            }
        }
        world.spawn(copying.clone().fetch());
    }
}

impl Copying {
    fn apply(&self, record: MetadataRecord) {
        self.host.tell(self.world.apply(record));
    }

    fn association(&self) -> i64 {
        self.world
            .image()
            .topic(TOPIC)
            .and_then(|topic| topic.mirror.as_ref())
            .expect("a mirror")
            .association
            .0
    }

    /// A failover, or the next `mirror add`.
    fn turn(&self) {
        let was_copied = self.is_copied.replace(!self.is_copied.get());
        self.apply(MetadataRecord::Config {
            resource: ConfigResource { resource_type: ConfigResourceType::Topic, name: TOPIC.into() },
            key: "mirror.name".into(),
            value: Some(format!("m{}", if was_copied { REMOVED_SUFFIX } else { "" })),
        });
        self.cut(if was_copied { CutKind::Stopping } else { CutKind::Preparing });
        if was_copied {
            self.apply(MetadataRecord::Release {
                topic_id: TOPIC_ID,
                partition: 0,
                association: Association(self.association()),
                offset: Offset(self.log_end.get()),
                source_cluster_id: String::new(),
                checked_cut_id: -1,
            });
        }
    }

    fn cut(&self, kind: CutKind) {
        let end = (self.log_end.get() - self.world.between(0, 14)).max(0);
        let former = self.log_end.replace(end);
        for commit in self.commits.borrow_mut().iter_mut() {
            (commit.stored, commit.read) = (commit.stored.min(end), commit.read.min(end));
        }
        let told = Offset(if self.world.has(Mutation::CutLowersNoOffset) { former } else { end });
        let (offset, log_end) = if kind == CutKind::Loss { (Offset::ZERO, Some(told)) } else { (told, None) };
        self.apply(MetadataRecord::Cut {
            topic_id: TOPIC_ID,
            partition: 0,
            kind,
            association: None,
            offset,
            leader_epoch: LeaderEpoch(0),
            broker_id: BROKER,
            directory: DirectoryId::ZERO,
            log_end,
        });
    }

    fn commit_of(&self, expected: Expected) -> OffsetCommitRequest {
        let (mut request, mut commits) = (commit_request(0, expected.stored), self.commits.borrow_mut());
        request.topics[0].partitions[0].committed_metadata = Some(text(&commits.len().to_string()));
        commits.push(expected);
        request
    }

    /// A round of the mirror looks at the log, and writes later.
    async fn copy(self: Rc<Self>) {
        let (world, host) = (self.world.clone(), self.host.clone());
        // A group may rest below a log that begins where it ends.
        let (offset, rests) = (self.log_end.get(), world.chance(300));
        let stored = if rests { offset / 2 } else { offset };
        let mut request = self.commit_of(Expected { stored, read: offset, is_mirrored: true });
        let partition = &mut request.topics[0].partitions[0];
        if world.has(Mutation::MirrorRaisesOffset) {
            partition.committed_offset = offset;
        } else if rests && !world.has(Mutation::MirrorOmitsLogStart) {
            partition.unknown_tagged_fields = LogStart(offset).tagged_fields();
        }
        let mark = CopiedOffsets {
            association: self.association(),
            metadata_offset: if world.has(Mutation::MirroredOffsetIgnoresCut) {
                i64::MAX
            } else {
                world.image().offset.0
            },
            idle_ms: if world.has(Mutation::MirrorOverwritesUsedGroup) { 0 } else { IDLE_MS },
        };
        if self.is_copied.get() || !world.has(Mutation::MirrorWritesAfterFailover) {
            request.topics[0].unknown_tagged_fields = mark.tagged_fields();
        }
        world.pause(1_000).await;
        let (this, sent_ms) = (self.clone(), world.now_ms());
        let was_mirrored =
            host.run(|shard, _, at, caller| answered(caller, fetch(shard, at.image, false))).await;
        let was_mirrored = was_mirrored.ok().and_then(|found| this.expected(found.ok()?.metadata.as_deref()));
        let asked = host.ask(move |shard, soft, at, caller| {
            let outcome = shard.commit(soft, at, plain(&request), &CONFIG, caller);
            if !outcome.records.is_empty() {
                world.check(
                    "C18",
                    offset <= self.log_end.get(),
                    format_args!("{offset} is above the log's end"),
                );
                world.check(
                    "C19",
                    self.is_copied.get(),
                    format_args!("the mirror writes after the failover"),
                );
                // `mirror add` ends each use.
                let is_used = self.last_use.get() > Some((mark.association, at.steady_ms - IDLE_MS));
                world.check("C19", !is_used, format_args!("the mirror writes a group that is in use"));
            }
            outcome
        });
        let is_refused = asked.await.is_ok_and(|answer| {
            answer.topics[0].partitions[0].error_code == ErrorCode::UnknownMemberId.code()
        });
        let is_mirrors =
            was_mirrored.is_some_and(|it| it.is_mirrored) && this.last_sent_ms.get() < sent_ms - IDLE_MS;
        this.world.check(
            "C19",
            !(is_refused && is_mirrors),
            format_args!("no client has taken the group back"),
        );
    }

    async fn commit(self: Rc<Self>) {
        let end = self.log_end.get();
        let mut request = self.commit_of(Expected { stored: end, read: end, is_mirrored: false });
        self.last_sent_ms.set(self.world.now_ms());
        if self.world.chance(500) {
            request.topics[0].partitions[0].committed_leader_epoch = self.world.leader_epoch();
        }
        let now = (self.association(), self.world.now_ms());
        let answer =
            self.host.run(|shard, soft, at, caller| shard.commit(soft, at, plain(&request), &CONFIG, caller));
        if answer.await.is_ok_and(|answer| answer.topics[0].partitions[0].error_code == 0) {
            self.last_use.set(Some(now));
        }
    }

    fn expected(&self, metadata: Option<&str>) -> Option<Expected> {
        metadata?.parse::<usize>().ok().map(|index| self.commits.borrow()[index])
    }

    /// As a consumer asks, and as a mirror does.
    async fn fetch(self: Rc<Self>) {
        let all = OffsetFetchRequestGroup::default().with_group_id(group_id()).with_topics(None);
        let checked = self.host.run(|shard, _, at, caller| {
            let read = fetch(shard, at.image, false).expect("a fetch that needs no stable offset");
            let stored =
                shard.fetch(at.image, &all, false).topics.first().map(|it| it.partitions[0].committed_offset);
            let wanted = self.expected(read.metadata.as_deref());
            let found = (stored.unwrap_or(-1), read.committed_offset);
            let holds = found == wanted.map_or((-1, -1), |wanted| (wanted.stored, wanted.read));
            let is_above_log = found.0.max(found.1) > self.log_end.get();
            let rule = if wanted.is_some_and(|it| it.is_mirrored) && !is_above_log { "C18" } else { "C20" };
            self.world.check(rule, holds, format_args!("{found:?} is not {wanted:?}"));
            answered(caller, ())
        });
        checked.await.ok();
    }
}

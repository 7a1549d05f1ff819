//! One process of a consumer, which reacts to errors as Kafka's Java client does.

use std::rc::Rc;

use broker_coordinator::Outcome;
use broker_groups::group::{Client, ConsumerHeartbeat, Heard, Join};
use protocol::consumer_offsets::classic_consumer::{Assignment, NamedPartitions, Subscription};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use protocol::{ErrorCode, StrBytes};
use uuid::Uuid;

use super::Mutation;
use super::groups::{Groups, PARTITIONS, Protocols};
use super::offsets::group_id;
use super::world::{GROUP, Reply, TOPIC, TOPIC_ID, UNKNOWN, World, reply};
use kagami_tests::client::{text, topic_name};

const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 15_000;
/// Types of records in `__consumer_offsets`.
const CLASSIC_GROUP: i16 = 2;
const GROUP_EPOCH: i16 = 3;

#[derive(Clone, Debug, Default)]
pub struct Claim {
    pub id: StrBytes,
    pub instance: Option<StrBytes>,
    /// Or the generation. 0: the client has to join.
    pub epoch: i32,
    pub owned: Vec<i32>,
}

pub struct Member {
    groups: Rc<Groups>,
    seat: usize,
    is_classic: bool,
    pub claim: Claim,
}

pub fn client() -> Client {
    Client { id: "c".into(), host: "/h".into() }
}

impl Member {
    pub fn new(groups: &Rc<Groups>, seat: usize, is_static: bool) -> Member {
        let world = &groups.world;
        let is_classic = match groups.protocols {
            Protocols::Both => world.chance(600),
            protocols => protocols == Protocols::Classic,
        };
        let id = if is_classic { StrBytes::default() } else { text(&format!("m{}", world.unique())) };
        let claim = Claim { id, instance: is_static.then(|| text("i")), ..Claim::default() };
        Member { groups: groups.clone(), seat, is_classic, claim }
    }

    pub async fn step(&mut self) {
        let result = match (self.is_classic, self.claim.epoch) {
            (false, _) => self.reconcile().await,
            (true, 0) => self.rebalance().await,
            (true, _) => self.classic_heartbeat().await,
        };
        if let Some(error) = result.err().filter(|error| *error != UNKNOWN) {
            self.start_again(error);
        }
        self.groups.claim(self.seat, &self.claim);
    }

    fn start_again(&mut self, error: ErrorCode) {
        use ErrorCode::*;
        (self.claim.epoch, self.claim.owned) = (0, Vec::new());
        if self.is_classic && matches!(error, UnknownMemberId | FencedInstanceId) {
            self.claim.id = StrBytes::default();
        }
        let goes_on = match error {
            UnknownMemberId | FencedMemberEpoch | RebalanceInProgress | IllegalGeneration
            | MemberIdRequired => true,
            // An earlier process with this instance id is in the way.
            FencedInstanceId | UnreleasedInstanceId => self.claim.instance.is_some(),
            _ => false,
        };
        self.groups.world.check("progress", goes_on, format_args!("{error:?} would end a Java consumer"));
    }

    async fn reconcile(&mut self) -> Reply<()> {
        let answer = self.heartbeat(self.claim.epoch).await?;
        let (claim, epoch) = (&mut self.claim, answer.member_epoch);
        self.groups.world.check("C4", epoch >= claim.epoch, format_args!("{claim:?} gets the epoch {epoch}"));
        let topics = answer.assignment.expect("a full heartbeat gets the assignment").topic_partitions;
        (claim.epoch, claim.owned) = (epoch, topics.into_iter().flat_map(|topic| topic.partitions).collect());
        Ok(())
    }

    async fn heartbeat(&self, epoch: i32) -> Reply<ConsumerGroupHeartbeatResponse> {
        let (world, claim) = (self.groups.world.clone(), self.claim.clone());
        let tells_owned = !claim.owned.is_empty() && !world.has(Mutation::RevocationIsAssumed);
        let owned = TopicPartitions::default().with_topic_id(TOPIC_ID.0).with_partitions(claim.owned);
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(claim.id)
            .with_instance_id(claim.instance)
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]))
            .with_topic_partitions(Some(Vec::from_iter(tells_owned.then_some(owned))));
        let mut beat = ConsumerHeartbeat { request, client: client() };
        if world.has(Mutation::EveryHeartbeatIsNews) {
            beat.client.id = text(&world.unique().to_string());
        }
        let heard = self.groups.host.ask(move |shard, soft, at, caller| {
            let draft = shard.draft(soft, at, GROUP);
            let outcome = draft.answer(caller, |draft| draft.heartbeat(&beat, None), Heard::Refused);
            let outcome = without(&world, Mutation::GroupEpochIsNotStored, GROUP_EPOCH, outcome);
            without(&world, Mutation::UpgradeKeepsClassicGroup, CLASSIC_GROUP, outcome)
        });
        match heard.await? {
            Heard::Answer(answer) => Ok(answer),
            Heard::Refused(why) => Err(why.code()),
            other => panic!("no member has a regular expression: {other:?}"),
        }
    }

    async fn rebalance(&mut self) -> Reply<()> {
        let joined = self.join().await?;
        if matches!(reply(joined.error_code), Ok(()) | Err(ErrorCode::MemberIdRequired)) {
            self.claim.id = joined.member_id.clone();
        }
        reply(joined.error_code)?;
        let members = if joined.skip_assignment { &[][..] } else { &joined.members[..] };
        let assignments = members.iter().zip(0..).map(|(member, first)| {
            let partitions = (first..PARTITIONS).step_by(members.len()).collect();
            let topics = vec![NamedPartitions { topic: TOPIC.into(), partitions }];
            SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone()).with_assignment(
                Assignment { topics, ..Assignment::default() }.encode(0).expect("short names"),
            )
        });
        let request = SyncGroupRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.claim.id.clone())
            .with_group_instance_id(self.claim.instance.clone())
            .with_generation_id(joined.generation_id)
            .with_assignments(assignments.collect());
        let world = self.groups.world.clone();
        let synced = self.groups.host.ask(move |shard, soft, at, caller| {
            without(
                &world,
                Mutation::AssignmentIsNotStored,
                CLASSIC_GROUP,
                shard.sync(soft, at, &request, caller),
            )
        });
        let synced = synced.await?;
        reply(synced.error_code)?;
        // The leader has left out a member whose assignment has no bytes.
        let topics = Assignment::decode(&synced.assignment).unwrap_or_default().topics;
        self.claim.owned = topics.into_iter().flat_map(|topic| topic.partitions).collect();
        self.claim.epoch = joined.generation_id;
        Ok(())
    }

    async fn join(&self) -> Reply<JoinGroupResponse> {
        let told = Subscription { topics: vec![TOPIC.into()], ..Subscription::default() };
        let protocol = JoinGroupRequestProtocol::default().with_metadata(told.encode().expect("short names"));
        let request = JoinGroupRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.claim.id.clone())
            .with_group_instance_id(self.claim.instance.clone())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol.with_name("range".into())]);
        let (world, version) = (self.groups.world.clone(), if self.seat == 1 { 3 } else { 9 });
        let joined = self.groups.host.ask(move |shard, soft, at, caller| {
            let fresh = Uuid::from_u128(world.unique() as u128);
            shard.join(soft, at, &Join { request: request.clone(), version, client: client(), fresh }, caller)
        });
        joined.await
    }

    async fn classic_heartbeat(&self) -> Reply<()> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.claim.id.clone())
            .with_group_instance_id(self.claim.instance.clone())
            .with_generation_id(self.claim.epoch);
        let heard =
            self.groups.host.ask(move |shard, soft, at, caller| shard.heartbeat(soft, at, &request, caller));
        reply(heard.await?.error_code)
    }

    /// A client that closes does not care about the answer.
    pub async fn leave(&self) {
        if !self.is_classic {
            return drop(self.heartbeat(if self.claim.instance.is_some() { -2 } else { -1 }).await);
        }
        let leaver = MemberIdentity::default().with_member_id(self.claim.id.clone());
        let request = LeaveGroupRequest::default().with_group_id(group_id()).with_members(vec![leaver]);
        drop(
            self.groups
                .host
                .ask(move |shard, soft, at, caller| shard.leave(soft, at, &request, caller))
                .await,
        );
    }
}

fn without(world: &World, mutation: Mutation, record_type: i16, mut outcome: Outcome) -> Outcome {
    if world.has(mutation) {
        outcome.records.retain(|record| !record.key.starts_with(&record_type.to_be_bytes()));
    }
    outcome
}

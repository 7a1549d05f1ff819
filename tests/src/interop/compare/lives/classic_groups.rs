//! Members of classic groups.

use anyhow::Result;
use bytes::Bytes;
use protocol::ErrorCode::{
    FencedInstanceId, IllegalGeneration, InconsistentGroupProtocol, MemberIdRequired, RebalanceInProgress,
    UnknownMemberId,
};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode, Request, StrBytes};

use super::{OK, Pending, Script, typed};
use crate::client::text;
use crate::interop::compare::all;
use crate::interop::compare::cases::groups::commit;

const FIRST_JOIN_WITH_INVITATION: i16 = 4;
const FIRST_JOIN_WITH_INSTANCE: i16 = 5;
const FIRST_COMMIT_WITH_INSTANCE: i16 = 7;
const FIRST_LEAVE_WITH_LIST: i16 = 3;
/// No script takes so long.
const LONG_MS: i32 = 120_000;
/// Case 12 waits for this time, once.
const SHORT_REBALANCE_MS: i32 = 4_000;

#[derive(Clone)]
struct Member {
    group: GroupId,
    /// The client id, and the instance id of a static member. It has no hyphen.
    name: &'static str,
    id: StrBytes,
    instance: Option<StrBytes>,
    protocol: &'static str,
    rebalance_timeout_ms: i32,
}

impl Member {
    fn new(group: &str, name: &'static str) -> Member {
        Member {
            group: GroupId(text(group)),
            name,
            id: text(""),
            instance: None,
            protocol: "range",
            rebalance_timeout_ms: LONG_MS,
        }
    }

    fn join(&self) -> Request {
        // A subscription of version 0 to the topic t. Its one byte of user data tells the members apart.
        let subscription = vec![0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, self.name.as_bytes()[0]];
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text(self.protocol))
            .with_metadata(Bytes::from(subscription));
        JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_session_timeout_ms(LONG_MS)
            .with_rebalance_timeout_ms(self.rebalance_timeout_ms)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol])
            .into()
    }

    fn sync(&self, generation: i32, assigned: &[&Member]) -> Request {
        let assignment = |member: &&Member| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.id.clone())
                .with_assignment(Bytes::from_static(member.name.as_bytes()))
        };
        SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_generation_id(generation)
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text(self.protocol)))
            .with_assignments(assigned.iter().map(assignment).collect())
            .into()
    }

    fn heartbeat(&self, generation: i32) -> Request {
        HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_generation_id(generation)
            .into()
    }

    fn describe(&self) -> Request {
        DescribeGroupsRequest::default().with_groups(vec![self.group.clone()]).into()
    }
}

impl Script<'_> {
    /// Sends the JoinGroup that makes the client a member. The answer comes when all members have joined.
    async fn start_join(&mut self, member: &mut Member) -> Result<Pending> {
        if member.id.is_empty() && member.instance.is_none() && self.round >= FIRST_JOIN_WITH_INVITATION {
            let pending = self.send(member.name, member.join()).await?;
            let invited = self.receive("case 1: no member id", pending, MemberIdRequired).await?;
            member.id = typed::<JoinGroupRequest>(invited)?.member_id;
        }
        self.send(member.name, member.join()).await
    }

    async fn end_join(&mut self, case: &'static str, member: &mut Member, pending: Pending) -> Result<()> {
        member.id = typed::<JoinGroupRequest>(self.receive(case, pending, OK).await?)?.member_id;
        Ok(())
    }

    async fn join(&mut self, case: &'static str, member: &mut Member) -> Result<()> {
        let pending = self.start_join(member).await?;
        self.end_join(case, member, pending).await
    }

    async fn commit(
        &mut self,
        case: &'static str,
        member: &Member,
        generation: i32,
        expected: ErrorCode,
    ) -> Result<()> {
        let version = self.version(ApiKey::OffsetCommit);
        let request = commit(self.server, version, "t", "")
            .with_group_id(member.group.clone())
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance.clone().filter(|_| version >= FIRST_COMMIT_WITH_INSTANCE))
            .with_generation_id_or_member_epoch(generation);
        self.ask(case, request.into(), expected).await
    }

    /// Old versions name only the first member.
    async fn leave(&mut self, case: &'static str, members: &[&Member], expected: ErrorCode) -> Result<()> {
        let identity = |member: &&Member| {
            MemberIdentity::default()
                .with_member_id(member.id.clone())
                .with_group_instance_id(member.instance.clone())
        };
        let request = LeaveGroupRequest::default().with_group_id(members[0].group.clone());
        let request = if self.round < FIRST_LEAVE_WITH_LIST {
            request.with_member_id(members[0].id.clone())
        } else {
            request.with_members(members.iter().map(identity).collect())
        };
        self.ask(case, request.into(), expected).await
    }
}

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    for round in all(ApiKey::JoinGroup) {
        script.round = round;
        dynamic_members(script).await?;
        if round >= FIRST_JOIN_WITH_INSTANCE {
            static_members(script).await?;
        }
    }
    silent_leader(script).await
}

/// Afterwards ann leads generation 2, and the group waits for her assignment.
async fn form_group(script: &mut Script<'_>, ann: &mut Member, bob: &mut Member) -> Result<()> {
    script.join("cases 1 and 2: the first member", ann).await?;
    script.commit("case 13: before the assignment", ann, 1, RebalanceInProgress).await?;
    script.ask("the first assignment", ann.sync(1, &[&*ann]), OK).await?;
    script.ask("a member", ann.heartbeat(1), OK).await?;
    script.commit("a member", ann, 1, OK).await?;

    let pending = script.start_join(bob).await?;
    script.until("case 6: a second member", ann.heartbeat(1), RebalanceInProgress).await?;
    script.commit("case 6: during a rebalance", ann, 1, OK).await?;
    script.ask("during a rebalance", ann.sync(1, &[]), RebalanceInProgress).await?;
    script.ask("during a rebalance", ann.describe(), OK).await?;
    script.join("case 6: the leader", ann).await?;
    script.end_join("case 6: the follower", bob, pending).await
}

async fn dynamic_members(script: &mut Script<'_>) -> Result<()> {
    let group = format!("dynamic-{}", script.round);
    let [mut ann, mut bob, stranger] = ["ann", "bob", "eve"].map(|name| Member::new(&group, name));
    let unknown = Member { id: text("nobody"), ..stranger.clone() };
    form_group(script, &mut ann, &mut bob).await?;
    script.ask("before the assignment", ann.describe(), OK).await?;
    script.ask("case 11: the leader", ann.sync(2, &[&ann]), OK).await?;
    script.ask("case 11: the forgotten member", bob.sync(2, &[]), OK).await?;
    script.ask("two members", ann.describe(), OK).await?;

    script.ask("case 8: an old generation", ann.heartbeat(1), IllegalGeneration).await?;
    script.ask("case 8: an unknown member", unknown.heartbeat(2), UnknownMemberId).await?;
    script.ask("an old generation", bob.sync(1, &[]), IllegalGeneration).await?;
    script.commit("an old generation", &ann, 1, IllegalGeneration).await?;
    script.commit("case 17: no member", &stranger, -1, UnknownMemberId).await?;
    script.commit("case 3: no group id", &Member::new("", "eve"), -1, OK).await?;
    let other = Member { protocol: "other", ..stranger };
    script.ask("case 5: no common protocol", other.join(), InconsistentGroupProtocol).await?;

    script.join("case 7: the follower again", &mut bob).await?;
    script.ask("case 7: the same generation", ann.heartbeat(2), OK).await?;
    let pending = script.start_join(&mut ann).await?;
    script.until("case 7: the leader has joined", bob.heartbeat(2), RebalanceInProgress).await?;
    script.join("case 7: the follower follows", &mut bob).await?;
    script.end_join("case 7: the leader again", &mut ann, pending).await?;
    let pending = script.send(bob.name, bob.sync(3, &[])).await?;
    script.ask("case 7: the next generation", ann.sync(3, &[&ann, &bob]), OK).await?;
    script.receive("the follower's assignment", pending, OK).await?;

    let expected = if script.round < FIRST_LEAVE_WITH_LIST { OK } else { UnknownMemberId };
    script.leave("case 14: known and unknown", &[&bob, &unknown], expected).await?;
    script.ask("a member that has left", bob.heartbeat(3), UnknownMemberId).await?;
    script.ask("the other member has left", ann.heartbeat(3), RebalanceInProgress).await?;
    script.leave("the last member", &[&ann], OK).await?;
    script.ask("all members have left", ann.describe(), OK).await
}

async fn static_members(script: &mut Script<'_>) -> Result<()> {
    let group = format!("static-{}", script.round);
    let started = |name: &'static str| Member { instance: Some(text(name)), ..Member::new(&group, name) };
    let [mut ann, mut bob, mut new_ann, mut new_bob] = ["ann", "bob", "ann", "bob"].map(started);
    form_group(script, &mut ann, &mut bob).await?;
    script.ask("a static leader", ann.sync(2, &[&ann, &bob]), OK).await?;
    script.ask("a static follower", bob.sync(2, &[]), OK).await?;

    script.join("case 9: the follower starts again", &mut new_bob).await?;
    script.ask("case 9: the same assignment", new_bob.sync(2, &[]), OK).await?;
    script.ask("case 9: no rebalance", ann.heartbeat(2), OK).await?;
    for request in [bob.heartbeat(2), bob.sync(2, &[]), bob.join()] {
        script.ask("case 9: the former id", request, FencedInstanceId).await?;
    }
    let names_instance = script.version(ApiKey::OffsetCommit) >= FIRST_COMMIT_WITH_INSTANCE;
    let expected = if names_instance { FencedInstanceId } else { UnknownMemberId };
    script.commit("case 9: the former id", &bob, 2, expected).await?;
    script.leave("case 9: the former id", &[&bob], FencedInstanceId).await?;

    script.join("case 10: the leader starts again", &mut new_ann).await?;
    script.ask("case 10: the same assignment", new_ann.sync(2, &[]), OK).await?;
    script.ask("case 10: no rebalance", new_bob.heartbeat(2), OK).await?;
    script.ask("two static members", ann.describe(), OK).await?;
    script.leave("static members", &[&new_ann, &new_bob], OK).await
}

async fn silent_leader(script: &mut Script<'_>) -> Result<()> {
    let [mut ann, mut bob] = ["ann", "bob"]
        .map(|name| Member { rebalance_timeout_ms: SHORT_REBALANCE_MS, ..Member::new("silent", name) });
    form_group(script, &mut ann, &mut bob).await?;
    script.ask("case 12: the follower waits", bob.sync(2, &[]), RebalanceInProgress).await?;
    script.join("case 12: the follower leads", &mut bob).await?;
    script.ask("case 12: the next generation", bob.sync(3, &[&bob]), OK).await?;
    script.ask("case 12: the former leader", ann.heartbeat(2), UnknownMemberId).await
}

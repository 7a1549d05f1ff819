//! AlterSiteRole (ours): a mirror tells its source whether its own site is production or standby, and reads the
//! source's role, so an old source learns of a failover (ADR 89). Also how other messages describe roles and the
//! *bootstrap listeners*, which are open only at production, so that clients find that site.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::CommandNote;
use super::alter_fence::coded;
use super::operations::named;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

named! {
    Role {
        #[default]
        Standby = 0 "standby",
        Production = 1 "production",
        Superseded = 2 "superseded",
    }
    ListenerState {
        #[default]
        Closed = 0 "closed",
        Open = 1 "open",
        /// Closed after a start of all brokers, until a copy confirms the role or the time is over.
        Waiting = 2 "waiting",
        /// Closed, and the clients of the listener that it hands out are sent away.
        SendsAway = 3 "sends_away",
    }
}

coded! {
    RoleAction {
        /// Changes nothing.
        #[default]
        Look = 0,
        /// The asker is a standby that copies from the receiver. This also withdraws an earlier notice.
        Confirm = 1,
        /// The asker has taken over from the receiver.
        Notice = 2,
        /// An operator makes the receiver production again.
        Overrule = 3,
    }

    PeerKind {
        #[default]
        KeepsRoles = 0,
        /// A Kagami cluster below metadata level 4. Its role is inferred.
        Older = 1,
        Kafka = 2,
    }

    /// The bootstrap listeners of the broker that answers.
    PeerListener {
        #[default]
        Absent = 0,
        Follows = 1,
        /// A listener has a name that the cluster does not know, and none has the name of the mirror.
        OtherName = 2,
        NotTold = 3,
    }

    /// The site from which the first mirror of a pair copies, as the site that tells or stores it sees that.
    FirstSource {
        /// Both mirrors have the same name, and the pair has changed sides below metadata level 5.
        #[default]
        Unknown = 0,
        ThisCluster = 1,
        Peer = 2,
    }

    /// What a switchover does to the roles of both sites.
    RoleChange {
        /// The copy is below metadata level 4.
        #[default]
        Untold = 0,
        Stays = 1,
        Moves = 2,
    }
}

structure! {
    pub struct AlterSiteRoleRequest {
        action: RoleAction,
        mirror_name: StrBytes,
        /// The mirror of the other direction, if it has another name.
        reverse_name: Option<StrBytes>,
        /// The cluster for which the request is meant. Empty: any cluster, for `Look` and `Overrule`.
        cluster_id: StrBytes,
        /// The asker.
        peer_cluster_id: StrBytes,
        peer_address: StrBytes,
        generation: i64,
        /// `Notice`: the asker's bootstrap listener is open.
        is_listener_open: bool,
        /// `Notice`: the topics that the asker has taken over. Null unless the last answer had `wants_topics`.
        taken_topics: Option<Vec<Uuid>>,
        /// Some topics of the asker's mirror. They lead to the role if the receiver does not know the names.
        sample_topics: Vec<StrBytes>,
        /// `Overrule`: also while the other site answers as production.
        despite_failover: bool,
        validate_only: bool,
        command: CommandNote,
    }
    tagged {
        /// With `Look`: what a failover at the asker has ordered (ADR 90).
        90 => fence: Option<super::source_fence::SourceFenceRequest>,
        /// Null: the asker is an operator, or a broker of version 0.4.0.
        122 => asking: Option<AskingMirror>,
    }

    /// Tells at which site each name of a request belongs (ADR 122).
    pub struct AskingMirror {
        name: StrBytes,
        /// The receiver's mirror of the same pair.
        partner: Option<StrBytes>,
        first_source: FirstSource,
        /// Another mirror of the asker copies from the receiver, and has the name of this pair.
        has_namesake: bool,
    }

    pub struct AlterSiteRoleResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// After the action.
        answer: RoleAnswer,
        /// The other sites that have taken over topics of the receiver.
        successors: Vec<Successor>,
    }
    tagged {
        /// Null: not asked, or the receiver is below metadata level 4.
        90 => fence: Option<super::source_fence::SourceFenceAnswer>,
    }

    pub struct RoleAnswer {
        cluster_id: StrBytes,
        kind: PeerKind,
        /// The name under which the receiver knows the mirror.
        mirror_name: StrBytes,
        role: Role,
        /// False: the role follows from the topics, and the generation is 0.
        is_stored: bool,
        generation: i64,
        /// The receiver's other site. Empty: not known.
        peer_cluster_id: StrBytes,
        /// A further site that claims production. Empty: none.
        rival_cluster_id: StrBytes,
        /// The asker has ALTER on the mirror. Without that permission, `Confirm` and `Notice` only look.
        may_alter: bool,
        wants_topics: bool,
        listener: PeerListener = PeerListener::NotTold,
        /// The asker lacks ALTER_CONFIGS on one of its `sample_topics`, so it could not fence that topic (ADR 90).
        lacks_alter_configs: bool,
    }
    tagged {
        /// The receiver's mirror of the same pair. Empty: it has none. Null: not told.
        122 => partner: Option<StrBytes>,
    }

    pub struct Successor {
        cluster_id: StrBytes,
        address: StrBytes,
        /// Those that the client may see.
        topics: Vec<Uuid>,
    }

    /// What a mirror has last heard from its source.
    pub struct HeardRole {
        answer: RoleAnswer,
        /// The metadata offset of the asker's last change of role before the question. -1: it had no record.
        asked_since: i64 = -1,
        /// Of all answers. A source that was restored shows a lower generation again.
        highest_generation: i64,
        /// This site has taken over topics that the mirror still copies. Its `topics` are empty.
        successor: Option<Successor>,
    }

    /// What a broker knows of one of its bootstrap listeners.
    pub struct ListenerFacts {
        mirror_name: StrBytes,
        /// The mirrors of all bootstrap listeners of the broker.
        all_mirrors: Vec<StrBytes>,
        /// `mirror.bootstrap.first.cluster.id` names this cluster.
        is_first_cluster: bool,
        /// This process has opened the listener before.
        was_open: bool,
        /// This process need not wait any more after its start.
        has_waited: bool,
    }
    tagged {
        /// The listener's own entry in `mirror.bootstrap.listeners` names the first cluster.
        122 => names_first_cluster: bool,
    }

    /// One role, as one broker knows it.
    pub struct DescribedRole {
        mirror_name: StrBytes,
        reverse_name: Option<StrBytes>,
        role: Role,
        /// -1: the role is not stored.
        generation: i64 = -1,
        peer_cluster_id: StrBytes,
        /// Of a site that has sent a notice.
        peer_address: StrBytes,
        /// Another site that claims production. Empty: none.
        rival_cluster_id: StrBytes,
        /// This site has taken over, and the old source has become its standby.
        has_failed_back: bool,
    }
    tagged {
        /// This site is production because it was so from the beginning, and not because it has taken over.
        9 => is_first_source: bool,
        /// Null below metadata level 5, where only the names tell the pairs apart.
        122 => pair: Option<DescribedPair>,
        /// The role `Production` stems from a restore point, and no operator has affirmed it.
        134 => is_unaffirmed: bool,
    }

    pub struct DescribedPair {
        /// Unique in this cluster.
        id: StrBytes,
        local_mirror: Option<StrBytes>,
        remote_mirror: Option<StrBytes>,
        first_source: FirstSource,
    }

    pub struct DescribedListener {
        name: StrBytes,
        mirror_name: StrBytes,
        state: ListenerState,
        /// The cluster has no role and no mirror of that name, and no other name stands in.
        follows_nothing: bool,
        /// A copy has lately asked this broker under the name of the listener's mirror.
        has_copy: bool,
    }
    tagged {
        /// The id of the pair whose role the listener follows.
        122 => pair_id: Option<StrBytes>,
    }

    pub struct DescribedSite {
        /// This list and the next have only the mirrors that the client may see.
        roles: Vec<DescribedRole>,
        listeners: Vec<DescribedListener>,
    }
    tagged {
        /// Without DESCRIBE on the cluster, at most the listener of the request.
        125 => client_listeners: Vec<ClientListener>,
        /// The cluster was rebuilt from a restore point.
        134 => is_rebuilt: bool,
    }

    /// A listener that is not reserved for the brokers.
    pub struct ClientListener {
        name: StrBytes,
        /// The advertised addresses of a few brokers.
        bootstrap_servers: StrBytes,
        /// The request came through this listener.
        is_of_request: bool,
    }
}

impl FirstSource {
    pub fn as_seen_by_peer(self) -> FirstSource {
        match self {
            FirstSource::Unknown => FirstSource::Unknown,
            FirstSource::ThisCluster => FirstSource::Peer,
            FirstSource::Peer => FirstSource::ThisCluster,
        }
    }

    pub fn may_be(self, other: FirstSource) -> bool {
        self == other || self == FirstSource::Unknown || other == FirstSource::Unknown
    }
}

impl DescribedRole {
    pub fn id(&self) -> &str {
        self.pair.as_ref().map_or(&self.mirror_name, |pair| &pair.id).as_str()
    }

    /// An operator may use the name of either direction.
    pub fn has_name(&self, mirror: &str) -> bool {
        self.mirror_name.as_str() == mirror || self.reverse_name.as_deref() == Some(mirror)
    }

    /// Whether this mirror of the described cluster belongs to the pair.
    pub fn has_local(&self, mirror: &str) -> bool {
        match &self.pair {
            Some(pair) => pair.local_mirror.as_deref() == Some(mirror),
            None => self.has_name(mirror),
        }
    }
}

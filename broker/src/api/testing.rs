//! A broker's context without the broker: real replicas, and controllers that nobody reaches.

use std::sync::Arc;

use common::ids::BrokerId;
use common::process::clock::SystemClock;
use common::service::{Call, Caller, Node, Principal, Role, Session};
use protocol::{ApiKey, RequestHeader};

use super::BrokerContext;
use broker_coordinator::ProducerIds;
use broker_coordinator::share_states::ShareStates;
use broker_groups::group::GroupCoordinator;
use broker_groups::share::delivery::{ShareDelivery, Surroundings};
use broker_groups::share::state::ShareCoordinator;
use broker_groups::transaction::TransactionCoordinator;
use broker_metadata::DynamicBrokerConfig;
use broker_mirroring::testing::LoneMirroring;
use broker_replica::ReplicaManager;

pub fn broker(id: BrokerId, cluster_id: &str, replicas: &Arc<ReplicaManager>) -> BrokerContext {
    let LoneMirroring { config, metadata, controller, mirroring } =
        LoneMirroring::new(id, cluster_id, replicas);
    let peers = mirroring.peers.clone();
    let share_states = ShareStates::new(config.node_id, metadata.clone(), peers.clone());
    let share_coordinator =
        ShareCoordinator::start(&config, metadata.clone(), replicas.clone(), Arc::new(SystemClock::new()));
    let producer_ids = Arc::new(ProducerIds::random());
    let transactions = TransactionCoordinator::start(
        &config,
        metadata.clone(),
        replicas.clone(),
        peers.clone(),
        producer_ids.clone(),
        Arc::new(SystemClock::new()),
    );
    let groups = GroupCoordinator::start(
        id,
        config.groups.clone(),
        metadata.clone(),
        replicas.clone(),
        peers.clone(),
        Arc::new(SystemClock::new()),
    );
    let config = Arc::new(DynamicBrokerConfig::new(Arc::new(config)));
    let share_delivery = ShareDelivery::new(Surroundings {
        config: config.clone(),
        metadata: metadata.clone(),
        replicas: replicas.clone(),
        states: share_states.clone(),
        peers: peers.clone(),
        clock: Arc::new(SystemClock::new()),
        tasks: Default::default(),
    });
    BrokerContext {
        certificates: Arc::new(broker_metadata::certificates::Certificates {
            file: config.current(),
            entrances: Default::default(),
            caught_up: tokio::sync::watch::channel(true).1,
        }),
        node: Node {
            role: Role::Broker,
            authorizer: None,
            id: id.0,
            cluster_id: cluster_id.into(),
            quotas: Default::default(),
            logins: Default::default(),
            metrics: Default::default(),
        },
        config,
        metadata,
        transactions,
        share_coordinator,
        share_delivery,
        share_states,
        peers,
        producer_ids,
        controller,
        replicas: replicas.clone(),
        mirroring,
        groups,
        auto_creation: Default::default(),
        all_topics: Default::default(),
        old_metadata: Default::default(),
        copy_contacts: Default::default(),
        moving: Default::default(),
        points: Default::default(),
        topic_bytes: None,
    }
}

/// As a client without a name sends it, before there is any metadata.
pub fn call(key: ApiKey, version: i16) -> Call {
    let address = "127.0.0.1:1".parse().expect("address");
    let caller = Caller { principal: Principal::anonymous(), address, listener: "PLAINTEXT".into() };
    Call {
        authorizer: None,
        session: Arc::new(Session::new(caller)),
        header: RequestHeader {
            api_key: key.code(),
            api_version: version,
            correlation_id: 0,
            client_id: None,
        },
        spec: key.spec(),
        image: Arc::default(),
    }
}

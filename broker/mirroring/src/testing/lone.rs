//! The mirroring of a broker that has real replicas, reaches no controller, and answers no request.

use std::sync::Arc;
use std::time::Duration;

use broker_metadata::{ControllerChannel, MetadataCache, QuorumVoter};
use broker_replica::ReplicaManager;
use broker_replica::testing::{CLUSTER_ID, Server};
use common::config::{BrokerConfig, Properties};
use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::process::clock::SystemClock;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::state::RetryPolicy;
use crate::{MirrorManagerConfig, Mirroring};

pub type Cluster = broker_replica::testing::Cluster<LoneMirroring>;

pub struct LoneMirroring {
    pub config: BrokerConfig,
    pub metadata: Arc<MetadataCache>,
    pub controller: Arc<ControllerChannel>,
    pub mirroring: Arc<Mirroring>,
}

impl LoneMirroring {
    pub fn new(id: BrokerId, cluster_id: &str, replicas: &Arc<ReplicaManager>) -> LoneMirroring {
        let file = [("node.id", "1"), ("controller.quorum.voters", "10@c:1"), ("log.dirs", "/data")];
        let (config, _) =
            BrokerConfig::from_properties(&file.into_iter().collect::<Properties>()).expect("file");
        let voter = QuorumVoter { node_id: 10, address: "127.0.0.1:1".to_owned() };
        let controller =
            ControllerChannel::new(Default::default(), cluster_id.to_owned(), id, &[voter]).expect("address");
        let controller = Arc::new(controller);
        let metadata = Arc::new(MetadataCache::new(Arc::default()));
        let mirrors = MirrorManagerConfig {
            bootstrap_listeners: Vec::new(),
            file: Default::default(),
            salvage: Default::default(),
            own_rights: None,
            privileged_users: Vec::new(),
            sasl_mechanisms: Vec::new(),
            broker: id,
            cluster_id: cluster_id.to_owned(),
            fetchers_per_source: 1,
            fetch_memory_bytes: 1 << 20,
            refresh_interval: Duration::from_secs(3600),
            offsets_retention_ms: 60_000,
            transaction_topic_replicas: 1,
            master_keys: Default::default(),
            source_hosts: Default::default(),
            between_brokers: Default::default(),
            retry: RetryPolicy { initial_ms: 1_000, maximum_ms: 1_000 },
        };
        let mirroring = Mirroring::start(
            &Handle::current(),
            mirrors,
            metadata.clone(),
            metadata.clone(),
            controller.clone(),
            replicas.clone(),
            None,
            Arc::new(SystemClock::new()),
        );
        LoneMirroring { config, metadata, controller, mirroring }
    }
}

impl Server for LoneMirroring {
    fn start(
        id: BrokerId,
        replicas: &Arc<ReplicaManager>,
        _: TcpListener,
        _: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(LoneMirroring::new(id, CLUSTER_ID, replicas))
    }

    fn publish(&self, image: Arc<MetadataImage>) {
        self.metadata.publish(image);
    }
}

//! The replicas' cluster in one process, whose brokers answer with the real handlers.

use std::sync::Arc;

use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::network::{Entrance, Limits, serve};
use common::service::Dispatcher;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::api::{BrokerContext, testing};
use broker_replica::ReplicaManager;
pub use broker_replica::testing::*;

pub type Cluster = broker_replica::testing::Cluster<BrokerContext>;

impl Server for BrokerContext {
    fn start(
        id: BrokerId,
        replicas: &Arc<ReplicaManager>,
        listener: TcpListener,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let context = Arc::new(testing::broker(id, CLUSTER_ID, replicas));
        let dispatcher = Arc::new(Dispatcher(context.clone()));
        tokio::spawn(serve(listener, Entrance::plaintext("PLAINTEXT"), dispatcher, Limits::default(), stop));
        context
    }

    fn publish(&self, image: Arc<MetadataImage>) {
        self.metadata.publish(image);
    }
}

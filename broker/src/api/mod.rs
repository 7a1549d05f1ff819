//! The requests that a broker answers: one `match`, one file for each API. "(ours)" marks an API that Kafka lacks.
//!
//! A handler gets the call, which says who asks and in which version, and the broker. Where an answer needs only the
//! *image*, a snapshot of the cluster's metadata, a function beside the handler makes it. Produce and Fetch write their
//! own bytes, because batches are neither copied nor decoded.

pub mod admin;
pub mod all_topics;
pub mod alter_replica_log_dirs;
mod current_leader;
mod delegation_tokens;
pub mod delete_records;
pub mod describe_batches;
pub mod describe_client_quotas;
pub mod describe_cluster;
mod describe_configs;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_topic_partitions;
mod describe_user_scram_credentials;
pub mod error;
pub mod fetch;
pub mod find_coordinator;
pub mod group;
pub mod list_config_resources;
pub mod list_offsets;
pub mod metadata;
pub mod mirror;
pub mod moving;
pub mod offset_for_leader_epoch;
pub mod old_metadata;
pub mod produce;
mod produce_limits;
pub mod remote;
pub mod share;
pub mod topic_bytes;
pub mod topic_names;
pub mod transaction;

use std::sync::Arc;

use common::metadata::MetadataImage;
use common::metadata::quotas::Quota;
use common::network::Frame;
use common::service::refusals::Refusals;
use common::service::{Answer, Call, Node, Service, gate, repeats};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::api::ApiKey;
use protocol::{Request, Response};

use self::admin::auto_create::InFlight;
use self::moving::{Departure, Moving};
use broker_coordinator::share_states::ShareStates;
use broker_coordinator::{Peers, ProducerIds};
use broker_groups::group::GroupCoordinator;
use broker_groups::share::delivery::ShareDelivery;
use broker_groups::share::state::ShareCoordinator;
use broker_groups::transaction::TransactionCoordinator;
use broker_metadata::certificates::Certificates;
use broker_metadata::{ControllerChannel, DynamicBrokerConfig, MetadataCache};
use broker_mirroring::subsystem::Mirroring;
use broker_replica::ReplicaManager;

/// What the handlers need of the broker.
pub struct BrokerContext {
    pub node: Node,
    pub config: Arc<DynamicBrokerConfig>,
    pub certificates: Arc<Certificates>,
    /// What the parts of the broker have acted on: what clients are told can be used.
    pub metadata: Arc<MetadataCache>,
    pub controller: Arc<ControllerChannel>,
    pub replicas: Arc<ReplicaManager>,
    pub mirroring: Arc<Mirroring>,
    pub groups: Arc<GroupCoordinator>,
    pub transactions: Arc<TransactionCoordinator>,
    pub share_coordinator: Arc<ShareCoordinator>,
    pub share_delivery: Arc<ShareDelivery>,
    pub share_states: Arc<ShareStates>,
    pub peers: Arc<Peers>,
    pub producer_ids: Arc<ProducerIds>,
    pub all_topics: all_topics::AllTopics,
    pub auto_creation: InFlight,
    pub old_metadata: old_metadata::OldMetadata,
    pub moving: Moving,
    pub copy_contacts: mirror::copy_contacts::CopyContacts,
    pub points: remote::Points,
    /// `None`: this broker does not count bytes by topic.
    pub topic_bytes: Option<topic_bytes::TopicBytes>,
}

impl BrokerContext {
    /// For each coordinator: its topic, and the partitions that the coordinator cannot load here.
    pub fn failing_coordinator_partitions(&self) -> [(&'static str, Vec<i32>); 4] {
        [
            self.groups.failing(),
            self.transactions.failing(),
            self.share_coordinator.failing(),
            self.mirroring.coordinator.failing(),
        ]
    }

    fn shared_answer(&self, call: &Call, request: &Request) -> Option<Answer> {
        match request {
            Request::Metadata(request) if !old_metadata::sends_away(call, self) => {
                self.all_topics.answer(call, request, &metadata::Asker::new(call, &self.node))
            }
            _ => None,
        }
    }

    /// How long a fetch may wait for records. A connection with a waiting request is never idle. So without this limit,
    /// the connection of a client that has gone could stay for weeks.
    fn longest_fetch_wait(&self) -> std::time::Duration {
        self.config.current().idle_timeout()
    }
}

impl Service for BrokerContext {
    fn node(&self) -> &Node {
        &self.node
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.metadata.image()
    }

    fn refusals(&self) -> Option<&Arc<Refusals>> {
        Some(&self.mirroring.refusals)
    }

    fn sends_away(&self, call: &Call) -> bool {
        self.moving.departure(call, &call.image) == Some(Departure::Everything)
    }

    async fn answer(&self, call: &Call, frame: Frame) -> Answer {
        if !self.moving.admits(call) {
            return Answer::Close("this listener serves only bootstrap".to_owned());
        }
        if call.spec.key == ApiKey::Produce {
            self.node.quotas.charge(call, Quota::ProducedBytes, frame.body.len());
            // Its batches are patched where they lie in the frame.
            let confirming = {
                let produced = produce::handle(call, self, frame).await;
                if !old_metadata::has_final_refusal(&produced) {
                    return produced;
                }
                Box::pin(old_metadata::confirm_refusals(self, produced))
            };
            return confirming.await;
        }
        let Frame { body, share } = frame;
        let body = body.freeze();
        if call.spec.forwarded {
            // Boxed: a call to the controller is large, and every request allocates the size of the largest handler.
            return Box::pin(admin::handle(call, self, body)).await;
        }
        let (admitted, _share);
        // No `Request` lives across an await here. It would add the size of the largest request to this future.
        let handling = 'decoded: {
            let fetching = match call.decode(body) {
                // A Fetch that waits for records gives its share of the memory budget back.
                Ok(Request::Fetch(request)) => Box::pin(fetch::handle(call, self, request, share)),
                Ok(mut request) => {
                    // These wait for other members, whose requests need room in the budget.
                    let waits = matches!(
                        request,
                        Request::JoinGroup(_)
                            | Request::SyncGroup(_)
                            | Request::ShareFetch(_)
                            | Request::ShareAcknowledge(_)
                    );
                    _share = (!waits).then_some(share);
                    repeats::remove(&mut request);
                    if let Some(refusal) = old_metadata::refusal(call, self, &request) {
                        return Answer::Response(refusal);
                    }
                    admitted = match gate::admit(call, &mut request) {
                        Ok(admitted) => admitted,
                        Err(denied) => return or_close(denied.refuse(call, &request)),
                    };
                    let call = &admitted.call;
                    break 'decoded match self.moving.departure(call, &call.image) {
                        None => match self.shared_answer(call, &request) {
                            Some(answer) => return answer,
                            None => handler(call, self, request),
                        },
                        Some(departure) => moving::refusals::answer(call, self, request, departure).boxed(),
                    };
                }
                Err(error) => return error.into(),
            };
            return fetching.await;
        };
        // No `Answer` lives across an await either.
        let confirming = {
            let response = handling.await;
            let answer = or_close(response.map(|response| admitted.complete(response)));
            if !old_metadata::has_final_refusal(&answer) {
                return answer;
            }
            Box::pin(old_metadata::confirm_refusals(self, answer))
        };
        confirming.await
    }
}

fn or_close(response: Option<Response>) -> Answer {
    response.map_or_else(|| Answer::Close("no handler for this API".to_owned()), Answer::Response)
}

/// The future of `answer` is as large as the largest handler. Clients send the requests below all the time, so
/// these requests allocate and move only what their own handler needs.
fn handler<'a>(
    call: &'a Call,
    broker: &'a BrokerContext,
    request: Request,
) -> BoxFuture<'a, Option<Response>> {
    fn boxed<'a>(
        handler: impl Future<Output: Into<Response>> + Send + 'a,
    ) -> BoxFuture<'a, Option<Response>> {
        Box::pin(handler.map(|response| Some(response.into())))
    }
    match request {
        Request::OffsetCommit(request) => boxed(group::offset_commit::handle(call, broker, request)),
        Request::Heartbeat(request) => boxed(group::heartbeat::handle(call, broker, request)),
        Request::ConfirmCopies(request) => boxed(mirror::confirm_copies::handle(call, broker, request)),
        Request::FetchCommits(request) => boxed(mirror::fetch_commits::handle(call, broker, request)),
        Request::ConsumerGroupHeartbeat(request) => {
            boxed(group::consumer_group_heartbeat::handle(call, broker, request))
        }
        other => Box::pin(answer(call, broker, other)),
    }
}

/// `None`: an API that no broker answers.
async fn answer(call: &Call, broker: &BrokerContext, request: Request) -> Option<Response> {
    use Request as R;
    Some(match request {
        R::ListOffsets(request) => list_offsets::handle(call, broker, request).await.into(),
        R::Metadata(request) => metadata::handle(call, broker, request).await.into(),
        R::FindCoordinator(request) => find_coordinator::handle(call, broker, request).await.into(),
        R::DeleteRecords(request) => delete_records::handle(call, broker, request).await.into(),
        R::InitProducerId(_)
        | R::AddPartitionsToTxn(_)
        | R::AddOffsetsToTxn(_)
        | R::EndTxn(_)
        | R::WriteTxnMarkers(_)
        | R::GatherCommits(_)
        | R::TxnOffsetCommit(_)
        | R::DescribeTransactions(_)
        | R::ListTransactions(_) => return Box::pin(transaction::answer(call, broker, request)).await,
        R::DescribeRestorePoints(_)
        | R::RestoreTopic(_)
        | R::RestoreGroups(_)
        | R::AdoptOwner(_)
        | R::AssistRestore(_) => return Box::pin(remote::answer(call, broker, request)).await,
        R::OffsetForLeaderEpoch(request) => {
            offset_for_leader_epoch::handle(call, broker, request).await.into()
        }
        R::DescribeConfigs(request) => describe_configs::handle(call, broker, request).await.into(),
        R::AlterReplicaLogDirs(request) => alter_replica_log_dirs::handle(call, broker, request).await.into(),
        R::DescribeLogDirs(request) => describe_log_dirs::handle(call, broker, request).await.into(),
        R::DescribeClientQuotas(request) => {
            describe_client_quotas::handle(call, broker, request).await.into()
        }
        R::DescribeUserScramCredentials(request) => {
            describe_user_scram_credentials::handle(call, broker, request).await.into()
        }
        R::CreateDelegationToken(_)
        | R::RenewDelegationToken(_)
        | R::ExpireDelegationToken(_)
        | R::DescribeDelegationToken(_) => return delegation_tokens::refuse(call, &request),
        R::DescribeAcls(request) => kagami_mirror::handlers::describe_acls(call, &request).into(),
        R::DescribeCluster(request) => describe_cluster::handle(call, broker, request).await.into(),
        R::DescribeProducers(request) => describe_producers::handle(call, broker, request).await.into(),
        R::ListConfigResources(request) => list_config_resources::handle(call, broker, request).await.into(),
        R::DescribeTopicPartitions(request) => {
            describe_topic_partitions::handle(call, broker, request).await.into()
        }
        R::DescribeBatches(request) => describe_batches::handle(call, broker, request).await.into(),
        R::ListMirrors(request) => mirror::list_mirrors::handle(call, broker, request).await.into(),
        R::DescribeMirrors(request) => mirror::describe_mirrors::handle(call, broker, request).await.into(),
        R::ReadMirrorStates(request) => {
            mirror::read_mirror_states::handle(call, broker, request).await.into()
        }
        R::WriteMirrorStates(request) => {
            mirror::write_mirror_states::handle(call, broker, request).await.into()
        }
        R::CheckMirrorSource(request) => {
            mirror::check_mirror_source::handle(call, broker, request).await.into()
        }
        R::ListSourceTopics(request) => {
            mirror::list_source_topics::handle(call, broker, request).await.into()
        }
        R::ListOpenTransactions(request) => {
            mirror::list_open_transactions::handle(call, broker, request).await.into()
        }
        R::VerifyMirror(request) => mirror::verify_mirror::handle(call, broker, request).await.into(),
        R::DescribeDrill(request) => mirror::drill::describe::handle(call, broker, request).await.into(),
        R::DescribeDrain(request) => mirror::describe_drain::handle(call, broker, request).await.into(),
        R::PreviewMirrorOperation(request) => {
            mirror::preview_operation::handle(call, broker, request).await.into()
        }
        R::ExportScramCredentials(request) => {
            mirror::export_scram_credentials::handle(call, broker, request).await.into()
        }
        R::PlanMirror(request) => mirror::plan_mirror::handle(call, broker, request).await.into(),
        // Boxed: every request allocates the size of the largest handler.
        other => return Box::pin(group::answer(call, broker, other)).await,
    })
}

#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;

//! Which node may make which call.

use std::time::SystemTime;

use anyhow::ensure;
use bytes::Bytes;
use common::security::Settings;
use common::security::authority::Authority;
use common::security::tls::{TlsContext, TlsSettings};
use futures::stream;
use kagami_tests::secured::{Protocol, SecuredSpec};
use protocol::message::{decode_response_body, encode_request_body};
use protocol::messages::UnregisterBrokerRequest;
use protocol::proto::controller::controller_client::ControllerClient;
use protocol::proto::raft::raft_client::RaftClient;
use protocol::proto::{controller as wire, raft};
use protocol::{ErrorCode, Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::security::start;

#[tokio::test]
async fn case_48_threat_hostile_node_without_a_node_certificate_gets_nothing() -> Result<()> {
    let (_slots, secured) = &start(SecuredSpec::new(1, 1).with_quorum_tls()).await?;
    let address = secured.cluster.quorum_address(101);

    // These connections stay open, and must keep nobody out.
    let mut stalled = Vec::new();
    for bytes in [&[][..], &[0x16], &[0x16, 3, 3, 0xff, 0xff], b"PRI", &[0xff; 100]] {
        let mut socket = TcpStream::connect(&address).await?;
        socket.write_all(bytes).await?;
        stalled.push(socket);
    }
    let plaintext = endpoint(&address)?.connect_lazy();
    refused("requires TLS", async || subscribe(secured, &plaintext, 1).await).await?;

    let truststore = secured.path("ca.pem").display().to_string();
    let only_trust: Properties = [("ssl.truststore.location", &*truststore)].into_iter().collect();
    let anonymous = TlsContext::client(TlsSettings::read(&Settings::bare(&only_trust))?)?;
    let mut stream = anonymous.connect(secured.host(), TcpStream::connect(&address).await?).await?;
    ensure!(stream.read_u8().await.is_err(), "the controller speaks to a peer without a certificate");

    let broker = holder(secured, NodeName::Broker(1));
    secured.write("foreign.pem", &Authority::create("foreign", 1)?.issue(&broker)?.keystore())?;
    secured.issue("expired.pem", &Holder { not_after: SystemTime::now() - LIMIT, ..broker })?;
    secured.issue("neighbour.pem", &Holder::node("neighbour", NodeName::Broker(1), &[]))?;
    secured.issue("user.pem", &Holder::client("broker-1"))?;
    for (keystore, reason) in [
        ("foreign.pem", "TLS of the quorum failed"),
        ("expired.pem", "TLS of the quorum failed"),
        ("neighbour.pem", "is for cluster \"neighbour\""),
        ("user.pem", "names no node"),
    ] {
        let channel = channel(secured, keystore)?;
        refused(reason, async || subscribe(secured, &channel, 1).await).await?;
    }
    ensure!(subscribe(secured, &channel(secured, "quorum-1.pem")?, 1).await?.message().await?.is_some());
    await_line(secured, 101, "the quorum listener refuses a peer").await
}

#[tokio::test]
async fn case_48_threat_hostile_broker_or_controller_speaks_only_for_itself() -> Result<()> {
    let (_slots, secured) = &start(SecuredSpec::new(1, 1).with_quorum_tls()).await?;
    let cluster_id = || secured.cluster.cluster_id().to_owned();
    secured.issue("102.pem", &holder(secured, NodeName::Controller(102)))?;
    secured.issue("8.pem", &holder(secured, NodeName::Broker(8)))?;
    let (broker, controller) = (&channel(secured, "quorum-1.pem")?, &channel(secured, "102.pem")?);
    let unregistered = &channel(secured, "8.pem")?;

    let other_id = "the certificate names broker-1, and the call names broker-8";
    let (other_role, unknown) = ("may not make this call", "no registration of broker 8");
    macro_rules! as_broker_8 {
        ($callers:expr; $($call:ident $request:ident),*) => { for (channel, reason) in $callers { $(
            let request = wire::$request { cluster_id: cluster_id(), broker_id: 8, ..Default::default() };
            refused(reason, async || ControllerClient::new(channel.clone()).$call(request.clone()).await).await?;
        )* } };
    }
    as_broker_8!([(broker, other_id), (controller, other_role)]; register_broker RegisterBrokerRequest);
    as_broker_8!([(broker, other_id), (controller, other_role), (unregistered, unknown)];
        heartbeat HeartbeatRequest, alter_partition AlterPartitionRequest, report_log_ends ReportLogEndsRequest,
        assign_replicas_to_dirs AssignReplicasToDirsRequest,
        forward ForwardRequest, propose_mirror ProposeMirrorRequest, report_mirror ReportMirrorRequest,
        propose_tier ProposeTierRequest);
    refused(other_id, async || subscribe(secured, broker, 8).await).await?;
    refused(unknown, async || subscribe(secured, unregistered, 8).await).await?;

    let probe = raft::ProbeRequest { cluster_id: cluster_id(), sender: None };
    refused(other_role, async || RaftClient::new(broker.clone()).probe(probe.clone()).await).await?;
    let target = RaftClient::new(controller.clone()).probe(probe).await?.into_inner().voter;
    let voter = |node_id| Some(raft::Voter { node_id, directory_id: Bytes::from_static(&[1; 16]) });
    let header = |sender| {
        Some(raft::Header { cluster_id: cluster_id(), sender, target: target.clone(), ..Default::default() })
    };
    let call = raft::Call { header: header(voter(103)), body: Bytes::new() };
    let chunk = raft::SnapshotChunk { header: header(voter(103)), ..Default::default() };
    let announce =
        raft::AnnounceRequest { cluster_id: cluster_id(), sender: voter(103), ..Default::default() };
    for (channel, reason) in [(broker, other_role), (controller, "the call names controller-103")] {
        let client = || RaftClient::new(channel.clone());
        refused(reason, async || client().pre_vote(call.clone()).await).await?;
        refused(reason, async || client().vote(call.clone()).await).await?;
        refused(reason, async || client().transfer_leader(call.clone()).await).await?;
        refused(reason, async || client().announce(announce.clone()).await).await?;
        refused(reason, async || client().stream_append(stream::iter([call.clone()])).await).await?;
        refused(reason, async || client().install_snapshot(stream::iter([chunk.clone()])).await).await?;
    }
    let empty = raft::Call { header: header(voter(102)), body: Bytes::new() };
    let answer = RaftClient::new(controller.clone()).vote(empty).await;
    ensure!(answer.as_ref().is_err_and(|status| status.code() == tonic::Code::InvalidArgument), "{answer:?}");
    ensure!(!secured.cluster.log(101).contains("broker 8 registered"));
    Ok(identify(secured, unregistered).await?)
}

#[tokio::test]
async fn case_49_threat_hostile_broker_forwards_only_forwardable_requests_and_is_named() -> Result<()> {
    let (_slots, secured) = &start(SecuredSpec::new(1, 1).with_quorum_tls().with_authorizer()).await?;
    let request: Request = UnregisterBrokerRequest::default().with_broker_id(9.into()).into();
    let code = |response| match response {
        Response::UnregisterBroker(response) => ErrorCode::from_code(response.error_code),
        _ => None,
    };
    let answer = secured.client(Protocol::SaslSsl, "alice")?.call_any(request.clone(), 0).await?;
    ensure!(code(answer) == Some(ErrorCode::ClusterAuthorizationFailed));

    let (client, body) =
        (ControllerClient::new(channel(secured, "quorum-1.pem")?), encode_request_body(&request, 0)?);
    let forward = async |principal: &str, api_key: i16| {
        let envelope = wire::ForwardRequest {
            cluster_id: secured.cluster.cluster_id().to_owned(),
            broker_id: 1,
            api_key: api_key.into(),
            principal: principal.to_owned(),
            client_address: "192.0.2.7:4000".to_owned(),
            body: body.clone(),
            ..Default::default()
        };
        client.clone().forward(envelope).await
    };
    for (principal, expected) in [
        ("User:alice", ErrorCode::ClusterAuthorizationFailed),
        ("User:admin", ErrorCode::BrokerIdNotRegistered),
    ] {
        let answer = forward(principal, request.key().code()).await?.into_inner();
        ensure!(code(decode_response_body(request.key(), 0, answer.body)?) == Some(expected), "{principal}");
    }
    let audit = "Principal = User:alice is Denied operation = ALTER from host = 192.0.2.7";
    await_line(secured, 101, audit).await?;
    let log = secured.cluster.log(101);
    ensure!(log.lines().any(|line| line.contains(audit) && line.contains("sent_on_by_broker=1")), "{log}");

    // Envelope is Kafka's forwarding. Controllers serve UpdateRaftVoter and WriteMirrorStates on their own listener.
    for api_key in [58, 82, 12797, 0] {
        refused("a broker may not forward", async || forward("User:admin", api_key).await).await?;
    }
    Ok(())
}

#[tokio::test]
async fn case_50_an_unregistered_broker_is_cut_off_until_it_has_a_new_key() -> Result<()> {
    let (_slots, mut secured) = start(SecuredSpec::new(1, 1).with_quorum_tls()).await?;
    let thief = channel(&secured, "quorum-1.pem")?;
    let stream = subscribe(&secured, &thief, 1).await?;

    unregister(&secured, 1)?;
    await_end(stream).await?;
    await_exit(&mut secured, 1, "unregistered").await?;
    assert!(!secured.cluster.log(1).contains("shutdown not confirmed"), "the broker served while it waited");
    let cluster_id = secured.cluster.cluster_id().to_owned();
    let again = wire::RegisterBrokerRequest { cluster_id, broker_id: 1, ..Default::default() };
    refused("barred", async || ControllerClient::new(thief.clone()).register_broker(again.clone()).await)
        .await?;

    secured.cluster.kill(101)?;
    secured.issue("quorum-1.pem", &holder(&secured, NodeName::Broker(1)))?;
    secured.launch().await?;
    refused("barred", async || subscribe(&secured, &thief, 1).await).await
}

//! Requests that leave before an earlier answer has arrived.

use futures::FutureExt;
use protocol::StrBytes;
use protocol::messages::TopicName;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;

use super::*;
use crate::client::{Connection, Security};
use crate::config::Properties;
use crate::security::Settings;
use crate::security::authority::{Authority, Holder};
use crate::security::tls::{TlsContext, TlsSettings};

const VERSION: i16 = 9;
const PATIENCE: Duration = Duration::from_secs(30);
/// So many long names make about 16 MB: far more than the buffers of a socket that nobody reads.
const NAMES: usize = 512;

async fn connected() -> (Connection, Peer) {
    let (listener, address) = bind().await;
    let script = async {
        let mut peer = accept(&listener).await;
        peer.negotiate().await;
        peer
    };
    let dialer = dialer();
    let (connection, peer) = tokio::join!(dialer.connect(&address), script);
    (connection.expect("connects"), peer)
}

fn numbered(number: i32) -> Response {
    Response::Metadata(MetadataResponse::default().with_throttle_time_ms(number))
}

async fn next_metadata(connection: &mut Connection) -> MetadataResponse {
    match connection.next_answer(PATIENCE).await.expect("answered") {
        Response::Metadata(response) => response,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn queued_requests_leave_together_and_are_answered_in_order() {
    let (mut connection, mut peer) = connected().await;
    let script = async {
        let requests = [peer.receive().await, peer.receive().await, peer.receive().await];
        for (number, request) in (1..).zip(requests) {
            peer.answer(numbered(number), VERSION, request.correlation_id).await;
        }
    };
    let client = async {
        for _ in 0..3 {
            connection.queue(metadata_request(), VERSION).await.expect("queued");
        }
        for number in 1..=3 {
            assert_eq!(next_metadata(&mut connection).await.throttle_time_ms, number);
        }
    };
    tokio::join!(script, client);
    assert!(connection.is_usable());
}

#[tokio::test]
async fn a_call_fails_while_answers_are_awaited_and_disturbs_none() {
    let (mut connection, mut peer) = connected().await;
    let script = async {
        for number in 1..=2 {
            let request = peer.receive().await;
            peer.answer(numbered(number), VERSION, request.correlation_id).await;
        }
    };
    let client = async {
        connection.queue(metadata_request(), VERSION).await.expect("queued");
        assert!(!connection.is_usable());
        assert!(matches!(
            connection.call(metadata_request(), VERSION).await,
            Err(ClientError::Broken { .. })
        ));
        assert_eq!(next_metadata(&mut connection).await.throttle_time_ms, 1);
        let answered = connection.call(metadata_request(), VERSION).await.expect("answered");
        assert!(matches!(answered, Response::Metadata(response) if response.throttle_time_ms == 2));
    };
    tokio::join!(script, client);
}

#[tokio::test]
async fn a_dropped_wait_for_an_answer_leaves_the_connection_unusable() {
    let (mut connection, _peer) = connected().await;
    for _ in 0..2 {
        connection.queue(metadata_request(), VERSION).await.expect("queued");
    }
    assert!(connection.next_answer(PATIENCE).now_or_never().is_none());
    assert!(matches!(connection.next_answer(PATIENCE).await, Err(ClientError::Broken { .. })));
    assert!(!connection.is_usable());
    assert!(matches!(connection.call(metadata_request(), VERSION).await, Err(ClientError::Broken { .. })));
}

fn long_name() -> Option<TopicName> {
    Some(TopicName(StrBytes::from_string("n".repeat(32_000))))
}

/// As a node does, the peer reads nothing while it writes.
async fn answer_at_length(mut peer: Peer<impl AsyncRead + AsyncWrite + Unpin>) {
    peer.negotiate().await;
    let request = peer.receive().await;
    let topics = vec![MetadataResponseTopic::default().with_name(long_name()); NAMES];
    let response = Response::Metadata(MetadataResponse::default().with_topics(topics));
    peer.answer(response, VERSION, request.correlation_id).await;
    let request = peer.receive().await;
    peer.answer(numbered(2), VERSION, request.correlation_id).await;
}

async fn ask_at_length(address: &str, security: Security) {
    let dialer = Dialer { security, ..Dialer::new("test") };
    let mut connection = dialer.connect(address).await.expect("connects");
    let topics = vec![MetadataRequestTopic::default().with_name(long_name()); NAMES];
    let large = Request::Metadata(MetadataRequest::default().with_topics(Some(topics)));
    connection.queue(metadata_request(), VERSION).await.expect("queued");
    connection.queue(large, VERSION).await.expect("queued");
    assert_eq!(next_metadata(&mut connection).await.topics.len(), NAMES);
    assert_eq!(next_metadata(&mut connection).await.throttle_time_ms, 2);
}

#[tokio::test]
async fn a_large_request_behind_a_large_answer_does_not_deadlock() {
    let (listener, address) = bind().await;
    let script = async { answer_at_length(accept(&listener).await).await };
    tokio::join!(script, ask_at_length(&address, Security::default()));
}

#[tokio::test]
async fn a_large_request_behind_a_large_answer_does_not_deadlock_over_tls() {
    let authority = Authority::create("test", 1).unwrap();
    let issued = authority.issue(&Holder::server("node", &["127.0.0.1"])).unwrap();
    let properties = Properties::from_iter([
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &issued.key),
        ("ssl.keystore.certificate.chain", &issued.certificate),
        ("ssl.truststore.certificates", authority.certificate()),
    ]);
    let settings = TlsSettings::read(&Settings::bare(&properties)).unwrap();
    let security = Security::new(Some(TlsContext::client(settings.clone()).unwrap()), None);
    let server = TlsContext::server(settings).unwrap();
    let (listener, address) = bind().await;
    let script = async {
        let Ok(stream) = server.accept(accept(&listener).await.stream).await else { panic!("no handshake") };
        answer_at_length(Peer { stream }).await;
    };
    tokio::join!(script, ask_at_length(&address, security));
}

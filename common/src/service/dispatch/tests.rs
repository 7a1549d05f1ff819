use std::future::{Future, pending};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use protocol::api::ApiKey;
use protocol::messages::{ApiVersionsRequest, ListOffsetsRequest, ListOffsetsResponse, ProduceRequest};
use protocol::{ErrorCode, Request, Response, decode_response, encode_request};

use super::*;
use crate::metadata::MetadataImage;
use crate::network::{Chunk, InFlightBytes};
use crate::service::refusals::Refusals;
use crate::service::refusals::tests::{DRILL, image_with};
use crate::service::{Caller, Node, Principal, Role};

/// Never answers Produce, and answers everything else with an empty ListOffsets.
struct Handlers {
    node: Node,
    begun: AtomicUsize,
}

impl Service for Handlers {
    fn node(&self) -> &Node {
        &self.node
    }

    fn image(&self) -> Arc<MetadataImage> {
        Arc::default()
    }

    fn answer(&self, call: &Call, _: Frame) -> impl Future<Output = Answer> + Send {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let waits = call.spec.key == ApiKey::Produce;
        async move {
            if waits {
                pending::<()>().await;
            }
            Answer::Response(ListOffsetsResponse::default().into())
        }
    }
}

fn service() -> Arc<Handlers> {
    let node = Node {
        role: Role::Broker,
        authorizer: None,
        id: 7,
        cluster_id: "c".into(),
        metrics: Default::default(),
        quotas: Default::default(),
        logins: Default::default(),
    };
    Arc::new(Handlers { node, begun: AtomicUsize::new(0) })
}

fn session() -> Arc<Session> {
    let address = "127.0.0.1:1".parse().unwrap();
    Arc::new(Session::new(Caller { principal: Principal::anonymous(), address, listener: "L".into() }))
}

fn frame(bytes: &[u8]) -> Frame {
    let share = InFlightBytes::new(1 << 20).try_begin(bytes.len()).unwrap();
    Frame { body: BytesMut::from(bytes), share }
}

fn request(request: impl Into<Request>, version: i16) -> Vec<u8> {
    encode_request(&request.into(), version, 5, None).unwrap()[4..].to_vec()
}

#[test]
fn only_produces_overlap() {
    let dispatcher = Dispatcher(service());
    assert_eq!(
        Vec::from_iter((-1..=i16::MAX).filter(|key| dispatcher.overlaps(*key))),
        [ApiKey::Produce.code()]
    );
}

#[test]
fn a_client_id_need_not_be_utf_8() {
    let frame = b"\0\x12\0\0\0\0\0\x05\0\x05caf\xe9s";
    assert_eq!(peek_request_header(frame).unwrap().0.client_id.as_deref(), Some("caf?s"));
    assert!(ask(&service(), frame).is_some());
}

/// `None`: the connection is closed.
fn ask(service: &Arc<Handlers>, bytes: &[u8]) -> Option<Bytes> {
    match dispatch(service.clone(), session(), frame(bytes)).now_or_never().expect("does not wait") {
        Reply::Send(chunks) => match <[Chunk; 1]>::try_from(chunks) {
            Ok([Chunk::Bytes(bytes)]) => Some(bytes),
            other => panic!("one piece, not {other:?}"),
        },
        Reply::Close => None,
        other => panic!("no plain answer: {other:?}"),
    }
}

/// Two produces of one connection reach the log in their order only then.
#[test]
fn the_service_is_called_when_the_future_is_polled_first() {
    let service = service();
    let produce = request(ProduceRequest::default(), 9);
    let mut first = Box::pin(dispatch(service.clone(), session(), frame(&produce)));
    assert!((&mut first).now_or_never().is_none());
    assert_eq!(service.begun.load(Ordering::Relaxed), 1);
}

#[test]
fn a_request_that_cannot_be_answered_closes_the_connection() {
    let service = service();
    let list = request(ListOffsetsRequest::default(), 9);
    assert!(ask(&service, &list).is_some());
    let changed = |place: usize, byte: u8| {
        let mut bytes = list.clone();
        bytes[place] = byte;
        bytes
    };
    assert_eq!(ask(&service, &changed(1, 88)), None, "StreamsGroupHeartbeat is not served");
    assert_eq!(ask(&service, &changed(1, 82)), None, "only controllers serve UpdateRaftVoter");
    assert_eq!(ask(&service, &changed(3, 99)), None, "version 99");
    assert_eq!(ask(&service, &list[..9]), None, "half a header");
    assert_eq!(ask(&service, &[list.clone(), vec![0; MAX_REQUEST_BYTES]].concat()), None, "too long");
    assert_eq!(service.begun.load(Ordering::Relaxed), 1);
}

#[test]
fn an_unsupported_request_is_a_refusal_and_the_negotiation_of_versions_is_none() {
    let refusals = Arc::new(Refusals::default());
    refusals.follow(&image_with(Some(DRILL)));
    let session = Arc::new(Session::new(session().caller.clone()).counted_in(Some(refusals.clone())));
    let (list, versions) =
        (request(ListOffsetsRequest::default(), 9), request(ApiVersionsRequest::default(), 3));
    for (mut bytes, place, byte) in
        [(list.clone(), 3, 9), (versions, 3, 99), (list.clone(), 3, 99), (list, 1, 82)]
    {
        bytes[place] = byte;
        assert!(dispatch(service(), session.clone(), frame(&bytes)).now_or_never().is_some());
    }
    let counted = refusals.of_drill(DRILL).unwrap();
    assert_eq!(
        Vec::from_iter(counted.iter().map(|one| (one.cause.name(), one.detail.as_str()))),
        [
            ("version", "version 99 of ListOffsets is not supported"),
            ("version", "UpdateRaftVoter is not supported")
        ]
    );
}

#[test]
fn a_version_of_api_versions_that_nobody_knows_is_answered_in_version_0() {
    let mut bytes = request(ApiVersionsRequest::default(), 3);
    bytes[3] = 99;
    let answer = ask(&service(), &bytes).expect("an answer");
    let (correlation_id, Response::ApiVersions(answer)) =
        decode_response(ApiKey::ApiVersions, 0, answer).unwrap()
    else {
        panic!("another response")
    };
    assert_eq!((correlation_id, answer.error_code), (5, ErrorCode::UnsupportedVersion.code()));
    let ranges: Vec<_> = answer.api_keys.iter().map(|range| (range.api_key, range.max_version)).collect();
    assert_eq!(ranges, [(18, ApiKey::ApiVersions.spec().max_version)]);
}

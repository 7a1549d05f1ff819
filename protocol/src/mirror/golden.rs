//! Golden bytes, made by an encoder that knows nothing of this crate: field by field from the KIP's
//! schemas, tagged fields after them.

use bytes::Bytes;
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::*;
use crate::api::ApiKey;
use crate::message::{
    Request, Response, decode_request, decode_response_body, encode_request_body, encode_response,
};
use crate::messages::CreateTopicsRequest;
use crate::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig, MirrorInfo};

const ID: Uuid = Uuid::from_bytes([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]);

fn topic(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

fn unhex(text: &str) -> Bytes {
    let digits: Vec<u32> = text.chars().filter_map(|c| c.to_digit(16)).collect();
    digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()
}

fn request(request: impl Into<Request>, version: i16, golden: &str) {
    let (request, golden) = (request.into(), unhex(golden));
    assert_eq!(encode_request_body(&request, version).unwrap(), golden);
    let key = request.key();
    assert_eq!(decode_request(key, version, golden.clone()), Ok(request));
    for cut in 0..golden.len() {
        assert!(decode_request(key, version, golden.slice(..cut)).is_err(), "cut at {cut}");
    }
}

fn response(response: impl Into<Response>, golden: &str) {
    let (response, golden) = (response.into(), unhex(golden));
    let key = response.key();
    assert_eq!(encode_response(&response, key, 0).unwrap(), golden);
    assert_eq!(decode_response_body(key, 0, golden.clone()), Ok(response));
    for cut in 0..golden.len() {
        assert!(decode_response_body(key, 0, golden.slice(..cut)).is_err(), "cut at {cut}");
    }
}

fn last_request(
    partition: last_mirrored_offsets::PartitionState,
    cluster_id: Option<StrBytes>,
    topic_id: Uuid,
) -> LastMirroredOffsetsRequest {
    let topic = last_mirrored_offsets::TopicState { name: topic("t"), partitions: vec![partition], topic_id };
    LastMirroredOffsetsRequest { mirror_name: "m".into(), topics: vec![topic], cluster_id }
}

#[test]
fn create_mirror() {
    request(
        CreateMirrorRequest {
            mirror_name: Some("m".into()),
            config: vec![
                create_mirror::MirrorConfig { name: "bootstrap.servers".into(), value: Some("h:1".into()) },
                create_mirror::MirrorConfig { name: "x".into(), value: None },
            ],
            way_back: false,
        },
        0,
        "026d0312626f6f7473747261702e7365727665727304683a31000278000000",
    );
    response(
        CreateMirrorResponse { throttle_time_ms: 1, error_code: 12791, error_message: Some("taken".into()) },
        "0000000131f70674616b656e00",
    );
}

#[test]
fn delete_mirror() {
    request(DeleteMirrorRequest { mirror_name: "m".into(), ..Default::default() }, 0, "026d00");
    response(
        DeleteMirrorResponse { throttle_time_ms: 1, error_code: 12792, error_message: Some("none".into()) },
        "0000000131f8056e6f6e6500",
    );
}

#[test]
fn add_topics_to_mirror() {
    request(
        AddTopicsToMirrorRequest {
            topics: vec![add_topics_to_mirror::TopicState {
                topic_id: ID,
                topic_name: topic("t"),
                mirror_name: Some("m".into()),
            }],
            ..Default::default()
        },
        0,
        "02000102030405060708090a0b0c0d0e0f0274026d0000",
    );
    request(
        AddTopicsToMirrorRequest {
            topics: vec![add_topics_to_mirror::TopicState {
                topic_id: ID,
                topic_name: topic("t"),
                mirror_name: None,
            }],
            recopy: true,
            ..Default::default()
        },
        0,
        "02000102030405060708090a0b0c0d0e0f0274000001000101",
    );
    response(
        AddTopicsToMirrorResponse {
            throttle_time_ms: 0,
            topic_id: ID,
            error_code: 42,
            error_message: Some("no".into()),
            topics: vec![add_topics_to_mirror::TopicResult {
                topic_id: ID,
                topic_name: topic("t"),
                error_code: 42,
                error_message: Some("no".into()),
            }],
        },
        "00000000000102030405060708090a0b0c0d0e0f002a036e6f01001902000102030405060708 \
         090a0b0c0d0e0f0274002a036e6f00",
    );
}

#[test]
fn remove_topics_from_mirror() {
    request(
        RemoveTopicsFromMirrorRequest {
            mirror_name: "m".into(),
            topics: vec![remove_topics_from_mirror::TopicState { topic_id: ID, topic_name: topic("t") }],
            ..Default::default()
        },
        0,
        "026d02000102030405060708090a0b0c0d0e0f02740000",
    );
    response(
        RemoveTopicsFromMirrorResponse { topic_id: ID, ..Default::default() },
        "00000000000102030405060708090a0b0c0d0e0f00000000",
    );
}

#[test]
fn last_mirrored_offsets() {
    request(
        last_request(
            last_mirrored_offsets::PartitionState { partition_index: 3, ..Default::default() },
            None,
            Uuid::nil(),
        ),
        0,
        "026d0202740200000003000000",
    );
    request(
        last_request(
            last_mirrored_offsets::PartitionState { partition_index: 3, last_seen_cut_id: 55 },
            Some("cluster".into()),
            ID,
        ),
        0,
        "026d02027402000000030100080000000000000037010010000102030405060708090a0b0c0d \
         0e0f01000808636c7573746572",
    );
    response(
        LastMirroredOffsetsResponse {
            topics: vec![last_mirrored_offsets::OffsetResponseTopic {
                name: topic("t"),
                partitions: vec![last_mirrored_offsets::OffsetResponsePartition {
                    partition_index: 3,
                    last_mirrored_offset: 100,
                    newest_cut_id: 60,
                    lowest_cut_offset: 90,
                    checked_cut_id: 7,
                    recorded: true,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        },
        "000000000000020274020000000300000000000000640000040008000000000000003c010800 \
         0000000000005a020800000000000000070301010000",
    );
}

#[test]
fn list_mirrors() {
    request(ListMirrorsRequest::default(), 0, "00");
    response(
        ListMirrorsResponse {
            mirrors: vec![list_mirrors::ListedMirror {
                mirror_name: "m".into(),
                source_bootstrap: "h:1".into(),
                topic_count: 2,
                source_cluster_id: Some("cluster".into()),
            }],
            ..Default::default()
        },
        "00000000000002026d04683a310000000201000808636c757374657200",
    );
}

#[test]
fn describe_mirrors() {
    request(
        DescribeMirrorsRequest {
            mirror_names: Some(vec!["m".into()]),
            include_authorized_operations: true,
            ..Default::default()
        },
        0,
        "02026d0100",
    );
    let elsewhere = DescribeMirrorsRequest { include_led_elsewhere: true, ..Default::default() };
    request(elsewhere, 0, "000001000101");
    request(DescribeMirrorsRequest::default(), 0, "000000");
    response(
        DescribeMirrorsResponse {
            mirrors: vec![describe_mirrors::DescribedMirror {
                mirror_name: "m".into(),
                topics: vec![describe_mirrors::TopicPartitions {
                    topic_name: topic("t"),
                    partitions: vec![describe_mirrors::PartitionDetail {
                        partition_index: 0,
                        source_offset: 10,
                        destination_offset: 8,
                        lag: 2,
                        state: "FAILED".into(),
                        reason: Some("why".into()),
                        since_ms: 5,
                        attempt: 2,
                        next_retry_ms: 9,
                        leader_id: BrokerId(1),
                        ..Default::default()
                    }],
                    topic_id: ID,
                }],
                source_bootstrap: Some("h:1".into()),
                ..Default::default()
            }],
            ..Default::default()
        },
        "00000000020000026d0202740200000000000000000000000a00000000000000080000000000 \
         000002074641494c454405000404776879010800000000000000050204000000020308000000 \
         0000000009050400000001010010000102030405060708090a0b0c0d0e0f8000000001010404 \
         683a3100",
    );
}

#[test]
fn read_mirror_states() {
    request(
        ReadMirrorStatesRequest {
            mirror_name: "m".into(),
            topics: vec![read_mirror_states::TopicState {
                name: topic("t"),
                partitions: vec![read_mirror_states::PartitionState {
                    partition_index: 0,
                    topic_id: ID,
                    leader_epoch: 4,
                }],
            }],
            ..Default::default()
        },
        0,
        "026d0202740200000000020010000102030405060708090a0b0c0d0e0f010400000004000100",
    );
    response(
        ReadMirrorStatesResponse {
            topics: vec![read_mirror_states::ReadTopicState {
                name: topic("t"),
                partitions: vec![
                    read_mirror_states::ReadPartitionState::default(),
                    read_mirror_states::ReadPartitionState {
                        partition_index: 1,
                        last_mirrored_offset: 100,
                        state: 8,
                        error_code: 0,
                        topic_id: ID,
                        leader_epoch: 4,
                        state_epoch: 6,
                        association: 33,
                        reason: Some("why".into()),
                        since_ms: 5,
                        attempt: 2,
                        next_retry_ms: 9,
                        checked_cut_id: 44,
                        failed_state: 1,
                        last_heard: None,
                        reason_code: None,
                    },
                ],
            }],
            ..Default::default()
        },
        "0000000000000202740300000000ffffffffffffffff10000000000000010000000000000064 \
         0800000a0010000102030405060708090a0b0c0d0e0f01040000000402040000000603080000 \
         0000000000210404047768790508000000000000000506040000000207080000000000000009 \
         0808000000000000002c0901010000",
    );
}

#[test]
fn write_mirror_states() {
    request(
        WriteMirrorStatesRequest {
            mirror_name: "m".into(),
            topics_updated: vec![write_mirror_states::TopicState {
                name: topic("t"),
                partitions: vec![write_mirror_states::PartitionState {
                    partition_index: 1,
                    last_mirrored_offset: 100,
                    state: 4,
                    topic_id: ID,
                    leader_epoch: 4,
                    state_epoch: 6,
                    association: 33,
                    ..Default::default()
                }],
            }],
            removed_topics: vec!["gone".into()],
            ..Default::default()
        },
        0,
        "026d0202740200000001000000000000006404040010000102030405060708090a0b0c0d0e0f \
         01040000000402040000000603080000000000000021000205676f6e6500",
    );
    response(
        WriteMirrorStatesResponse {
            topics: vec![write_mirror_states::WrittenTopic {
                name: topic("t"),
                partitions: vec![write_mirror_states::WrittenPartition {
                    partition_index: 1,
                    error_code: 124,
                    topic_id: ID,
                    state_epoch: 7,
                }],
            }],
            ..Default::default()
        },
        "0000000000000202740200000001007c020010000102030405060708090a0b0c0d0e0f020400 \
         0000070000",
    );
}

#[test]
fn list_source_topics() {
    request(
        ListSourceTopicsRequest {
            mirror_name: "m".into(),
            patterns: vec!["a.*".into(), "b".into()],
            groups: None,
        },
        0,
        "026d0304612e2a026200",
    );
    response(
        ListSourceTopicsResponse {
            topics: vec![list_source_topics::SourceTopic { name: topic("a1"), topic_id: ID, partitions: 3 }],
            ..Default::default()
        },
        "0000000000000002036131000102030405060708090a0b0c0d0e0f000000030000",
    );
}

#[test]
fn verify_mirror() {
    request(
        VerifyMirrorRequest {
            mirror_name: "m".into(),
            topics: vec![verify_mirror::VerifyTopic {
                name: topic("t"),
                partitions: vec![0, 2],
                ..Default::default()
            }],
            ..Default::default()
        },
        0,
        "026d0202740300000000000000020000",
    );
    let range = verify_mirror::VerifyRange { partition_index: 2, from: 5, until: 9 };
    request(
        VerifyMirrorRequest {
            mirror_name: "m".into(),
            topics: vec![verify_mirror::VerifyTopic {
                name: topic("t"),
                partitions: vec![2],
                ranges: vec![range],
            }],
            for_ms: 1000,
            waits_for_refills: false,
        },
        0,
        "026d020274020000000201001602000000020000000000000005000000000000000900010004000003e8",
    );
    response(
        VerifyMirrorResponse {
            topics: vec![verify_mirror::VerifiedTopic {
                name: topic("t"),
                partitions: vec![verify_mirror::VerifiedPartition {
                    partition_index: 0,
                    error_code: 0,
                    error_message: None,
                    from: 1,
                    to: 9,
                    equal: 5,
                    compacted: 2,
                    differing: 1,
                    missing: 0,
                    first_difference: 4,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        },
        "0000000000000002027402000000000000000000000000000001000000000000000900000000 \
         0000000500000000000000020000000000000001000000000000000000000000000000040000 \
         00",
    );
}

#[test]
fn plan_mirror() {
    let topics = vec![plan_mirror::TopicToPlan { topic_id: ID, name: topic("t") }];
    let plan = PlanMirrorRequest { mirror_name: "m".into(), topics, ..Default::default() };
    request(plan.clone(), 0, "026d02000102030405060708090a0b0c0d0e0f02740000");
    let between_brokers = PlanMirrorRequest { recopy: true, only_led_here: true, ..plan };
    request(between_brokers, 0, "026d02000102030405060708090a0b0c0d0e0f02740002000101010101");
    response(
        PlanMirrorResponse {
            topics: vec![plan_mirror::PlannedTopic {
                name: topic("t"),
                topic_id: ID,
                partitions: vec![plan_mirror::PlannedPartition {
                    partition_index: 0,
                    error_code: 0,
                    error_message: Some("why".into()),
                    log_end_offset: 150,
                    keeps_up_to: 100,
                    records_to_delete: 50,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        },
        "00000000000000020274000102030405060708090a0b0c0d0e0f000000020000000000000477 \
         6879000000000000009600000000000000640000000000000032000000",
    );
}

#[test]
fn create_topics_8() {
    let mirrored = CreatableTopic::default()
        .with_name(topic("t"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_mirror_info(Some(MirrorInfo { topic_id: ID }));
    let ordinary = CreatableTopic::default()
        .with_name(topic("u"))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![CreatableTopicConfig { name: "k".into(), value: Some("v".into()) }]);
    let create = CreateTopicsRequest::default().with_topics(vec![mirrored, ordinary]);
    request(
        create,
        8,
        "030274ffffffffffff010101000102030405060708090a0b0c0d0e0f00000275000000010001 \
         0102026b027600ff000000ea600000",
    );
}

#[test]
fn unknown_tagged_fields_are_skipped() {
    let tagged = |count: u32| {
        let mut bytes = bytes::BytesMut::new();
        let mut writer = crate::wire::Writer::new(&mut bytes, 0, true);
        writer.unsigned_varint(count);
        for tag in 0..count {
            writer.tag(tag + 100, |content| content.string("later")).unwrap();
        }
        bytes.freeze()
    };
    let empty = Request::from(ListMirrorsRequest::default());
    assert_eq!(decode_request(ApiKey::ListMirrors, 0, tagged(256)), Ok(empty));
    assert!(decode_request(ApiKey::ListMirrors, 0, tagged(257)).is_err());
    // A known tag that is longer than its value.
    let golden = unhex("01 01 00 02 01 00");
    let error = crate::error::DecodeError::TagLength;
    assert_eq!(decode_request(ApiKey::AddTopicsToMirror, 0, golden), Err(error));
}

#[test]
fn check_mirror_source() {
    use check_mirror_source::{SourceSurvey, SurveyedTopic, TriedNode};
    let stored = CheckMirrorSourceRequest {
        mirror_name: "m".into(),
        patterns: vec!["t".into()],
        ..Default::default()
    };
    request(stored.clone(), 0, "026d 00 020274 00 00");
    let given = CheckMirrorSourceRequest { config: Some(Vec::new()), with_survey: true, ..stored };
    request(given, 0, "026d 01 020274 01 00");
    let topics =
        vec![SurveyedTopic { name: topic("t"), size_bytes: 9, exists_here: true, ..Default::default() }];
    response(
        CheckMirrorSourceResponse {
            free_bytes: 5,
            nodes: vec![TriedNode { node_id: 2, address: "a".into(), ..Default::default() }],
            survey: Some(SourceSurvey { cluster_id: "c".into(), is_kagami: true, topics, ..Default::default() }),
            ..Default::default()
        },
        "00000000 0000 00 ffffffff ffffffffffffffff 0000000000000005 0000 00 02 00000002 0261 00 ffffffff 00 00
         01 0263 01 00 01 00 80000000 00 02 0274 ffffffff 80000000 0000000000000009 ffffffffffffffff 01 00 00 00 00 00",
    );
}

#[test]
fn the_questions_about_a_push() {
    let push =
        Some(push_plan::PushQuestion { ask: push_plan::PushAsk::ServedExactly, force: true, salvage: None });
    let plan = PlanMirrorRequest { mirror_name: "m".into(), push, ..Default::default() };
    request(plan, 0, "026d 01 01 3c04 01 02 01 00");
    request(DescribeMirrorsRequest { include_push_maps: true, ..Default::default() }, 0, "00 00 01 3c01 01");
}

/// `__mirror_state` keeps these bytes.
#[test]
fn a_stored_push() {
    use push_state::*;
    let runs = vec![Run { from: 12, to: 13 }];
    let record = PushRecord {
        push_id: 3,
        producer_id: 4,
        repair_epoch: 5,
        shared_offset: 6,
        shift: -1,
        window: Window { producer_epoch: 7, first_sequence: 8, kafka_end: 9, from: 10, to: 11, runs },
        map: vec![Stretch { from: 14, to: 15, shift: 16 }],
        level_ms: 17,
        repaired_below: 18,
        failure: Some(PushFailure { reason_code: "c".into(), offset: 19, detail: "d".into() }),
    };
    let stored = StoredPush { leader_epoch: 1, version: 2, record, held_offsets: vec![20] };
    let golden = unhex(
        "00000001 0000000000000002 0000000000000003 0000000000000004 0005 0000000000000006 ffffffffffffffff
         0007 00000008 0000000000000009 000000000000000a 000000000000000b 02 000000000000000c 000000000000000d 00 00
         02 000000000000000e 000000000000000f 0000000000000010 00 0000000000000011 0000000000000012
         01 0263 0000000000000013 0264 00 00 02 0000000000000014 00",
    );
    let mut bytes = bytes::BytesMut::new();
    stored.encode(&mut bytes).unwrap();
    assert_eq!(bytes, golden);
    assert_eq!(StoredPush::decode(&golden), Ok(stored));
}

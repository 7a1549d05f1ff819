use super::{ALL, RemovedVersion, find};
use crate::api::ApiKey;
use crate::message::{Request, decode_request, decode_response_body};

const CORRELATION_ID: &[u8] = b"\0\0\0\x07";

/// One exchange with Kafka 3.9.1 in the removed version.
struct Sample {
    key: ApiKey,
    request: &'static [u8],
    answer: &'static [u8],
    /// The same answer in the next version.
    raised_answer: &'static [u8],
}

const COMMITTED: &[u8] = b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\0";
const ACL_CREATED: &[u8] = b"\0\0\0\0\0\0\0\x01\0\0\0\0";
const NO_LOGS: &[u8] = b"\0\0\0\0\0\0\0\x01\0\0\0\x02/d\0\0\0\0";

const SAMPLES: [Sample; 7] = [
    Sample {
        key: ApiKey::OffsetCommit,
        request: b"\0\x01g\xff\xff\xff\xff\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\x05\
            \xff\xff\xff\xff\xff\xff\xff\xff\0\x01m",
        answer: COMMITTED,
        raised_answer: COMMITTED,
    },
    // The raised answer was not captured. It only has the throttle time in front.
    Sample {
        key: ApiKey::CreateTopics,
        request: b"\0\0\0\x01\0\x01t\0\0\0\x01\0\x01\0\0\0\0\0\0\0\0\0\0\x13\x88\0",
        answer: b"\0\0\0\x01\0\x01t\0\x24\0\x19Topic 't' already exists.",
        raised_answer: b"\0\0\0\0\0\0\0\x01\0\x01t\0\x24\0\x19Topic 't' already exists.",
    },
    Sample {
        key: ApiKey::DescribeAcls,
        request: b"\x01\xff\xff\xff\xff\xff\xff\x01\x01",
        answer: b"\0\0\0\0\0\0\0\0\0\0\0\x01\x02\0\x01t\0\0\0\x01\0\x06User:a\0\x01*\x03\x03",
        raised_answer: b"\0\0\0\0\0\0\0\0\0\0\0\x01\x02\0\x01t\x03\0\0\0\x01\0\x06User:a\0\x01*\x03\x03",
    },
    Sample {
        key: ApiKey::CreateAcls,
        request: b"\0\0\0\x01\x02\0\x01t\0\x06User:a\0\x01*\x03\x03",
        answer: ACL_CREATED,
        raised_answer: ACL_CREATED,
    },
    Sample {
        key: ApiKey::DeleteAcls,
        request: b"\0\0\0\x01\x01\xff\xff\xff\xff\xff\xff\x01\x01",
        answer: b"\0\0\0\0\0\0\0\x01\0\0\xff\xff\0\0\0\x01\0\0\xff\xff\x02\0\x01t\0\x06User:a\0\x01*\x03\x03",
        raised_answer:
            b"\0\0\0\0\0\0\0\x01\0\0\xff\xff\0\0\0\x01\0\0\xff\xff\x02\0\x01t\x03\0\x06User:a\0\x01*\x03\x03",
    },
    Sample {
        key: ApiKey::DescribeConfigs,
        request: b"\0\0\0\x01\x02\0\x01t\0\0\0\x02\0\x0cretention.ms\0\x0ecleanup.policy",
        answer: b"\0\0\0\0\0\0\0\x01\0\0\0\0\x02\0\x01t\0\0\0\x02\
            \0\x0ecleanup.policy\0\x06delete\0\0\0\
            \0\x0cretention.ms\0\x017\0\0\0",
        raised_answer: b"\0\0\0\0\0\0\0\x01\0\0\0\0\x02\0\x01t\0\0\0\x02\
            \0\x0ecleanup.policy\0\x06delete\0\x05\0\0\0\0\0\
            \0\x0cretention.ms\0\x017\0\x01\0\0\0\0\0",
    },
    // The answer is shortened. Kafka gave the same bytes in both versions.
    Sample {
        key: ApiKey::DescribeLogDirs,
        request: b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0",
        answer: NO_LOGS,
        raised_answer: NO_LOGS,
    },
];

fn removed(key: ApiKey) -> &'static RemovedVersion {
    find(key, key.spec().min_version - 1).expect("a removed version")
}

fn raised(key: ApiKey) -> Request {
    let sample = SAMPLES.iter().find(|sample| sample.key == key).expect("a sample");
    let body = removed(key).raise_request(sample.request).unwrap();
    decode_request(key, removed(key).raised(), body.freeze()).unwrap()
}

#[test]
fn each_removed_version_lies_just_below_those_that_are_decoded() {
    assert_eq!(Vec::from_iter(ALL.iter().map(|one| one.key)), SAMPLES.map(|sample| sample.key));
    for one in ALL {
        let spec = one.key.spec();
        assert_eq!((one.raised(), spec.advertised_min_version()), (spec.min_version, one.version));
        assert!(!spec.is_flexible(one.raised()), "{}", spec.name);
    }
}

#[test]
fn a_lowered_response_has_the_bytes_of_kafka_3_9() {
    for Sample { key, answer, raised_answer, .. } in SAMPLES {
        decode_response_body(key, removed(key).raised(), raised_answer.into()).unwrap();
        let lowered = removed(key).lower_response(&[CORRELATION_ID, raised_answer].concat()).unwrap();
        assert_eq!(lowered, [CORRELATION_ID, answer].concat(), "{key:?}");
    }
}

#[test]
fn a_raised_commit_keeps_its_offset_and_gets_the_default_retention() {
    let Request::OffsetCommit(commit) = raised(ApiKey::OffsetCommit) else { panic!("another request") };
    let partition = &commit.topics[0].partitions[0];
    assert_eq!((commit.group_id.as_str(), commit.retention_time_ms), ("g", -1));
    assert_eq!((partition.committed_offset, partition.committed_metadata.as_deref()), (5, Some("m")));
}

/// Otherwise an old client would delete prefixed ACLs that it cannot see.
#[test]
fn a_raised_acl_or_filter_means_only_literal_names() {
    let raised = [ApiKey::DescribeAcls, ApiKey::CreateAcls, ApiKey::DeleteAcls].map(raised);
    let [Request::DescribeAcls(filter), Request::CreateAcls(created), Request::DeleteAcls(deleted)] = &raised
    else {
        panic!("{raised:?}")
    };
    let (created, deleted) = (&created.creations[0], &deleted.filters[0]);
    assert_eq!(
        [filter.pattern_type_filter, created.resource_pattern_type, deleted.pattern_type_filter],
        [3; 3]
    );
    assert_eq!((created.principal.as_str(), created.operation, deleted.permission_type), ("User:a", 3, 1));
}

#[test]
fn a_whole_request_is_decoded_and_no_part_of_one_is() {
    for Sample { key, request, .. } in SAMPLES {
        for length in 0..=request.len() {
            let body = removed(key).raise_request(&request[..length]);
            let decoded = body.and_then(|body| decode_request(key, removed(key).raised(), body.freeze()));
            assert_eq!(decoded.is_ok(), length == request.len(), "{key:?} with {length} bytes: {decoded:?}");
        }
    }
    assert!(removed(ApiKey::CreateAcls).raise_request(&i32::MAX.to_be_bytes()).is_err());
}

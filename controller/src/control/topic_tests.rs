use super::*;
use crate::control::partition_count::{NewPartitions, create_partitions};
use crate::control::testing::*;

fn new_topic(name: &str) -> NewTopic {
    NewTopic { name: name.to_owned(), partitions: 2, replication_factor: 1, ..NewTopic::default() }
}

fn create(image: &MetadataImage, topic: NewTopic) -> Result<CreatedTopic, ErrorCode> {
    create_topics(image, &settings(), &[topic], false, &mut Numbers::default())
        .response
        .remove(0)
        .map_err(|error| error.code)
}

#[test]
fn defaults_come_from_the_controllers_own_configuration() {
    let image = with_brokers(&[1, 2]);
    let settings = ControlSettings { num_partitions: 3, default_replication_factor: 2, ..settings() };
    let topic = NewTopic { partitions: -1, replication_factor: -1, ..new_topic("t") };
    let result = create_topics(&image, &settings, &[topic], false, &mut Numbers::default());
    let created = result.response[0].as_ref().unwrap();
    assert_eq!((created.partitions, created.replication_factor), (3, 2));
    assert_eq!(result.records.len(), 4);
    let mut after = image.clone();
    replay(&mut after, result.records);
    assert_eq!(after.topic("t").unwrap().partitions.len(), 3);
}

#[test]
fn refusals_of_create() {
    let mut image = with_brokers(&[1, 2]);
    add_topic(&mut image, "a.b", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
    let base = new_topic("t");
    let manual = |assignments: Vec<(i32, Vec<BrokerId>)>| NewTopic {
        partitions: -1,
        replication_factor: -1,
        assignments,
        ..base.clone()
    };
    let config = |key: &str, value: &str| NewTopic {
        configs: vec![(key.to_owned(), Some(value.to_owned()))],
        ..base.clone()
    };
    let cases: Vec<(NewTopic, ErrorCode)> = vec![
        (new_topic(""), ErrorCode::InvalidTopicException),
        (new_topic(".."), ErrorCode::InvalidTopicException),
        (new_topic("a/b"), ErrorCode::InvalidTopicException),
        (new_topic(&"x".repeat(250)), ErrorCode::InvalidTopicException),
        (new_topic("a_b"), ErrorCode::InvalidTopicException),
        (new_topic("a.b"), ErrorCode::TopicAlreadyExists),
        (new_topic("__cluster_metadata"), ErrorCode::InvalidRequest),
        (NewTopic { partitions: 0, ..base.clone() }, ErrorCode::InvalidPartitions),
        (NewTopic { partitions: -2, ..base.clone() }, ErrorCode::InvalidPartitions),
        (NewTopic { partitions: 20_000, ..base.clone() }, ErrorCode::PolicyViolation),
        (NewTopic { replication_factor: 0, ..base.clone() }, ErrorCode::InvalidReplicationFactor),
        (NewTopic { replication_factor: 3, ..base.clone() }, ErrorCode::InvalidReplicationFactor),
        (NewTopic { assignments: vec![(0, ids(&[1]))], ..base.clone() }, ErrorCode::InvalidRequest),
        (manual(vec![(1, ids(&[1]))]), ErrorCode::InvalidReplicaAssignment),
        (manual(vec![(0, ids(&[1, 1]))]), ErrorCode::InvalidReplicaAssignment),
        (manual(vec![(0, ids(&[9]))]), ErrorCode::InvalidReplicaAssignment),
        (manual(vec![(0, ids(&[]))]), ErrorCode::InvalidReplicaAssignment),
        (manual(vec![(0, ids(&[1])), (1, ids(&[1, 2]))]), ErrorCode::InvalidReplicaAssignment),
        (config("mirror.name", "m"), ErrorCode::InvalidRequest),
        (config("retention.ms", "soon"), ErrorCode::InvalidConfig),
        (config("no.such.key", "1"), ErrorCode::InvalidConfig),
        (NewTopic { mirror_topic_id: Some(topic_id(1)), ..base.clone() }, ErrorCode::TopicAlreadyExists),
    ];
    for (topic, expected) in cases {
        assert_eq!(create(&image, topic.clone()).unwrap_err(), expected, "{topic:?}");
    }
    let twice = create_topics(&image, &settings(), &[base.clone(), base], false, &mut Numbers::default());
    assert!(twice.response.iter().all(|r| r.as_ref().unwrap_err().code == ErrorCode::InvalidRequest));
    assert_eq!(twice.records, vec![]);
}

#[test]
fn dots_and_underscores_collide_within_one_request_too() {
    let image = with_brokers(&[1]);
    let result = create_topics(
        &image,
        &settings(),
        &[new_topic("x.y"), new_topic("x_y")],
        false,
        &mut Numbers::default(),
    );
    assert!(result.response[0].is_ok());
    assert_eq!(result.response[1].as_ref().unwrap_err().code, ErrorCode::InvalidTopicException);
}

#[test]
fn case_29_source_id_needs_active_replicas() {
    let mut image = with_brokers(&[1]);
    replay(&mut image, vec![register(2, None)]);
    let mirrored = NewTopic { mirror_topic_id: Some(topic_id(7)), ..new_topic("t") };
    let manual = NewTopic {
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(0, ids(&[1, 2]))],
        ..mirrored.clone()
    };
    assert_eq!(create(&image, manual).unwrap_err(), ErrorCode::InvalidReplicationFactor);
    let two = NewTopic { replication_factor: 2, ..mirrored.clone() };
    assert_eq!(create(&image, two.clone()).unwrap_err(), ErrorCode::InvalidReplicationFactor);
    assert!(create(&image, NewTopic { mirror_topic_id: None, ..two }).is_ok(), "as Kafka otherwise");
    assert_eq!(create(&image, mirrored).unwrap().topic_id, topic_id(7));
    let zero = NewTopic { mirror_topic_id: Some(TopicId::ZERO), ..new_topic("t") };
    assert_ne!(create(&image, zero).unwrap().topic_id, TopicId::ZERO);
}

#[test]
fn validate_only_gives_the_answer_and_no_record() {
    let image = with_brokers(&[1]);
    let result = create_topics(&image, &settings(), &[new_topic("t")], true, &mut Numbers::default());
    assert!(result.response[0].is_ok());
    assert_eq!(result.records, vec![]);
}

#[test]
fn counterexample_18_a_topic_id_that_comes_back_starts_above_the_old_epochs() {
    let mut image = with_brokers(&[1]);
    add_topic(&mut image, "t", topic_id(7), vec![registration(&[1], &[1], Some(1))]);
    let deleted = delete_topics(&image, &[TopicRef::Name("t".to_owned())]);
    replay(&mut image, deleted.records);
    let topic = NewTopic { mirror_topic_id: Some(topic_id(7)), ..new_topic("t") };
    let again = create_topics(&image, &settings(), &[topic], false, &mut Numbers::default());
    replay(&mut image, again.records);
    let partition = &image.topic("t").unwrap().partitions[0].registration;
    assert_eq!((partition.leader_epoch, partition.partition_epoch), (LeaderEpoch(6), PartitionEpoch(8)));
}

#[test]
fn delete_by_name_and_id() {
    let mut image = with_brokers(&[1]);
    add_topic(&mut image, "t", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
    let wanted = [
        TopicRef::Name("t".to_owned()),
        TopicRef::Name("u".to_owned()),
        TopicRef::Id(topic_id(2)),
        TopicRef::Id(topic_id(1)),
    ];
    let codes = |wanted: &[TopicRef]| {
        let result = delete_topics(&image, wanted);
        let codes = result.response.iter().map(|r| r.as_ref().err().map(|e| e.code)).collect::<Vec<_>>();
        (codes, result.records.len())
    };
    let unknown = [Some(ErrorCode::UnknownTopicOrPartition), Some(ErrorCode::UnknownTopicId)];
    assert_eq!(codes(&wanted[..3]), (vec![None, unknown[0], unknown[1]], 1));
    // Named twice, by name and by id: neither counts, as in Kafka.
    let twice = Some(ErrorCode::InvalidRequest);
    assert_eq!(codes(&wanted), (vec![twice, unknown[0], unknown[1], twice], 0));
}

#[test]
fn a_topic_named_twice_gets_no_partitions() {
    let mut image = with_brokers(&[1]);
    add_topic(&mut image, "t", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
    let wanted = |count| NewPartitions { topic: "t".to_owned(), count, assignments: None };
    let result = create_partitions(&image, &[wanted(2), wanted(3)], false, &mut Numbers::default());
    assert!(result.response.iter().all(|r| r.as_ref().unwrap_err().code == ErrorCode::InvalidRequest));
    assert_eq!(result.records, vec![]);
}

#[test]
fn partitions_of_ordinary_topics_grow_and_of_mirrored_ones_do_not() {
    let mut image = with_brokers(&[1, 2]);
    add_topic(&mut image, "t", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
    let ask = |image: &MetadataImage, count, assignments| {
        let wanted = NewPartitions { topic: "t".to_owned(), count, assignments };
        let result = create_partitions(image, &[wanted], false, &mut Numbers::default());
        let records = result.records.len();
        result.response[0].clone().map(|()| records).map_err(|error| error.code)
    };
    assert_eq!(ask(&image, 3, None), Ok(2));
    assert_eq!(ask(&image, 2, Some(vec![ids(&[2])])), Ok(1));
    assert_eq!(ask(&image, 1, None), Err(ErrorCode::InvalidPartitions));
    assert_eq!(ask(&image, 3, Some(vec![ids(&[2])])), Err(ErrorCode::InvalidReplicaAssignment));
    assert_eq!(ask(&image, 2, Some(vec![ids(&[1, 2])])), Err(ErrorCode::InvalidReplicaAssignment));
    add_mirror(&mut image, "m", None);
    set_mirror_name(&mut image, "t", "m");
    assert_eq!(ask(&image, 3, None), Err(ErrorCode::InvalidRequest));
}

#[test]
fn an_internal_topic_that_is_made_by_hand_keeps_its_records() {
    for (name, key, needed, harmful) in [
        ("__consumer_offsets", "cleanup.policy", "compact", "delete"),
        ("__transaction_state", "cleanup.policy", "compact", "compact,delete"),
        ("__share_group_state", "retention.ms", "-1", "1000"),
    ] {
        let mut image = with_brokers(&[1]);
        let configs = vec![(key.to_owned(), Some(harmful.to_owned()))];
        assert_eq!(create(&image, NewTopic { configs, ..new_topic(name) }), Err(ErrorCode::InvalidConfig));
        let created = create_topics(&image, &settings(), &[new_topic(name)], false, &mut Numbers::default());
        replay(&mut image, created.records);
        let configs = image.config(ConfigResourceType::Topic, name);
        assert_eq!(configs.and_then(|map| map.get(key)).map(String::as_str), Some(needed), "{name}");
    }
}

#[test]
fn threat_the_states_of_a_mirror_stay_while_it_copies() {
    let mut image = with_brokers(&[1]);
    add_mirror(&mut image, "m", None);
    add_topic(&mut image, MIRROR_STATE_TOPIC, topic_id(1), vec![registration(&[1], &[1], Some(1))]);
    add_topic(&mut image, "t", topic_id(2), vec![registration(&[1], &[1], Some(1))]);
    set_mirror_name(&mut image, "t", "m");
    for wanted in [TopicRef::Name(MIRROR_STATE_TOPIC.to_owned()), TopicRef::Id(topic_id(1))] {
        let result = delete_topics(&image, &[wanted]);
        assert_eq!(result.response[0].clone().unwrap_err().code, ErrorCode::InvalidRequest);
        assert_eq!(result.records, vec![]);
    }
    let [compact, delete] =
        ["compact", "delete"].map(|policy| [("cleanup.policy".to_owned(), policy.to_owned())].into());
    assert!(crate::control::internal_topics::check_configs(MIRROR_STATE_TOPIC, &compact, &delete).is_err());

    set_mirror_name(&mut image, "t", &format!("m{}", common::mirror_state::REMOVED_SUFFIX));
    assert!(delete_topics(&image, &[TopicRef::Id(topic_id(1))]).response[0].is_ok());
}

#[test]
fn internal_topics_keep_their_partition_count() {
    for name in ["__mirror_state", "__consumer_offsets", "__transaction_state", "__share_group_state"] {
        let mut image = with_brokers(&[1]);
        add_topic(&mut image, name, topic_id(1), vec![registration(&[1], &[1], Some(1))]);
        let wanted = NewPartitions { topic: name.to_owned(), count: 2, assignments: None };
        let result = create_partitions(&image, &[wanted], false, &mut Numbers::default());
        assert_eq!(result.response[0].clone().unwrap_err().code, ErrorCode::InvalidRequest);
        assert_eq!(result.records, vec![]);
    }
}

#[test]
fn a_pending_name_is_only_created_with_the_sources_id() {
    let mut image = with_brokers(&[1]);
    add_mirror(&mut image, "m", None);
    let pending = MetadataRecord::PendingMirrorTopic { topic: "t".into(), mirror: Some("m".into()) };
    replay(&mut image, vec![pending]);
    assert_eq!(create(&image, new_topic("t")).unwrap_err(), ErrorCode::InvalidRequest);
    let topic = NewTopic { mirror_topic_id: Some(topic_id(7)), ..new_topic("t") };
    let result = create_topics(&image, &settings(), &[topic], false, &mut Numbers::default());
    let offset = replay(&mut image, result.records);
    assert!(image.pending_mirror_topics.is_empty());
    let mirror = image.topic("t").unwrap().mirror.clone().unwrap();
    assert_eq!(mirror.association, Association(offset.0));
}

#[test]
fn a_thousand_topics_of_four_partitions_are_quick() {
    let mut image = with_brokers(&[1, 2, 3]);
    let topics: Vec<NewTopic> = (0..1000)
        .map(|n| NewTopic { partitions: 4, replication_factor: 3, ..new_topic(&format!("load_{n}")) })
        .collect();
    let result = create_topics(&image, &settings(), &topics, false, &mut Numbers::default());
    assert!(result.response.iter().all(Result::is_ok));
    assert_eq!(result.records.len(), 5000);
    replay(&mut image, result.records);
    assert_eq!(image.topics.by_id.len(), 1000);
}

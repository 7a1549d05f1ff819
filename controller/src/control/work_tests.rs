use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::ErrorCode;

use crate::control::ControlError;
use crate::control::config::{AlterResource, Change, incremental_alter, legacy_alter};
use crate::control::mirror::create::{NewMirror, create_mirror};
use crate::control::testing::*;
use crate::control::topic::{NewTopic, Randomness, create_topics};

const LIST: &str = "leader.replication.throttled.replicas";

type Pairs = Vec<(String, Option<String>)>;

fn pairs(configs: &[(&str, &str)]) -> Pairs {
    configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect()
}

/// A valid list that is quick to check.
fn list_of(bytes: usize) -> String {
    format!("{}1:1", "0".repeat(bytes - 3))
}

/// The number of items that pass. The refusal of each other item says what to do.
fn passed<T>(results: &[Result<T, ControlError>]) -> usize {
    let count = results.iter().take_while(|result| result.is_ok()).count();
    for result in &results[count..] {
        let error = result.as_ref().err().expect("nothing passes behind the first refusal");
        assert!(error.code == ErrorCode::PolicyViolation && error.message.contains("send fewer"), "{error}");
    }
    count
}

/// Both APIs set `given` on each resource, which has `present`. Gives the number of resources that pass.
fn altered(
    kind: ConfigResourceType,
    names: &[String],
    present: &[(&str, &str)],
    given: &[(&str, &str)],
) -> usize {
    let (mut image, mut records) = (MetadataImage::default(), Vec::new());
    for (number, name) in (1..).zip(names) {
        let resource = ConfigResource { resource_type: kind, name: name.as_str().into() };
        let name = resource.name.clone();
        match kind {
            ConfigResourceType::Topic => {
                records.push(MetadataRecord::Topic { topic_id: topic_id(number), name })
            }
            ConfigResourceType::Mirror => records.push(MetadataRecord::Mirror { name }),
            _ => {}
        }
        let config = |(key, value)| MetadataRecord::Config { resource: resource.clone(), key, value };
        records.extend(pairs(present).into_iter().map(config));
    }
    replay(&mut image, records);
    fn of_all<C: Clone>(kind: ConfigResourceType, names: &[String], changes: &[C]) -> Vec<AlterResource<C>> {
        let resource = |name| AlterResource { resource_type: kind.code(), name, changes: changes.to_vec() };
        names.iter().cloned().map(resource).collect()
    }
    let changes =
        Vec::from_iter(pairs(given).into_iter().map(|(key, value)| Change { key, operation: 0, value }));
    let count = passed(&incremental_alter(&image, &settings(), &of_all(kind, names, &changes)).response);
    assert_eq!(
        passed(&legacy_alter(&image, &settings(), &of_all(kind, names, &pairs(given))).response),
        count
    );
    count
}

fn names(count: usize, length: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:x<length$}")).collect()
}

#[test]
fn threat_one_request_keeps_the_controller_busy_with_configs() {
    use ConfigResourceType::{Group, Mirror, Topic};
    let (large, small) = (list_of(1_000_000), [("retention.ms", "5")]);
    assert_eq!(altered(Topic, &names(7, 9), &[(LIST, &large)], &small), 4, "large present values");
    assert_eq!(altered(Topic, &names(7, 9), &[], &[(LIST, &large)]), 4, "large new values");
    assert_eq!(altered(Topic, &names(2, 9), &[(LIST, &list_of(5 << 20))], &[(LIST, "")]), 1, "cleaning up");
    let of_group = [("consumer.session.timeout.ms", "50000"), ("share.session.timeout.ms", "50000")];
    assert_eq!(altered(Group, &names(70, 32_000), &[], &of_group), 67, "each key repeats the name");

    let source = ("bootstrap.servers", "s:1");
    let mirrors =
        |given: &[(&str, &str)]| altered(Mirror, &names(40, 9), &[source], &[&[source][..], given].concat());
    assert_eq!(mirrors(&[("request.timeout.ms", "5")]), 32);
    assert_eq!(mirrors(&[("mirror.groups.include", "a"), ("mirror.topics.exclude", "b")]), 10);
    assert_eq!(mirrors(&[("mirror.acl.include", &["TOPIC"; 64].join(","))]), 1);
    let long = format!("a{}", ",".repeat(40_000));
    let two_long = [source, ("mirror.groups.include", &*long), ("mirror.groups.exclude", &*long)];
    assert_eq!(mirrors(&two_long[1..2]), 1);
    let mirror = NewMirror { name: Some("m".into()), configs: pairs(&two_long) };
    assert_eq!(
        passed(&[create_mirror(&with_brokers(&[1]), &settings(), &mirror, &mut Numbers::default())]),
        0
    );
}

#[test]
fn a_tool_changes_ten_thousand_topics_in_one_request() {
    let list = list_of(450);
    let (present, given) = ([("follower.replication.throttled.replicas", &*list)], [(LIST, &*list)]);
    assert_eq!(altered(ConfigResourceType::Topic, &names(10_000, 40), &present, &given), 10_000);
}

#[test]
fn threat_one_request_keeps_the_controller_busy_with_new_topics() {
    let create = |partitions, configs: Pairs, random: &mut Numbers| {
        let topic = |name| NewTopic {
            name,
            partitions,
            replication_factor: 1,
            configs: configs.clone(),
            ..Default::default()
        };
        let topics = Vec::from_iter(names(7, 9).into_iter().map(topic));
        create_topics(&with_brokers(&[1]), &settings(), &topics, true, random).response
    };
    assert_eq!(passed(&create(1, pairs(&[(LIST, &list_of(1_000_000))]), &mut Numbers::default())), 4);

    let mut random = Numbers::default();
    assert_eq!(create(6_000, Vec::new(), &mut random).iter().flatten().count(), 1);
    assert_eq!(random.placement().start, 5, "only two topics have drawn a placement and an id");
}

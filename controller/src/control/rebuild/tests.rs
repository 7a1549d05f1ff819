use common::metadata::commands::KEPT_COMMANDS;
use common::metadata::deletions::Deletions;
use common::metadata::detachment::{Detachment, SEPARATE};
use common::metadata::record::OffsetRange;
use common::metadata::roles::{FirstSource, Role, SiteRole};
use common::metadata::scram::ScramCredential;
use common::metadata::snapshot;
use common::metadata::tier::Owner;
use common::security::acl::{Acl, Operation, Origin, Resource};
use common::security::sasl::{Mechanism, ScramHash};
use kagami_mirror::compatibility::access::{Here, reasons};
use kagami_mirror::reason::kafka_tools::KafkaTools;

use super::progress::{groups_committed, place_all};
use super::*;
use crate::control::mirror::history::{self, Asker};
use crate::control::testing::*;

/// From two brokers, with six topics of one partition and `__consumer_offsets` with two.
fn rebuilt(brokers: &[i32], replication_factor: Option<i16>) -> Result<MetadataImage, RebuildRefusal> {
    let mut snapshot = with_brokers(&[1, 2]);
    snapshot.cluster_id = Some("here".into());
    let partition = registration(&[1, 2], &[1, 2], Some(1));
    for number in 1..=6 {
        add_topic(&mut snapshot, &format!("t{number}"), topic_id(number), vec![partition.clone()]);
    }
    add_topic(&mut snapshot, OFFSETS_TOPIC, topic_id(7), vec![partition; 2]);
    set_config(&mut snapshot, ConfigResourceType::Broker, "", "min.insync.replicas", Some("1"));
    set_config(&mut snapshot, ConfigResourceType::Broker, "1", "log.retention.ms", Some("1"));
    let deletions = Deletions::default().with_request(OffsetRange { from: Offset(0), end: Offset(500) });
    replay(&mut snapshot, vec![MetadataRecord::Deletions { topic_id: topic_id(1), partition: 0, deletions }]);
    rebuilt_from(snapshot, brokers, replication_factor)
}

fn rebuilt_from(
    snapshot: MetadataImage,
    brokers: &[i32],
    replication_factor: Option<i16>,
) -> Result<MetadataImage, RebuildRefusal> {
    let owner = Owner { cluster_id: "here".into(), id: OwnerId(topic_id(9).0) };
    let point = RestorePoint { owner, offset: snapshot.offset, term: snapshot.term, listed_ms: 5 };
    let saved = SavedCluster {
        point,
        snapshot,
        has_groups: true,
        complete_ms: BTreeMap::new(),
        url: "s3://b/".into(),
    };
    let layout =
        Layout { brokers: ids(brokers), replication_factor, controllers: vec![101], min_insync_replicas: 2 };
    let (image, _) = first_image(saved, &layout, &NewSecrets::default(), 3, 9)?;
    Ok(snapshot::read(&snapshot::write(&image)).unwrap())
}

#[test]
fn partitions_spread_over_the_racks_of_the_named_brokers_once_all_of_them_run() {
    let mut image = rebuilt(&[4, 5, 6, 7], Some(2)).unwrap();
    for (id, rack) in [(9, "c"), (4, "a"), (5, "a"), (6, "b"), (7, "b")] {
        let epoch = replay(&mut image, vec![register(id, Some(rack))]);
        assert_eq!(place_all(&image), []);
        replay(&mut image, vec![fence(id, epoch.0, false)]);
    }
    let records = place_all(&image);
    replay(&mut image, records);
    let mut leaders = Vec::new();
    for partition in image.topics.by_id.values().flat_map(|topic| &topic.partitions) {
        let mut replicas = Vec::from_iter(partition.registration.replicas.iter().map(|id| id.0));
        replicas.sort_unstable();
        assert!(matches!(replicas[..], [4 | 5, 6 | 7]), "{replicas:?}");
        leaders.extend(partition.registration.leader);
    }
    leaders.sort_unstable();
    assert_eq!(leaders, ids(&[4, 4, 5, 5, 6, 6, 7, 7]));
    for partition in [1, 1, 0] {
        assert!(image.is_rebuilding());
        let records = groups_committed(&image, &[partition]);
        replay(&mut image, records);
    }
    assert!(!image.is_rebuilding());
}

#[test]
fn brokers_that_cannot_hold_the_cluster_are_refused() {
    assert_eq!(rebuilt(&[], None).unwrap().awaited_by_rebuild(), ids(&[1, 2]));
    assert!(matches!(rebuilt(&[1], None), Err(RebuildRefusal::TooFewBrokers { factor: 2, .. })));
    assert!(matches!(rebuilt(&[], Some(3)), Err(RebuildRefusal::TooFewBrokers { factor: 3, .. })));
    assert_eq!(rebuilt(&[1, 1], None), Err(RebuildRefusal::Twice(BrokerId(1))));
    assert_eq!(rebuilt(&[1, 101], None), Err(RebuildRefusal::NoBrokerId(BrokerId(101))));
}

#[test]
fn a_new_replication_factor_brings_the_minimum_of_the_new_file() {
    for (factor, minimum) in [(None, 1), (Some(1), 1), (Some(3), 2)] {
        let image = rebuilt(&[1, 2, 3], factor).unwrap();
        assert_eq!(settings().min_insync_replicas(&image, "t1"), minimum);
        assert_eq!(image.config(ConfigResourceType::Broker, "1"), None);
    }
}

#[test]
fn a_log_that_begins_anew_has_no_erased_offsets() {
    let image = rebuilt(&[], None).unwrap();
    assert_eq!(image.topic("t1").unwrap().partitions[0].mirror.deletions.requested, None);
}

#[test]
fn a_point_of_level_4_is_migrated_as_by_an_upgrade() {
    let mut snapshot = with_brokers(&[1]);
    snapshot.cluster_id = Some("here".into());
    replay(&mut snapshot, vec![MetadataRecord::FeatureLevel { name: METADATA_FEATURE.into(), level: 4 }]);
    add_mirror(&mut snapshot, "m", Some("source"));
    replay(
        &mut snapshot,
        vec![SiteRole { name: "m".into(), role: Role::Standby, ..SiteRole::default() }.record()],
    );
    // Only the oldest entry of the history tells that this is a clone, and the rebuild's pause pushes it out.
    for verb in [SEPARATE].into_iter().chain(std::iter::repeat_n("alter", KEPT_COMMANDS - 1)) {
        let entry = history::done(&snapshot, &Asker::default(), 5, "m", verb, "");
        replay(&mut snapshot, vec![entry]);
    }
    assert!(snapshot.is_detached("m"));

    let image = rebuilt_from(snapshot, &[], None).unwrap();
    assert_eq!(image.mirrors["m"].mode.detachment, Some(Detachment::Clone));
    assert_eq!(image.roles.of_local("m").unwrap().first_source(), FirstSource::Peer);
}

#[test]
fn a_dropped_user_of_a_mirrored_topic_is_missing_until_it_is_created_again() {
    // No secret opens in this image, because it has no cluster id.
    let mut image = with_brokers(&[1]);
    image.cluster_id = None;
    add_mirror(&mut image, "m", Some("source"));
    add_topic(&mut image, "t", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
    set_mirror_name(&mut image, "t", "m");
    let credential = ScramCredential { salt: Vec::new(), iterations: 4096, keys: String::new() };
    for (user, principal, topic) in [("shop", "User:shop", "t"), ("local", "User:local", "other")] {
        image.scram.set(ScramHash::Sha256, &user.into(), Some(credential.clone()));
        image.acls.set(Acl::allow(principal, Operation::Read, Resource::Topic(topic)), Origin::operator());
    }
    renew_secrets(&mut image, &NewSecrets { may_drop: true, ..NewSecrets::default() }).unwrap();
    let mut image = replayed(&image, &quiet(&image, 0)).unwrap();

    let tools = KafkaTools { bootstrap: "paris:9092".into(), principal: "User:m".into(), is_secured: false };
    let (configs, offered) = (BTreeMap::new(), [Mechanism::ScramSha256]);
    let found = |image: &MetadataImage| {
        let here = Here { image, mirror: "m", configs: &configs, offered: &offered, tools: &tools };
        reasons(&image.access.gaps("m"), here)
    };
    let missing = found(&image).remove(0);
    assert_eq!((missing.code.name(), missing.detail.as_str()), ("users_missing", "shop"));
    assert!(missing.command.unwrap().starts_with("kagami user create"));
    image.scram.set(ScramHash::Sha256, &"shop".into(), Some(credential));
    assert!(found(&image).is_empty());
}

#[test]
fn a_copy_gets_the_factor_and_the_harmless_configs_of_its_source_until_it_fails_over() {
    let configs = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    let settings = Arc::new(common::metadata::uncopied::UncopiedSettings {
        replication_factor: 5,
        own: configs(&[
            ("min.insync.replicas", "5"),
            ("retention.ms", "1"),
            ("segment.ms", "7"),
            ("only.in.kafka", "x"),
        ]),
        inherited: configs(&[
            ("message.timestamp.type", "LogAppendTime"),
            ("unclean.leader.election.enable", "false"),
        ]),
    });
    let of_source = [("message.timestamp.type", "LogAppendTime"), ("min.insync.replicas", "4")];
    for (names, factors, gained) in
        [(&["m"][..], [4, 3], &of_source[..]), (&["m", "m.removed"][..], [1, 1], &[][..])]
    {
        let mut snapshot = with_brokers(&[1]);
        snapshot.cluster_id = Some("here".into());
        for (number, name) in [(1, "t"), (2, OFFSETS_TOPIC)] {
            add_topic(&mut snapshot, name, topic_id(number), vec![registration(&[1], &[1], Some(1))]);
        }
        let level = MetadataRecord::FeatureLevel { name: METADATA_FEATURE.into(), level: 6 };
        replay(
            &mut snapshot,
            vec![
                level,
                MetadataRecord::UncopiedSettings { topic_id: topic_id(1), settings: settings.clone() },
            ],
        );
        set_config(&mut snapshot, ConfigResourceType::Topic, "t", "segment.ms", Some("9"));
        for name in names {
            set_config(&mut snapshot, ConfigResourceType::Topic, "t", "mirror.name", Some(name));
        }
        let mut expected = (**snapshot.config(ConfigResourceType::Topic, "t").unwrap()).clone();
        expected.extend(gained.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let image = rebuilt_from(snapshot, &[1, 2, 3, 4], None).unwrap();
        assert_eq!(Vec::from_iter(image.unplaced().unwrap().replication_factors.values().copied()), factors);
        assert_eq!(**image.config(ConfigResourceType::Topic, "t").unwrap(), expected);
    }
}

//! *Seals* (encrypts) the secrets in metadata records with a master key, and rotates that key (ADR 30). Decisions
//! return secrets in clear, and the writer calls `seal` on all records. So rewriting a value encrypts it anew.

use std::collections::BTreeMap;

use common::metadata::record::ConfigMap;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::sealing::{KeyId, Place, Salt, SealError, Sealing, sealings};
use common::security::{MasterKeys, Secret, is_secret_key};
use protocol::StrBytes;
use protocol::error_code::ErrorCode;
use protocol::quorum::{MasterKeyUse, SealedValues};

use super::{ControlError, ControlSettings};

/// So many values of 64 KiB still fit into one entry of the log.
pub const VALUES_IN_A_STEP: usize = 200;

/// The master keys of each node, by node id. `None`: the node has not told its keys.
pub type NodeKeys = BTreeMap<i32, Option<Vec<KeyId>>>;
/// The number of stored secrets of each kind.
pub type Census = BTreeMap<Sealing, i32>;

impl From<SealError> for ControlError {
    fn from(error: SealError) -> ControlError {
        let code = match error {
            SealError::NoKey => ErrorCode::InvalidConfig,
            SealError::NoRandom | SealError::Cipher => ErrorCode::UnknownServerError,
        };
        ControlError::new(code, error.to_string())
    }
}

/// Refuses a single resource, where [`seal`] would refuse the whole request.
pub fn check_configs(
    settings: &ControlSettings,
    current: &ConfigMap,
    next: &ConfigMap,
) -> Result<(), ControlError> {
    let brings_secret = next.iter().any(|(key, value)| is_secret_key(key) && current.get(key) != Some(value));
    if brings_secret && settings.master_keys.is_empty() { Err(SealError::NoKey.into()) } else { Ok(()) }
}

/// Seals the secrets in the records. Gives the number of SCRAM credentials that stay in clear for want of a key.
pub fn seal(
    records: &mut [MetadataRecord],
    settings: &ControlSettings,
    mut new_salt: impl FnMut() -> Result<Salt, SealError>,
) -> Result<usize, ControlError> {
    let mut in_clear = 0;
    for record in records {
        let is_scram = matches!(record, MetadataRecord::ScramUser { .. });
        let Some((place, value)) = secret_in(record, &settings.cluster_id) else { continue };
        // `storage format` has sealed the first users. A config that looks sealed is only a client's text.
        if is_scram && Sealing::of(value) != Sealing::Clear {
            continue;
        }
        if is_scram && settings.master_keys.is_empty() {
            in_clear += 1;
            continue;
        }
        let secret = Secret::new(std::mem::take(value));
        *value = settings.master_keys.seal(place, &secret, new_salt()?)?;
    }
    Ok(in_clear)
}

fn secret_in<'a>(record: &'a mut MetadataRecord, cluster_id: &'a str) -> Option<(Place<'a>, &'a mut String)> {
    match record {
        MetadataRecord::Config { resource, key, value: Some(value) } if is_secret_key(key) => {
            Some((Place::config(cluster_id, resource.resource_type, &resource.name, key), value))
        }
        MetadataRecord::ScramUser { user, hash, credential: Some(credential) } => {
            Some((Place::scram(cluster_id, user, hash.mechanism().name()), &mut credential.keys))
        }
        _ => None,
    }
}

/// Each secret of the image, as the record that would set the secret.
fn stored(image: &MetadataImage) -> impl Iterator<Item = (Sealing, MetadataRecord)> {
    let configs = image.configs.iter().flat_map(|(resource, configs)| {
        configs.iter().filter(|(key, _)| is_secret_key(key)).map(move |(key, stored)| {
            let value = Some(stored.clone());
            (
                Sealing::of(stored),
                MetadataRecord::Config { resource: resource.clone(), key: key.clone(), value },
            )
        })
    });
    configs.chain(image.scram.iter().map(|(hash, user, stored)| {
        let credential = Some(stored.clone());
        (Sealing::of(&stored.keys), MetadataRecord::ScramUser { user: user.clone(), hash, credential })
    }))
}

/// `None`: the value does not open here. Such a value stays as it is, because another node may have the key.
fn opened(mut record: MetadataRecord, image: &MetadataImage, keys: &MasterKeys) -> Option<MetadataRecord> {
    let (place, value) = secret_in(&mut record, image.cluster_id.as_deref()?)?;
    *value = keys.open(place, value).ok()?.expose().to_owned();
    Some(record)
}

/// The secrets that are not sealed with the first key, opened.
pub fn outdated(image: &MetadataImage, settings: &ControlSettings) -> impl Iterator<Item = MetadataRecord> {
    let wanted = settings.master_keys.ids().next().map_or(Sealing::Clear, Sealing::Under);
    let others = stored(image).filter(move |(sealing, _)| *sealing != wanted);
    others.filter_map(move |(_, record)| opened(record, image, &settings.master_keys))
}

/// A sealed value is bound to the cluster id. When a copy gets an id of its own, the copy seals all values again.
pub fn of_the_original(image: &MetadataImage, settings: &ControlSettings) -> Vec<MetadataRecord> {
    let sealed = stored(image).filter(|(sealing, _)| *sealing != Sealing::Clear);
    sealed.filter_map(|(_, record)| opened(record, image, &settings.master_keys)).collect()
}

/// The number of sealed values that [`of_the_original`] leaves out. Under the new cluster id no key opens them.
pub fn lost_by_separation(image: &MetadataImage, keys: &MasterKeys) -> usize {
    unreadable(image, keys).len()
}

/// The records of the secrets that these keys do not open.
pub fn unreadable(image: &MetadataImage, keys: &MasterKeys) -> Vec<MetadataRecord> {
    stored(image).map(|(_, record)| record).filter(|it| opened(it.clone(), image, keys).is_none()).collect()
}

/// A rotation to this key waits for these nodes. If a controller with another first key became active, it would seal
/// all values with that key again, perhaps after the operator has taken that key out of the files.
pub fn awaited_by_rotation(nodes: &NodeKeys, controllers: &[i32], key: KeyId) -> Vec<i32> {
    let is_ready = |id: &i32, keys: &[KeyId]| {
        if controllers.contains(id) { keys.first() == Some(&key) } else { keys.contains(&key) }
    };
    let awaited = nodes.iter().filter(|(id, keys)| !keys.as_deref().is_some_and(|keys| is_ready(id, keys)));
    awaited.map(|(id, _)| *id).collect()
}

fn nodes_where(nodes: &NodeKeys, is_chosen: impl Fn(Option<&[KeyId]>) -> bool) -> Vec<i32> {
    nodes.iter().filter(|(_, keys)| is_chosen(keys.as_deref())).map(|(id, _)| *id).collect()
}

pub fn census(image: &MetadataImage) -> Census {
    let mut census = Census::new();
    sealings(image).for_each(|sealing| *census.entry(sealing).or_default() += 1);
    census
}

/// Lists the keys of this controller in their order, then other keys under which values are sealed.
pub fn report(census: &Census, own: &MasterKeys, nodes: &NodeKeys) -> SealedValues {
    let count = |sealing| census.get(&sealing).copied().unwrap_or(0);
    let foreign = census.keys().filter_map(|sealing| match sealing {
        Sealing::Under(id) if own.ids().all(|own| own != *id) => Some(*id),
        _ => None,
    });
    let keys = own.ids().chain(foreign).map(|id| MasterKeyUse {
        id: StrBytes::from_string(id.to_string()),
        seals: own.ids().next() == Some(id),
        values: count(Sealing::Under(id)),
        missing_on: nodes_where(nodes, |keys| keys.is_some_and(|keys| !keys.contains(&id))),
    });
    SealedValues {
        keys: keys.collect(),
        nodes_not_heard: nodes_where(nodes, |keys| keys.is_none()),
        clear: count(Sealing::Clear),
        damaged: count(Sealing::Damaged),
    }
}

#[cfg(test)]
mod tests {
    use common::metadata::record::{ConfigResource, ConfigResourceType::Mirror};
    use common::metadata::scram::ScramCredential;
    use common::security::sasl::ScramHash;

    use super::*;
    use crate::control::activation::activate;
    use crate::control::testing::*;

    const KEY: &str = "ssl.key.password";

    /// Each letter stands for a key.
    fn with_keys(letters: &str) -> ControlSettings {
        let lines: Vec<String> = letters.chars().map(|letter| format!("{letter:A<43}=")).collect();
        ControlSettings { master_keys: MasterKeys::parse(&lines.join("\n")).unwrap(), ..settings() }
    }

    fn id(letter: &str) -> KeyId {
        with_keys(letter).master_keys.ids().next().unwrap()
    }

    fn password(value: &str) -> MetadataRecord {
        let resource = ConfigResource { resource_type: Mirror, name: "m".into() };
        MetadataRecord::Config { resource, key: KEY.to_owned(), value: Some(value.to_owned()) }
    }

    fn user() -> MetadataRecord {
        let credential = ScramCredential { salt: vec![1], iterations: 4096, keys: "a2V5cw==".to_owned() };
        MetadataRecord::ScramUser {
            user: "alice".into(),
            hash: ScramHash::Sha256,
            credential: Some(credential),
        }
    }

    /// Activates a controller with these settings, which then writes the records.
    fn write(image: &mut MetadataImage, settings: &ControlSettings, records: Vec<MetadataRecord>) -> usize {
        let mut records = [activate(image, settings, &mut Numbers::default()), records].concat();
        let in_clear = seal(&mut records, settings, || Ok([0; 32])).unwrap();
        replay(image, records);
        in_clear
    }

    fn read(image: &MetadataImage, letters: &str) -> String {
        with_keys(letters).master_keys.open_configs(image, Mirror, "m").unwrap()[KEY].clone()
    }

    #[test]
    fn without_a_key_a_password_is_refused_and_a_user_waits_in_clear_for_the_first_key() {
        let refusal = seal(&mut [password("x")], &settings(), || Ok([0; 32])).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidConfig);
        let mut image = with_brokers(&[1]);
        assert_eq!(write(&mut image, &settings(), vec![user()]), 1);
        assert_eq!(census(&image), Census::from([(Sealing::Clear, 1)]));
        assert_eq!(outdated(&image, &with_keys("a")).collect::<Vec<_>>(), [user()]);
    }

    #[test]
    fn case_56_a_rotation_moves_all_values_that_open() {
        let mut image = with_brokers(&[1]);
        write(&mut image, &with_keys("a"), vec![password("hunter2"), user()]);
        assert_eq!(outdated(&image, &with_keys("ab")).count(), 0);
        assert_eq!(outdated(&image, &with_keys("b")).count(), 0, "a value that does not open stays");
        let records = outdated(&image, &with_keys("ba")).collect();
        write(&mut image, &with_keys("ba"), records);
        assert_eq!(census(&image), Census::from([(Sealing::Under(id("b")), 2)]));
        assert_eq!(read(&image, "b"), "hunter2");
    }

    #[test]
    fn a_silent_node_holds_a_rotation_up_and_a_lost_key_is_listed() {
        let nodes = NodeKeys::from([(1, Some(vec![id("a")])), (2, None), (101, Some(vec![id("b")]))]);
        assert_eq!(awaited_by_rotation(&nodes, &[101], id("b")), [1, 2]);
        let second = NodeKeys::from([1, 102].map(|node| (node, Some(vec![id("a"), id("b")]))));
        assert_eq!(awaited_by_rotation(&second, &[102], id("b")), [102], "a controller needs the key first");
        let report =
            report(&Census::from([(Sealing::Under(id("a")), 3)]), &with_keys("b").master_keys, &nodes);
        let rows: Vec<_> =
            report.keys.iter().map(|key| (key.seals, key.values, key.missing_on.clone())).collect();
        assert_eq!(
            (rows, report.nodes_not_heard),
            (vec![(true, 0, vec![1]), (false, 3, vec![101])], vec![2])
        );
    }

    #[test]
    fn threat_a_sealed_value_from_a_stolen_backup_is_not_opened_for_its_sender() {
        let mut image = with_brokers(&[1]);
        write(&mut image, &with_keys("a"), vec![password("hunter2")]);
        let stolen = image.config(Mirror, "m").unwrap()[KEY].clone();
        write(&mut image, &with_keys("a"), vec![password(&stolen)]);
        assert_eq!(read(&image, "a"), stolen);
    }

    #[test]
    fn a_separated_copy_keeps_its_secrets() {
        let mut image = with_brokers(&[1]);
        write(&mut image, &with_keys("a"), vec![password("hunter2")]);
        write(&mut image, &ControlSettings { cluster_id: "copy".to_owned(), ..with_keys("a") }, Vec::new());
        assert_eq!((image.cluster_id.as_deref(), read(&image, "a").as_str()), (Some("copy"), "hunter2"));
    }
}

//! PURE: the fingerprints of the TLS keys with which brokers have connected to the controllers. A broker registers
//! itself, so unregistering it would not keep out the thief of its key. Its keys are then *barred* for ever.

use super::record::MetadataRecord;
use crate::ids::{BrokerId, Fingerprint};

/// For each broker, beside the barred keys. Where certificates change so often, the older ones have expired.
const KEPT_KEYS: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Keys {
    /// The oldest key comes first.
    in_use: Vec<Fingerprint>,
    barred: Vec<Fingerprint>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerKeys(imbl::OrdMap<BrokerId, Keys>);

impl BrokerKeys {
    /// The keys that the broker has shown since it was last unregistered.
    pub fn in_use(&self, broker: BrokerId) -> &[Fingerprint] {
        self.0.get(&broker).map_or(&[], |keys| &keys.in_use)
    }

    pub fn is_barred(&self, broker: BrokerId, key: Fingerprint) -> bool {
        self.0.get(&broker).is_some_and(|keys| keys.barred.contains(&key))
    }

    pub(super) fn set(&mut self, broker: BrokerId, key: Fingerprint, barred: bool) {
        let keys = self.0.entry(broker).or_default();
        if keys.barred.contains(&key) {
            return;
        }
        keys.in_use.retain(|other| *other != key);
        if barred {
            keys.barred.push(key);
        } else {
            keys.in_use.push(key);
        }
        if keys.in_use.len() > KEPT_KEYS {
            keys.in_use.remove(0);
        }
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        for (&broker_id, keys) in &self.0 {
            for (list, barred) in [(&keys.in_use, false), (&keys.barred, true)] {
                out.extend(list.iter().map(|&key| MetadataRecord::BrokerKey { broker_id, key, barred }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{MetadataImage, snapshot};

    #[test]
    fn a_barred_key_outlives_newer_keys_and_a_snapshot() {
        let key = |number| Fingerprint(uuid::Uuid::from_u128(number));
        let (broker, mut image) = (BrokerId(7), MetadataImage::default());
        image.broker_keys.set(broker, key(0), true);
        for number in 0..100 {
            image.broker_keys.set(broker, key(number), false);
        }
        let keys = snapshot::read(&snapshot::write(&image)).unwrap().broker_keys;
        assert_eq!(keys, image.broker_keys);
        assert!(keys.is_barred(broker, key(0)));
        assert!(!keys.is_barred(broker, key(99)));
        assert_eq!(keys.in_use(broker), (36..100).map(key).collect::<Vec<_>>());
    }
}

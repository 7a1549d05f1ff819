//! PURE: stores which topic configs a mirror has changed at Apache Kafka, with their old values. So any broker can
//! restore them when the fence or the push has ended (ADR 70).

use std::sync::Arc;

use common::metadata::borrowed::{BorrowStage, BorrowedConfigs, BorrowedKey, Purpose};
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::to_kafka::Choice;
use kagami_mirror::sides::borrowed_configs::is_undone;
use protocol::ErrorCode;
use protocol::mirror::borrowed::{BorrowAction, BorrowChange};

use crate::control::mirror::lookup::known;
use crate::control::result::{ControlError, refuse};

const LONGEST_TROUBLE: usize = 300;

/// Each change is of another topic. A report on an older version changes nothing.
pub fn change(
    image: &MetadataImage,
    mirror: &str,
    changes: &[BorrowChange],
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let mut records = Vec::new();
    for change in changes {
        let mirror = known(image, mirror)?.name.clone();
        let before = image.borrowed.get(&mirror, &change.topic);
        let borrowed = changed(image, before, change, wall_ms)?;
        if borrowed.as_ref() != before {
            records.push(MetadataRecord::BorrowedConfigs {
                mirror,
                topic: change.topic.as_str().into(),
                borrowed,
            });
        }
    }
    Ok(records)
}

fn changed(
    image: &MetadataImage,
    before: Option<&BorrowedConfigs>,
    change: &BorrowChange,
    wall_ms: i64,
) -> Result<Option<BorrowedConfigs>, ControlError> {
    let meant = before.filter(|before| before.version.0 == change.version);
    let keys = before.map_or(&[][..], |before| &before.keys);
    let outdated = |why: &str| refuse(ErrorCode::InvalidUpdateVersion, why);
    Ok(match (change.action, meant) {
        (BorrowAction::Take, _) => {
            let standing = before.filter(|before| before.is_fence()).map(|before| before.purpose);
            if !matches!(
                (standing, change.purpose),
                (None, _) | (Some(Purpose::PermanentFence), Purpose::Push)
            ) {
                return outdated("another switchover has fenced a topic at Kafka");
            }
            let (keys, sum_of_ends) = (taken(keys, &change.keys), change.sum_of_ends);
            // After a loss, the same wish must reach Kafka again.
            let is_known = |known: &&BorrowedConfigs| {
                (known.purpose, &known.keys) == (change.purpose, &keys) && known.stage != BorrowStage::Lost
            };
            match before.filter(is_known) {
                Some(known) => Some(known.clone()),
                None => wanted(image, change.purpose, keys, wall_ms)
                    .map(|new| BorrowedConfigs { sum_of_ends, ..new }),
            }
        }
        (BorrowAction::GiveBack, _) => match before {
            Some(before) if before.purpose == change.purpose && !before.is_being_given_back() => {
                wanted(image, before.purpose, taken(keys, &[]), wall_ms)
            }
            _ => before.cloned(),
        },
        (BorrowAction::Reclaim, _) => {
            let purpose = before.map_or(change.purpose, |before| before.purpose);
            let sum_of_ends = before.map_or(-1, |before| before.sum_of_ends);
            let new = wanted(image, purpose, reclaimed(keys, &change.keys), wall_ms);
            new.map(|new| BorrowedConfigs { sum_of_ends, ..new })
        }
        (BorrowAction::Seal, Some(fence)) if fence.is_fence() && fence.stage == BorrowStage::Held => {
            Some(BorrowedConfigs { purpose: Purpose::PermanentFence, ..fence.clone() })
        }
        (BorrowAction::Seal, _) => {
            return outdated("the fence at Kafka has changed since the logs were compared");
        }
        (BorrowAction::Confirm, Some(meant)) => {
            let kept = keys.iter().filter(|key| !key.is_being_given_back);
            let keys = Vec::from_iter(kept.map(|key| BorrowedKey { replaced: Vec::new(), ..key.clone() }));
            let held =
                BorrowedConfigs { stage: BorrowStage::Held, keys, trouble: String::new(), ..meant.clone() };
            Some(held).filter(|held| !held.keys.is_empty())
        }
        (BorrowAction::Lose, Some(meant)) if meant.stage == BorrowStage::Held => {
            Some(BorrowedConfigs { stage: BorrowStage::Lost, ..meant.clone() })
        }
        (BorrowAction::Complain, Some(meant)) if meant.stage == BorrowStage::Changing => {
            Some(BorrowedConfigs {
                trouble: change.trouble.chars().take(LONGEST_TROUBLE).collect(),
                ..meant.clone()
            })
        }
        _ => before.cloned(),
    })
}

fn wanted(
    image: &MetadataImage,
    purpose: Purpose,
    keys: Vec<BorrowedKey>,
    wall_ms: i64,
) -> Option<BorrowedConfigs> {
    (!keys.is_empty()).then(|| BorrowedConfigs {
        purpose,
        stage: BorrowStage::Changing,
        keys,
        version: image.offset.next(),
        since_ms: wall_ms,
        trouble: String::new(),
        sum_of_ends: -1,
    })
}

/// While a key is borrowed, Kafka shows the mirror's value. So the recorded old value stays, unless the asker has read
/// a value of somebody else.
fn taken(recorded: &[BorrowedKey], asked: &[BorrowedKey]) -> Vec<BorrowedKey> {
    let mut keys =
        Vec::from_iter(recorded.iter().map(|key| BorrowedKey { is_being_given_back: true, ..key.clone() }));
    for asked in asked {
        let Some(key) = keys.iter_mut().find(|key| key.name == asked.name) else {
            keys.push(asked.clone());
            continue;
        };
        if asked.old.as_ref().is_some_and(|old| *old != key.value && !key.replaced.contains(old)) {
            (key.old, key.inherited) = (asked.old.clone(), None);
        }
        if key.value != asked.value && !key.replaced.contains(&key.value) {
            key.replaced.push(key.value.clone());
        }
        (key.value, key.is_being_given_back) = (asked.value.clone(), false);
    }
    keys
}

fn reclaimed(recorded: &[BorrowedKey], late: &[BorrowedKey]) -> Vec<BorrowedKey> {
    let mut keys = recorded.to_vec();
    for late in late {
        match keys.iter_mut().find(|key| key.name == late.name) {
            Some(key) if key.replaced.contains(&late.value) => {}
            Some(key) => key.replaced.push(late.value.clone()),
            None => keys.push(BorrowedKey { is_being_given_back: true, ..late.clone() }),
        }
    }
    keys
}

/// Gives back what has lost its purpose, whichever request has ended that purpose.
pub fn settle(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for mirror in image.borrowed.mirrors() {
        let running = || image.operations.running().filter(|one| one.mirror == *mirror && !one.validate_only);
        let is_busy = running().next().is_some();
        let is_fencing =
            running().any(|one| (one.kind, one.progress.step) == (Kind::SwitchoverFromKafka, Step::Fenced));
        for (topic, borrowed) in image.borrowed.of_mirror(mirror) {
            let is_over = match borrowed.purpose {
                _ if borrowed.is_being_given_back() => false,
                Purpose::Fence => !is_fencing,
                Purpose::PermanentFence => is_undone(image, mirror, topic, borrowed),
                Purpose::Push => {
                    let is_pushed = |here: &TopicImage| {
                        image.running_push(here.id).is_some() || Choice::of(image, mirror).joins(here)
                    };
                    !is_busy && !image.topic(topic).is_some_and(|here| is_pushed(here))
                }
            };
            if is_over {
                let borrowed = wanted(image, borrowed.purpose, taken(&borrowed.keys, &[]), wall_ms);
                records.push(MetadataRecord::BorrowedConfigs {
                    mirror: mirror.clone(),
                    topic: topic.clone(),
                    borrowed,
                });
            }
        }
    }
    records
}

/// Without its mirror, no broker can reach Kafka. The configs there stay as they are.
pub fn forget(image: &MetadataImage, mirror: &Arc<str>) -> Vec<MetadataRecord> {
    let topics = image.borrowed.of_mirror(mirror).map(|(topic, _)| topic.clone());
    topics
        .map(|topic| MetadataRecord::BorrowedConfigs { mirror: mirror.clone(), topic, borrowed: None })
        .collect()
}

#[cfg(test)]
mod tests {
    use kagami_mirror::sides::borrowed_configs::{Shown, about, give_back, take, take_fence};

    use super::*;
    use crate::control::testing::*;

    const SIZE: &str = "max.message.bytes";

    fn sized(bytes: &str) -> Shown {
        Shown { own: [(SIZE.to_owned(), bytes.to_owned())].into(), ..Shown::default() }
    }

    fn entry(image: &MetadataImage) -> BorrowedConfigs {
        image.borrowed.get("m", "t").unwrap().clone()
    }

    fn commit(image: &mut MetadataImage, asked: BorrowChange) {
        let records = change(image, "m", &[asked], 0).unwrap();
        if !records.is_empty() {
            replay(image, records);
        }
    }

    fn report(image: &mut MetadataImage, action: BorrowAction) {
        let asked = about("t", &entry(image), action);
        commit(image, asked);
    }

    fn fenced() -> MetadataImage {
        let mut image = with_brokers(&[1]);
        add_mirror(&mut image, "m", Some("kafka"));
        commit(&mut image, take_fence("t", &sized("5000")));
        image
    }

    fn sealed() -> MetadataImage {
        let mut image = fenced();
        report(&mut image, BorrowAction::Confirm);
        report(&mut image, BorrowAction::Seal);
        image
    }

    #[test]
    fn only_a_fence_that_holds_becomes_permanent() {
        let mut image = fenced();
        let seal = [about("t", &entry(&image), BorrowAction::Seal)];
        assert!(change(&image, "m", &seal, 0).is_err());
        report(&mut image, BorrowAction::Confirm);
        assert!(change(&image, "m", &seal, 0).is_ok());
        report(&mut image, BorrowAction::Lose);
        assert!(change(&image, "m", &seal, 0).is_err());
    }

    #[test]
    fn a_fence_without_its_switchover_is_lifted_and_an_old_report_does_not_end_the_record() {
        let mut image = fenced();
        let (old, lifted) = (about("t", &entry(&image), BorrowAction::Confirm), settle(&image, 0));
        replay(&mut image, lifted);
        commit(&mut image, old);
        assert!(entry(&image).is_being_given_back());
        report(&mut image, BorrowAction::Confirm);
        assert!(image.borrowed.is_empty());
    }

    #[test]
    fn neither_time_nor_a_cancel_lifts_a_permanent_fence() {
        let mut image = sealed();
        assert_eq!(settle(&image, i64::MAX), vec![]);
        commit(&mut image, give_back("t"));
        commit(&mut image, BorrowChange { purpose: Purpose::Fence, ..give_back("t") });
        assert!(change(&image, "m", &[take_fence("t", &sized("78"))], 0).is_err());
        assert!(image.borrowed.is_fenced("m", "t"));
    }

    #[test]
    fn a_push_lifts_the_fence_and_keeps_the_old_value() {
        let mut image = sealed();
        commit(&mut image, take("t", Purpose::Push, &[(SIZE, "9000")], &sized("78")));
        assert!(!image.borrowed.is_fenced("m", "t") && sized("78").has_borrowed(&entry(&image).keys[0]));
        report(&mut image, BorrowAction::Confirm);
        let keys = entry(&image).keys;
        assert_eq!((keys.len(), keys[0].value.as_str(), keys[0].old.as_deref()), (1, "9000", Some("5000")));
    }
}

//! The backup's problems for the status, with the commands that fix them: forgotten records, an adoption that has not
//! taken effect, a missing object `owner` (which marks the folder as this cluster's), and a window that is too long.

use std::collections::BTreeMap;

use common::adoption::forgotten_words;
use common::ids::OwnerId;
use common::metadata::MetadataImage;
use common::metadata::tier::MOST_POINTS;
use common::words::{count, flag, number, some_of};
use kagami_mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use protocol::restore::ForgottenOffsets;

use super::present_owner::expired_term_changes;
use super::{Refusal, objects};
use crate::api::BrokerContext;
use broker_tier::ownership::OwnerProblem;
use broker_tier::points::audit::{self, Audit};
use broker_tier::points::catalog::Catalog;
use broker_tier::points::folders::{catalog, is_adopted};
use broker_tier::points::rehearsals::{earlier_backups, is_known, without_rehearsals};

/// The limit applies to each folder.
const MOST_TOPICS: usize = 100;
const IN_NO_POINT: &str = "No command restores them. To keep them, download the objects of that folder, and read \
                           them with `kagami topic dump`";

fn adopt_command(owner: OwnerId, flags: &str) -> String {
    format!("kagami remote adopt {CLUSTER_FLAGS} {} {flags}", flag("--owner", &owner.to_string()))
}

/// `reasons` are those that this broker has found so far.
pub fn add(broker: &BrokerContext, image: &MetadataImage, reasons: &mut Vec<Reason>) {
    let Some(owner) = &image.tiers.owner else { return };
    reasons.extend(super::rebuilding::finding(broker, image));
    reasons.extend(lost_chains(image));
    let checked = broker.replicas.tiering().ownership.check(image);
    if matches!(checked, Err(OwnerProblem::Missing(_) | OwnerProblem::Unreadable(_))) {
        for reason in reasons.iter_mut().filter(|reason| reason.code == ReasonCode::RemoteUnreachable) {
            reason.command = Some(adopt_command(owner.id, "--dry-run"));
        }
    }
    // Each broker can get the job of writing the points.
    let tiering = broker.config.current().tiering.clone();
    let window_ms = tiering.restore_window_ms.unsigned_abs();
    let points = window_ms / tiering.restore_interval_ms.max(1);
    if points >= MOST_POINTS as u64 {
        let detail = format!(
            "the keys of broker {} need {}, and the limit is {}. This window needs an interval of at least {} ms",
            broker.node.id,
            count(points + 1, "point"),
            number(MOST_POINTS),
            window_ms / MOST_POINTS as u64 + 1
        );
        reasons.push(Reason::new(ReasonCode::RestoreWindowTooLong, detail));
    }
    reasons.extend(broker.points.facts().into_iter().flat_map(|facts| facts.audited));
}

/// An older point may have a readable chain, until the adoption of its owner lets the sweep delete that point.
fn lost_chains(image: &MetadataImage) -> Vec<Reason> {
    let mut topics = BTreeMap::<_, Vec<String>>::new();
    for (id, state) in &image.tiers.chains {
        let (Some(lost), Some(topic)) = (&state.lost, image.topic_by_id(id.topic_id)) else { continue };
        let owner = &lost.run.owner;
        if image.tiers.owner.as_ref() != Some(owner) && image.tiers.adopted_ms(owner).is_none() {
            topics
                .entry((topic.name.clone(), owner.id))
                .or_default()
                .push(format!("{}-{}", topic.name, id.partition));
        }
    }
    let reasons = topics.into_iter().map(|((topic, owner), partitions)| {
        let detail = format!(
            "{} came back empty, because the backup has a lost or damaged object. An older restore point may have a \
             readable backup",
            some_of(partitions)
        );
        Reason::new(ReasonCode::RecordsForgotten, detail)
            .of_topic(topic)
            .mended_by(adopt_command(owner, "--accept-loss --dry-run"))
    });
    reasons.collect()
}

/// Reads the bucket, so only the broker with the job does it, and not for each status.
pub(super) async fn audit(broker: &BrokerContext) -> Result<Vec<Reason>, Refusal> {
    let (objects, image) = (objects(broker)?, broker.metadata.image());
    let Some(present) = image.tiers.owner.clone() else { return Ok(Vec::new()) };
    let store = objects.store();
    let catalog = catalog(store, &image).await?;
    let (image, mut reasons) = (broker.metadata.image(), Vec::new());
    if catalog.foreign(&image).next().is_some() {
        let found = audit::of_folder(&objects, &image, &catalog, &present).await?;
        reasons.extend(of_records(&found, &catalog, &image, present.id, ReasonCode::RecordsForgotten));
    }
    let changes = expired_term_changes(store, &image, &catalog, &present).await?;
    let found = audit::of_term_changes(&objects, &image, &present, &changes).await?;
    reasons.extend(of_records(&found, &catalog, &image, present.id, ReasonCode::RecordsForgotten));
    let earlier_backups = earlier_backups(store, &image, &catalog).await?;
    let own = without_rehearsals(store, &image, &catalog, &earlier_backups).await?;
    for owner in own.0.keys() {
        let id = owner.id;
        if *owner == present || is_adopted(store, &image, &catalog, owner).await? {
            continue;
        }
        let found = audit::of_folder(&objects, &image, &own, owner).await?;
        let is_earlier_backup = earlier_backups.contains(owner);
        let code = if is_earlier_backup { ReasonCode::EarlierBackup } else { ReasonCode::RecordsForgotten };
        if is_earlier_backup && found.is_clean() {
            let detail = format!(
                "this cluster has all records of the earlier backup of owner {id}. Until you adopt that owner, its \
                 objects stay, and a rebuild needs --owner"
            );
            reasons.push(
                Reason::new(ReasonCode::SweepStopped, detail).mended_by(adopt_command(id, "--dry-run")),
            );
        }
        for mut reason in of_records(&found, &catalog, &image, id, code) {
            if !is_known(&image, owner) && !is_earlier_backup {
                reason.detail +=
                    &format!(". If owner {id} was only a rehearsal, adopt it with --accept-loss");
            }
            reasons.push(reason);
        }
        if image.tiers.adopted_ms(owner).is_some() {
            let detail = format!(
                "the adoption of owner {id} does not count. Version 0.4.0 made it without a check, or another cluster \
                 with this id has run since, or the bucket has lost the folder's object `owner` or `adoption`. If no \
                 other cluster runs, repeat it"
            );
            reasons.push(
                Reason::new(ReasonCode::SweepStopped, detail).mended_by(adopt_command(id, "--dry-run")),
            );
        }
    }
    Ok(reasons)
}

/// One reason for each topic and point, with the command that restores them.
fn of_records(
    found: &Audit,
    catalog: &Catalog,
    image: &MetadataImage,
    folder: OwnerId,
    code: ReasonCode,
) -> Vec<Reason> {
    let reason = |records: String| {
        let detail = match code {
            ReasonCode::EarlierBackup => {
                format!("the backup of owner {folder} has {records}. This cluster's own backup lacks them")
            }
            _ => format!("the cluster has forgotten {records}. None of its logs has them in the bucket"),
        };
        Reason::new(code, detail)
    };
    // The present owner's sweep stays stopped while the bucket has a point of another history.
    let is_stopped = image.tiers.owner.as_ref().is_some_and(|it| it.id == folder)
        && catalog.foreign(image).next().is_some();
    let giving_up = |reason: Reason| match is_stopped {
        true => reason,
        false => reason.mended_by(adopt_command(folder, "--accept-loss --dry-run")),
    };
    let (described, mut topics) =
        (found.described(catalog, image), BTreeMap::<_, Vec<&ForgottenOffsets>>::new());
    for forgotten in &described {
        topics.entry((forgotten.topic.as_deref(), forgotten.point)).or_default().push(forgotten);
    }
    let mut reasons = Vec::new();
    for ((topic, point), all) in topics.iter().take(MOST_TOPICS) {
        let mut reason = reason(some_of(all.iter().map(|it| forgotten_words(it))));
        if *point < 0 {
            reason.detail = format!("{}. {IN_NO_POINT}", reason.detail);
        }
        reasons.push(match topic.filter(|_| *point >= 0) {
            Some(topic) => reason.mended_by(restore_command(image, topic, *point)),
            None => giving_up(reason),
        });
    }
    if topics.len() > MOST_TOPICS {
        reasons.push(reason(format!("records of {}", count(topics.len() - MOST_TOPICS, "further topic"))));
    }
    if let Some(name) = found.unreadable.first() {
        let detail = format!(
            "the restore point {} cannot be read, so it is not known whether it had newer records. No command restores \
             from it",
            name.key()
        );
        reasons.push(giving_up(Reason::new(code, detail)));
    }
    reasons
}

fn restore_command(image: &MetadataImage, topic: &str, point: i64) -> String {
    let usual = Some(format!("{topic}-restored")).filter(|name| image.topic(name).is_none());
    let new_name = flag("--as", &usual.unwrap_or_else(|| format!("{topic}-{point}")));
    format!("kagami topic restore {CLUSTER_FLAGS} {} {new_name} --point {point}", flag("--topic", topic))
}

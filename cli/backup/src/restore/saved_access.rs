//! PURE: the source's ACLs and quotas in a restore point, and the access that no restore brings back.

use std::collections::BTreeSet;

use common::config::mirror::acls;
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Include, Origin};
use common::words::{count, some_of};

use super::account::Kind;
use super::backup::{Backup, Choice, Loss};

const MIRROR_OF_BACKUP_RUN: &str = "backup-run";

pub fn take(snapshot: &MetadataImage, choice: &Choice, backup: &mut Backup) {
    for (acl, origin) in snapshot.acls.iter() {
        if !origin.mirrors.is_empty() {
            let all = if acl.is_placeholder() { &mut backup.placeholders } else { &mut backup.acls };
            all.set(acl.clone(), Origin::operator());
        }
    }
    for (name, mirror) in &snapshot.mirrors {
        let rules = snapshot.config(ConfigResourceType::Mirror, name).and_then(|it| it.get(acls::INCLUDE));
        backup.lacks_acls |= rules.is_some_and(|rules| Include::turns_off(rules));
        backup.sources.extend(mirror.source_cluster_id.clone());
        backup.renews_topics |= &**name == MIRROR_OF_BACKUP_RUN;
    }
    if !choice.topics.is_empty() {
        return;
    }
    let mut users = BTreeSet::from_iter(snapshot.scram.iter().map(|(_, user, _)| user.clone()));
    for mirror in snapshot.mirrors.keys() {
        for (entity, quota) in snapshot.access.copied_by(mirror) {
            backup
                .quotas
                .extend(snapshot.quota(&entity, quota).map(|limit| ((entity.clone(), quota), limit)));
        }
        // The readiness check also records the source's quotas and users that the backup machine lacks.
        let gaps = snapshot.access.gaps(mirror);
        for differing in &gaps.quotas.differing {
            let key = (differing.entity.clone(), differing.quota);
            match differing.per_second {
                Some(limit) => backup.quotas.insert(key, limit),
                None => backup.quotas.remove(&key),
            };
        }
        if gaps.quotas.more > 0 {
            let name = format!("of {}", count(gaps.quotas.more, "client"));
            backup.losses.push(Loss::new(Kind::Quota, &name, "the backup has not recorded it"));
        }
        users.extend(gaps.users.missing.iter().map(|user| user.name.clone()));
    }
    if !users.is_empty() || backup.acls.count() > 0 {
        let known =
            if users.is_empty() { String::new() } else { format!(" The backup knows {}.", some_of(&users)) };
        backup
            .limits
            .push(("Not restored", format!("SCRAM users. Create them again at a new Kafka.{known}")));
    }
}

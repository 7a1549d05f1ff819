//! The reverse mirror, which copies in the other direction after a failback or a switchover, inherits configs from the
//! other cluster. That cluster is not trusted, so each is checked as if the operation's client had set it (ADR 86).

use common::config::mirror::synchronous::AUTOMATIC_FAILOVER;
use common::metadata::MetadataRecord;
use common::metadata::operations::{Kind, MirrorOperation};
use common::security::acl::{Operation, Resource};
use kagami_mirror::operation::reverse_configs::{FAMILIES, Heir, kept, keys_of};
use protocol::ErrorCode;
use protocol::mirror::create_mirror::MirrorConfig;

use super::changes;
use super::context::Deciding;
use crate::control::mirror::permissions::rights_of;
use crate::control::result::{ControlError, refuse};

const LONGEST_CAUSE: usize = 500;

/// Turns each refused key into a warning. Returns the records that set the other keys.
pub(super) fn vet(deciding: &Deciding<'_>, operation: &mut MirrorOperation) -> Vec<MetadataRecord> {
    let Some(inheritance) = &mut operation.progress.inheritance else { return Vec::new() };
    let (image, mirror) = (deciding.image, &operation.mirror);
    let may = rights_of(image, deciding.settings, &operation.principal, &operation.address);
    let (heir, own) = (Heir::in_image(image, mirror), keys_of(image, mirror));
    let may_set = may(Operation::AlterConfigs, Resource::Mirror(mirror))
        || (heir == Heir::New && may(Operation::Create, Resource::Mirror(mirror)));
    let mut alter = MirrorOperation {
        kind: Kind::Alter,
        mirror: mirror.clone(),
        principal: operation.principal.clone(),
        address: operation.address.clone(),
        ..Default::default()
    };
    let (offered, mut records) = (std::mem::take(&mut inheritance.configs), Vec::new());
    let warning = |config: &MirrorConfig, error: &ControlError| {
        let why = String::from_iter(error.message.chars().take(LONGEST_CAUSE));
        kept(mirror, &config.name, config.value.as_deref(), &why)
    };
    for family in FAMILIES {
        // An operator may have set a key since the driver has read them.
        let is_meant =
            |config: &&MirrorConfig| family.contains(&config.name.as_str()) && heir.takes(&config.name, &own);
        let mut wanted = Vec::from_iter(offered.iter().filter(is_meant).cloned());
        if wanted.is_empty() {
            continue;
        }
        let mut tried = alter.clone();
        tried
            .configs
            .extend(wanted.iter().map(|one| (one.name.to_string(), one.value.as_deref().map(str::to_owned))));
        let check = |tried: &MirrorOperation| match may_set {
            true => changes::alter(deciding, tried, &may),
            false => refuse(ErrorCode::MirrorAuthorizationFailed, "this needs ALTER_CONFIGS on the mirror"),
        };
        let mut checked = check(&tried);
        // A mirror that may not fail over automatically must still become strict.
        if let Err(error) = &checked
            && let Some(place) = wanted.iter().position(|one| one.name.as_str() == AUTOMATIC_FAILOVER)
        {
            inheritance.warnings.push(warning(&wanted.remove(place), error));
            tried.configs.remove(AUTOMATIC_FAILOVER);
            checked = check(&tried);
        }
        match checked {
            Ok(all) => {
                (alter, records) = (tried, all);
                inheritance.configs.extend(wanted);
            }
            Err(error) => inheritance.warnings.extend(wanted.iter().map(|one| warning(one, &error))),
        }
    }
    records
}

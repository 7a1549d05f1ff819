//! A broker tries a new address or new credentials before `alter` stores them.

use common::mirror::source_check as judge;
use protocol::mirror::{CheckMirrorSourceRequest, CheckMirrorSourceResponse};

use super::{accepted, reaches_source};
use crate::admin::configs::{Stored, visible_configs, wire_configs};
use crate::admin::text;
use crate::command_config::BOOTSTRAP_SERVERS;
use crate::failure::Failure;
use crate::session::Session;
use crate::terminal::Consent;
use crate::words;

/// Refuses only if a wrong cluster answers, because the source may get its new address or password a moment later.
pub async fn check_change(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
    consent: Consent,
) -> Result<(), Failure> {
    let answer = try_change(session, mirror, changes).await;
    session.renew();
    let why = match answer {
        Ok(answer) if answer.source_error_code == 0 => return Ok(()),
        Ok(answer) if judge::is_other_cluster(&answer) && changes.contains_key(BOOTSTRAP_SERVERS) => {
            return Err(Failure::refused(format!(
                "the new address does not lead to the source of mirror {mirror}: {}. Nothing was changed. If that \
                 cluster has taken over from the source, run `kagami mirror change-source`. Otherwise create another \
                 mirror",
                judge::reason(&answer)
            )));
        }
        Ok(answer) if answer.has_authentication_failed => {
            return confirm_rejected(session, mirror, &judge::reason(&answer), consent).await;
        }
        Ok(answer) => judge::reason(&answer),
        Err(why) => why.to_string(),
    };
    eprintln!("warning: whether the new settings lead to the source of mirror {mirror} is not known: {why}");
    Ok(())
}

async fn confirm_rejected(
    session: &mut Session,
    mirror: &str,
    why: &str,
    consent: Consent,
) -> Result<(), Failure> {
    eprintln!("warning: mirror {mirror} cannot connect with the new credentials: {why}");
    let present = match reaches_source(session, mirror).await {
        Some(false) => {
            eprintln!("  It cannot connect with the present ones either.");
            return Ok(());
        }
        Some(true) => "The source accepts the present credentials.",
        None => "The present credentials could not be checked.",
    };
    eprintln!("  {present} With this change, copying will stop until the source accepts the new ones.");
    eprintln!("  If the mirror is strict, the source's producers with acks=all will wait until then.");
    consent.ask(session, ("the mirror's name", mirror), (), async |_: &mut Session, ()| Ok(())).await
}

async fn try_change(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
) -> Result<CheckMirrorSourceResponse, Failure> {
    if session.are_controllers() {
        return Err(Failure::refused("only brokers can try the source"));
    }
    let mut configs = visible_configs(session, mirror).await?.unwrap_or_default();
    // No node shows a stored secret, and no broker mixes one with given configs.
    let kept = configs.iter().filter(|(key, value)| value.is_none() && !changes.contains_key(*key));
    let kept = words::some_of(kept.map(|(key, _)| key));
    if !kept.is_empty() {
        return Err(Failure::refused(format!(
            "a check cannot use the stored {kept}, so give the whole client file"
        )));
    }
    configs.extend(changes.clone());
    let configs = configs.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    let config = Some(wire_configs(&configs));
    let request = CheckMirrorSourceRequest { mirror_name: text(mirror), config, ..Default::default() };
    accepted(mirror, session.call(request).await?)
}

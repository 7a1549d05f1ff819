//! A broker tries a new address or new credentials before `alter` stores them.

use std::collections::{BTreeMap, BTreeSet};

use common::config::client_file::BOOTSTRAP_SERVERS;
use common::words;
use kagami_mirror::compatibility::source_check::{self as judge, Grade};
use protocol::mirror::{CheckMirrorSourceRequest, CheckMirrorSourceResponse};

use super::{Checks, accepted, check_source, reaches_source};
use crate::admin::configs::{Stored, visible_configs, wire_configs};
use crate::admin::gather::describe_all;
use crate::admin::text;
use crate::failure::Failure;
use crate::session::Session;
use crate::terminal::Consent;

/// A broker takes so many patterns in one check.
const MOST_CHECKED_TOPICS: usize = 1_000;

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
        Ok(answer) if answer.source_error_code == 0 => {
            return Box::pin(confirm_rights(session, mirror, changes, consent)).await;
        }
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
    confirm_stop(session, mirror, consent).await
}

/// A valid password of another user can stop the copy just as a wrong one does.
async fn confirm_rights(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
    consent: Consent,
) -> Result<(), Failure> {
    let checks = check_copied_topics(session, mirror, changes).await;
    session.renew();
    let checks = checks.unwrap_or_else(|why| {
        eprintln!("warning: the permissions of mirror {mirror} at its source could not be checked: {why}");
        Checks::default()
    });
    let denied = checks.rows.iter().find(|row| row.check == "rights" && row.grade == Grade::Failed);
    let Some(denied) = denied else { return Ok(()) };
    eprintln!(
        "warning: with the new settings, mirror {mirror} lacks permissions at its source: {}",
        denied.detail
    );
    for command in &checks.remedies {
        eprintln!("  At the source, as its administrator: {command}");
    }
    eprintln!("  Topics that the mirror may not read are not copied until you grant the permissions.");
    confirm_stop(session, mirror, consent).await
}

async fn check_copied_topics(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
) -> Result<Checks, Failure> {
    let copies = describe_all(session, Some(mirror)).await?.into_iter().filter(|one| !one.writable);
    let topics = BTreeSet::from_iter(copies.map(|one| one.topic));
    if topics.is_empty() {
        return Ok(Checks::default());
    }
    let topics = Vec::from_iter(topics.into_iter().take(MOST_CHECKED_TOPICS));
    session.renew();
    let configs = changed_configs(session, mirror, changes).await?;
    check_source(session, mirror, Some(&configs), &topics).await
}

async fn confirm_stop(session: &mut Session, mirror: &str, consent: Consent) -> Result<(), Failure> {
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
    let config = Some(wire_configs(&changed_configs(session, mirror, changes).await?));
    let request = CheckMirrorSourceRequest { mirror_name: text(mirror), config, ..Default::default() };
    accepted(mirror, session.call(request).await?)
}

async fn changed_configs(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
) -> Result<BTreeMap<String, String>, Failure> {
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
    Ok(configs.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
}

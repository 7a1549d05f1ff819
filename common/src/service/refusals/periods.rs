//! PURE: opens and ends the periods in which a broker counts refused clients, and keeps a bounded list for each cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::mirror::describe_drill::{DrillLogin, RefusalCause, RefusedClient};
use protocol::{ErrorCode, StrBytes};
use uuid::Uuid;

use crate::metadata::MetadataImage;
use crate::metadata::commands::{Effect, MirrorCommand, is_release};
use crate::names::is_client_id_of_a_broker;

pub(super) const AFTER_FAILOVER_MS: i64 = 3_600_000;
/// Each cause has its own room. So strangers who fail to authenticate cannot hide a missing permission.
pub(super) const MOST_OF_A_CAUSE: usize = 100;
/// Within one cause. Some clients choose a new id for each connection.
pub(super) const MOST_OF_A_PRINCIPAL: usize = 25;
pub(super) const LONGEST_TEXT: usize = 255;
pub const MOST_LOGINS: usize = 1_000;
const NO_ROOM: &str = "the list has no room for their names";

#[derive(Clone, Copy)]
pub(super) struct Now {
    pub wall_ms: i64,
    pub steady_ms: i64,
}

#[derive(Clone, Copy)]
pub(super) struct Refused<'a> {
    pub cause: RefusalCause,
    pub principal: Option<&'a str>,
    pub client_id: Option<&'a str>,
    pub detail: &'a str,
}

/// `None`: the error does not mean that this cluster rejects the client. For example, the client may only be early, or
/// at the wrong broker.
pub(super) fn cause_of(code: ErrorCode) -> Option<RefusalCause> {
    use ErrorCode as E;
    Some(match code {
        // The client wants SASL at a listener that has none.
        E::IllegalSaslState => RefusalCause::Authentication,
        E::TopicAuthorizationFailed | E::GroupAuthorizationFailed | E::ClusterAuthorizationFailed => {
            RefusalCause::Permission
        }
        E::UnsupportedVersion
        | E::UnsupportedForMessageFormat
        | E::UnsupportedCompressionType
        | E::UnsupportedAssignor => RefusalCause::Version,
        E::MessageTooLarge
        | E::RecordListTooLarge
        | E::InvalidTimestamp
        | E::OffsetMetadataTooLarge
        | E::InvalidCommitOffsetSize
        | E::InvalidSessionTimeout
        | E::GroupMaxSizeReached
        | E::InvalidTransactionTimeout
        | E::InvalidReplicationFactor => RefusalCause::Limit,
        _ => return None,
    })
}

/// The command and the mirrors try requests to learn their permissions, and report their own errors. A client that
/// copies such an id hides only itself.
fn is_of_kagami(client_id: &str) -> bool {
    matches!(client_id, "kagami" | "kagami-console")
        || is_client_id_of_a_broker(client_id)
        || (client_id.starts_with("broker-") && client_id.contains("-mirror-"))
        || client_id.starts_with("mirror-check-")
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(LONGEST_TEXT).map_or(text, |(end, _)| &text[..end])
}

#[derive(Debug, Default)]
struct Counts(Vec<RefusedClient>);

impl Counts {
    fn add(&mut self, mut refused: Refused<'_>, now: Now) {
        if self.place_of(refused).is_none() && !self.has_room_for(refused) {
            refused = Refused { principal: None, client_id: None, detail: NO_ROOM, ..refused };
        }
        if let Some(place) = self.place_of(refused) {
            let known = &mut self.0[place];
            (known.count, known.last_ms) = (known.count.saturating_add(1), now.wall_ms);
            return;
        }
        let owned = |text: &str| StrBytes::from_string(text.to_owned());
        self.0.push(RefusedClient {
            cause: refused.cause,
            principal: refused.principal.map(owned),
            client_id: refused.client_id.map(owned),
            detail: owned(refused.detail),
            count: 1,
            last_ms: now.wall_ms,
        });
    }

    fn place_of(&self, refused: Refused<'_>) -> Option<usize> {
        self.0.iter().position(|one| {
            one.cause == refused.cause
                && one.client_id.as_deref() == refused.client_id
                && one.principal.as_deref() == refused.principal
                && one.detail.as_str() == refused.detail
        })
    }

    fn has_room_for(&self, refused: Refused<'_>) -> bool {
        let of_cause = || self.0.iter().filter(|one| one.cause == refused.cause);
        let of_principal = of_cause().filter(|one| one.principal.as_deref() == refused.principal);
        of_cause().count() < MOST_OF_A_CAUSE && of_principal.count() < MOST_OF_A_PRINCIPAL
    }
}

#[derive(Debug)]
struct OfDrill {
    id: Uuid,
    is_open: bool,
    counts: Counts,
}

#[derive(Debug, Default)]
struct AfterFailover {
    /// On the steady clock.
    ends_ms: i64,
    counts: Counts,
}

#[derive(Debug, Default)]
pub(super) struct Periods {
    /// The newest drill of each mirror.
    drills: BTreeMap<Arc<str>, OfDrill>,
    /// All mirrors share it, because a refusal belongs to no topic.
    failover: Option<AfterFailover>,
    /// The newest entry of the history in the last image. `None`: the broker has just started.
    followed_entry: Option<i64>,
    /// Collected once for each period, so that a stranger's login cannot make the broker read all ACLs.
    known_users: BTreeSet<String>,
    /// The time of each principal's last login in a drill.
    logins: BTreeMap<String, i64>,
}

fn moves_production_here(entry: &MirrorCommand) -> bool {
    match entry.effect {
        Effect::MakesDrillFinal => true,
        Effect::Confirms => false,
        _ => entry.verb != "drill" && is_release(&entry.verb, entry.released.as_deref()),
    }
}

impl Periods {
    pub fn follow(&mut self, image: &MetadataImage, now: Now) {
        let (has_new_drill, has_new_failover) = (self.follow_drills(image), self.follow_history(image, now));
        if has_new_drill || has_new_failover {
            let of_acls = image.acls.iter().filter_map(|(acl, _)| acl.principal.strip_prefix("User:"));
            self.known_users = of_acls.map(str::to_owned).collect();
            for mirror in image.mirrors.keys() {
                let gaps = image.access.gaps(mirror);
                self.known_users.extend(gaps.users.missing.iter().map(|user| user.name.to_string()));
            }
        }
    }

    fn follow_drills(&mut self, image: &MetadataImage) -> bool {
        self.drills.retain(|name, _| image.mirrors.contains_key(name));
        let mut has_new_drill = false;
        for mirror in image.mirrors.values() {
            let open = mirror.mode.drill.as_ref().map(|drill| drill.id);
            if let Some(id) = open
                && self.drills.get(&mirror.name).is_none_or(|drill| drill.id != id)
            {
                self.drills
                    .insert(mirror.name.clone(), OfDrill { id, is_open: true, counts: Counts::default() });
                has_new_drill = true;
            }
            if let Some(drill) = self.drills.get_mut(&mirror.name) {
                drill.is_open = open.is_some();
            }
        }
        has_new_drill
    }

    fn follow_history(&mut self, image: &MetadataImage, now: Now) -> bool {
        let followed = self.followed_entry.replace(image.commands.newest_number());
        let mut new_entries = image
            .commands
            .iter()
            .rev()
            .take_while(|entry| followed.is_none_or(|number| entry.number > number));
        let Some(entry) = new_entries.find(|entry| moves_production_here(entry)) else { return false };
        // Only a broker that has started since the failover must rely on the controller's clock.
        let age_ms = if followed.is_some() { 0 } else { now.wall_ms.saturating_sub(entry.at_ms).max(0) };
        if age_ms >= AFTER_FAILOVER_MS {
            return false;
        }
        self.failover.get_or_insert_default().ends_ms =
            now.steady_ms.saturating_add(AFTER_FAILOVER_MS - age_ms);
        true
    }

    pub fn expire(&mut self, now: Now) {
        self.failover.take_if(|period| now.steady_ms >= period.ends_ms);
    }

    pub fn is_any_open(&self) -> bool {
        self.failover.is_some() || self.is_in_drill()
    }

    fn is_in_drill(&self) -> bool {
        self.drills.values().any(|drill| drill.is_open)
    }

    pub fn knows(&self, user: &str) -> bool {
        self.known_users.contains(user)
    }

    pub fn add(&mut self, refused: Refused<'_>, now: Now) {
        if refused.client_id.is_some_and(is_of_kagami) {
            return;
        }
        let refused = Refused {
            cause: refused.cause,
            principal: refused.principal.map(shortened),
            client_id: refused.client_id.map(shortened),
            detail: shortened(refused.detail),
        };
        for drill in self.drills.values_mut().filter(|drill| drill.is_open) {
            drill.counts.add(refused, now);
        }
        if let Some(period) = &mut self.failover {
            period.counts.add(refused, now);
        }
    }

    pub fn add_login(&mut self, principal: &str, now: Now) {
        if !self.is_in_drill() {
            return;
        }
        self.logins.insert(shortened(principal).to_owned(), now.wall_ms);
        if self.logins.len() > MOST_LOGINS
            && let Some(oldest) =
                self.logins.iter().min_by_key(|(_, at_ms)| **at_ms).map(|(name, _)| name.clone())
        {
            self.logins.remove(&oldest);
        }
    }

    pub fn of_drill(&self, id: Uuid) -> Option<Vec<RefusedClient>> {
        self.drills.values().find(|drill| drill.id == id).map(|drill| drill.counts.0.clone())
    }

    pub fn after_failover(&self) -> Vec<RefusedClient> {
        self.failover.as_ref().map(|period| period.counts.0.clone()).unwrap_or_default()
    }

    pub fn logins(&self) -> Vec<DrillLogin> {
        let login =
            |(name, at_ms): (&String, &i64)| DrillLogin { principal: name.clone().into(), last_ms: *at_ms };
        self.logins.iter().map(login).collect()
    }
}

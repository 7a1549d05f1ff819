//! The clients that a broker has refused, as evidence for the operator (ADR 157).
//!
//! A comparison of settings can only predict whether an application will run at a standby. A refusal shows that one
//! does not. So a broker counts its refusals in two kinds of *period*: during a drill, and for an hour after a failover
//! or a switchover. During a drill it also notes each user's login, because nothing else tests a password.
//!
//! The hooks are in the branches that refuse: in the login, the authorizer, the dispatcher, Produce, and the answer to
//! a forwarded request. They reach this module through the client's session. Outside a period, a hook reads one flag.
//! `periods` decides and counts, and this file adds the lock and the clocks.

mod periods;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::message::decode_response_body;
use protocol::mirror::describe_drill::{DrillLogin, RefusalCause, RefusedClient};
use protocol::outcome::first_error;
use protocol::{ErrorCode, Response};
use uuid::Uuid;

pub use self::periods::MOST_LOGINS;
use self::periods::{Now, Periods, Refused, cause_of};
use super::{Call, Principal, Session};
use crate::metadata::MetadataImage;
use crate::process::clock::{Clock, SystemClock};
use crate::security::acl::{Operation, Resource};

#[derive(Debug, Default)]
pub struct Refusals {
    is_counting: AtomicBool,
    periods: Mutex<Periods>,
    clock: SystemClock,
}

impl Refusals {
    /// Begins and ends the periods. The broker calls it for each new image.
    pub fn follow(&self, image: &MetadataImage) {
        self.change(|periods, now| periods.follow(image, now));
    }

    /// `None`: this broker does not remember the drill.
    pub fn of_drill(&self, drill: Uuid) -> Option<Vec<RefusedClient>> {
        self.periods.lock().of_drill(drill)
    }

    /// Empty when the hour is over.
    pub fn after_failover(&self) -> Vec<RefusedClient> {
        self.change(|periods, _| periods.after_failover())
    }

    /// Of all drills since this broker has started.
    pub fn logins(&self) -> Vec<DrillLogin> {
        self.periods.lock().logins()
    }

    pub(super) fn is_counting(&self) -> bool {
        self.is_counting.load(Ordering::Relaxed)
    }

    /// Whether an ACL or the source of a mirror named this user when the newest period began.
    pub(super) fn knows(&self, user: &str) -> bool {
        self.periods.lock().knows(user)
    }

    /// `principal` must be authenticated or known, because people type passwords as user names.
    pub(super) fn note(
        &self,
        cause: RefusalCause,
        principal: Option<&Principal>,
        client_id: Option<&str>,
        detail: fmt::Arguments<'_>,
    ) {
        let (principal, detail) = (principal.map(Principal::as_str), detail.to_string());
        self.change(|periods, now| {
            periods.add(Refused { cause, principal, client_id, detail: &detail }, now)
        });
    }

    pub(super) fn note_login(&self, principal: &Principal) {
        self.change(|periods, now| periods.add_login(principal.as_str(), now));
    }

    fn change<T>(&self, change: impl FnOnce(&mut Periods, Now) -> T) -> T {
        let now = Now { wall_ms: self.clock.now_ms(), steady_ms: self.clock.steady_ms() };
        let mut periods = self.periods.lock();
        periods.expire(now);
        let result = change(&mut periods, now);
        self.is_counting.store(periods.is_any_open(), Ordering::Relaxed);
        result
    }
}

impl Session {
    #[cold]
    pub(super) fn note_refusal(
        &self,
        cause: RefusalCause,
        client_id: Option<&str>,
        detail: fmt::Arguments<'_>,
    ) {
        if let Some(refusals) = self.refusals() {
            refusals.note(cause, Some(&self.caller.principal), client_id, detail);
        }
    }
}

impl Call {
    /// The detail does not name the resource, because a reader may lack DESCRIBE on it.
    #[cold]
    pub(super) fn note_denial(&self, operation: Operation, resource: Resource<'_>) {
        if self.session.refusals().is_some() {
            let kind = resource.parts().0.name().to_lowercase().replace('_', " ");
            self.session.note_refusal(
                RefusalCause::Permission,
                self.header.client_id.as_deref(),
                format_args!("{} needs {} on the {kind}", self.spec.name, operation.name()),
            );
        }
    }

    /// For an error in the response. Most errors are no refusals.
    pub fn note_error(&self, code: i16) {
        let code = ErrorCode::from_peer(code);
        // This broker's authorizer has counted its own denials, but it does not see forwarded requests.
        if let Some(cause) =
            cause_of(code).filter(|cause| self.spec.forwarded || *cause != RefusalCause::Permission)
        {
            self.session.note_refusal(
                cause,
                self.header.client_id.as_deref(),
                format_args!("{}: {}", self.spec.name, code.name()),
            );
        }
    }

    /// For the body of the controller's response to a forwarded request.
    pub fn note_forwarded(&self, body: &Bytes) {
        if self.session.refusals().is_none() {
            return;
        }
        match decode_response_body(self.spec.key, self.version(), body.clone()) {
            // Applications create many topics at once, and some of them exist.
            Ok(Response::CreateTopics(created)) => {
                created.topics.iter().for_each(|topic| self.note_error(topic.error_code));
            }
            Ok(other) => self.note_error(first_error(&other).map_or(0, |(code, _)| code)),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
pub(super) mod tests;

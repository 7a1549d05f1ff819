//! The mishaps. An entry says how a mishap happens and how a person undoes it, but never what the status should say.

/// Makes a `Step` from the body of an async function.
macro_rules! step {
    (|$scene:ident| $body:expr) => {
        |$scene| Box::pin(async move { $body })
    };
}

mod access;
mod backup;
mod bucket;
mod clients;
mod mirrors;
mod nodes;
mod settings;
mod topics;

use std::time::Duration;

use anyhow::Result;
use futures::future::LocalBoxFuture;

use super::scene::Scene;

/// The status calls a source unreachable after 5 s, and most other checks run each second.
pub const USUAL_NOTICE: Duration = Duration::from_secs(7);

pub type Step = for<'a> fn(&'a mut Scene) -> LocalBoxFuture<'a, Result<()>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    KafkaSource,
    KagamiSource,
    Strict,
    Asynchronous,
    Tiered,
    NoBucket,
    /// The standby is a backup machine, and the fourth rule judges the case.
    Backup,
    Listeners,
    Replicated,
    SmallDisks,
    /// No write follows the mishap, so no new object or restore point covers it up.
    IdleSource,
}

pub struct Mishap {
    pub name: &'static str,
    pub needs: &'static [Need],
    /// The status may take so long to notice the mishap.
    pub notice: Duration,
    pub apply: Step,
    /// `None`: it is harmless.
    pub undo: Option<Step>,
}

const fn harmless(name: &'static str, apply: Step) -> Mishap {
    Mishap { name, needs: &[], notice: USUAL_NOTICE, apply, undo: None }
}

const fn harmful(name: &'static str, apply: Step, undo: Step) -> Mishap {
    Mishap { undo: Some(undo), ..harmless(name, apply) }
}

impl Mishap {
    const fn needs(self, needs: &'static [Need]) -> Mishap {
        Mishap { needs, ..self }
    }

    /// Only for a limit that the manual states.
    const fn noticed_within(self, seconds: u64) -> Mishap {
        Mishap { notice: Duration::from_secs(seconds), ..self }
    }
}

pub fn all() -> impl Iterator<Item = &'static Mishap> {
    [access::MISHAPS, topics::MISHAPS, mirrors::MISHAPS, nodes::MISHAPS, bucket::MISHAPS, backup::MISHAPS]
        .into_iter()
        .flatten()
        .chain(settings::MISHAPS)
        .chain(clients::MISHAPS)
}

//! The witness as one broker sees it: its claims, and what its probes have read. A caller may drop each call.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use common::metadata::witness::{Agreement, Folder, Term};
use common::process::clock::Clock;
use kagami_mirror::witness::claims::{Reading, Side, WitnessView};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{info, warn};

use super::bucket::Bucket;
use super::error::WitnessError;
use crate::tier::store::Store;

pub struct Witness {
    bucket: Option<Bucket>,
    clock: Arc<dyn Clock>,
    /// By folder, so that a new term does not look like a lost witness.
    known: Mutex<BTreeMap<Folder, Known>>,
    /// A trial that is repeated for this folder creates no further object.
    checked: Mutex<Option<Folder>>,
    changes: watch::Sender<()>,
}

/// Probes overlap, so each counts for the time at which it began.
#[derive(Default)]
struct Known {
    probed_ms: Option<i64>,
    anchor_read_ms: Option<i64>,
    /// Of the newest probe.
    error: Option<WitnessError>,
    winners: BTreeMap<Term, Side>,
}

impl Witness {
    /// The times of each view are the `steady_ms` of this clock.
    pub fn new(store: Option<Store>, clock: Arc<dyn Clock>) -> Witness {
        Witness {
            bucket: store.map(Bucket),
            clock,
            known: Mutex::default(),
            checked: Mutex::default(),
            changes: watch::Sender::new(()),
        }
    }

    pub fn is_configured(&self) -> bool {
        self.bucket.is_some()
    }

    pub fn view(&self, agreement: &Agreement) -> WitnessView {
        let (mut view, term) = (WitnessView::default(), agreement.term);
        if let Some(known) = self.known.lock().get(&agreement.settings.folder)
            && let Some(began_ms) = known.anchor_read_ms
        {
            let owner = known.winners.get(&term).copied();
            view.note(agreement, Reading { term, began_ms, owner, has_anchor: true });
        }
        view
    }

    /// Until a probe has ended, the broker does not know whether it reaches the witness.
    pub fn has_probed(&self, agreement: &Agreement) -> bool {
        self.known.lock().contains_key(&agreement.settings.folder)
    }

    pub fn last_error(&self, agreement: &Agreement) -> Option<WitnessError> {
        self.known.lock().get(&agreement.settings.folder)?.error.clone()
    }

    /// Changes at the end of each probe.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// W2: sends one PUT, and gives the winner, whom only the probe after it can tell.
    pub async fn claim(&self, agreement: &Agreement, side: Side) -> Option<Side> {
        if agreement.is_on()
            && let Some(bucket) = &self.bucket
            && let Err(error) = bucket.create_claim(agreement, side).await
            && self.last_error(agreement).is_none()
        {
            warn!(%error, "the witness has not confirmed a claim");
        }
        self.probe(agreement).await
    }

    /// Gives the winner of the term, if this probe or an earlier one has read it.
    pub async fn probe(&self, agreement: &Agreement) -> Option<Side> {
        let began_ms = self.clock.steady_ms();
        let outcome = async { self.bucket()?.read_winner(agreement).await }.await;
        self.known.lock().entry(agreement.settings.folder).or_default().note(
            agreement.term,
            began_ms,
            outcome,
        );
        self.changes.send_replace(());
        self.view(agreement).winner(agreement.term)
    }

    /// W6, W13: only a store that refuses a second creation gets an anchor.
    pub async fn create_anchor(&self) -> Result<Folder, WitnessError> {
        let bucket = self.bucket()?;
        bucket.check().await?;
        bucket.create_anchor().await
    }

    /// For the trial of a new folder. It checks the store again, because this broker's credentials or network path
    /// may differ from those that created the anchor.
    pub async fn has_anchor(&self, folder: Folder) -> Result<bool, WitnessError> {
        let bucket = self.bucket()?;
        match bucket.read_anchor(folder).await {
            Err(WitnessError::NoAnchor(_)) => return Ok(false),
            other => other?,
        }
        let is_checked = *self.checked.lock() == Some(folder);
        if !is_checked {
            bucket.check().await?;
            *self.checked.lock() = Some(folder);
        }
        Ok(true)
    }

    pub(super) fn forget_all_but(&self, present: &[Agreement]) {
        self.known.lock().retain(|folder, known| {
            known.winners.retain(|term, _| present.iter().any(|agreement| agreement.term == *term));
            present.iter().any(|agreement| agreement.settings.folder == *folder)
        });
    }

    fn bucket(&self) -> Result<&Bucket, WitnessError> {
        self.bucket.as_ref().ok_or(WitnessError::NoStore)
    }
}

impl Known {
    fn note(&mut self, term: Term, began_ms: i64, outcome: Result<Option<Side>, WitnessError>) {
        if let Ok(owner) = outcome {
            self.anchor_read_ms = self.anchor_read_ms.max(Some(began_ms));
            if let Some(side) = owner {
                self.winners.entry(term).or_insert(side);
            }
        }
        if Some(began_ms) < self.probed_ms {
            return;
        }
        let error = outcome.err();
        let kind = |error: &WitnessError| (discriminant(error), error.is_passing());
        if error.as_ref().map(kind) != self.error.as_ref().map(kind) {
            match &error {
                Some(error) => warn!(%error, "this broker cannot use the witness"),
                None => info!("this broker can use the witness again"),
            }
        }
        (self.probed_ms, self.error) = (Some(began_ms), error);
    }
}

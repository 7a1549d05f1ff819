//! Where a mirror partition's source and destination stand, and how fresh that knowledge is: written by its
//! fetcher, read by Describe, reports and metrics. Soft state of the partition's leader, lost with it.
//!
//! All times are of the steady clock. An idle partition is in no answer of a fetch session: there the answers of
//! its connection say that nothing has changed.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use common::ids::*;
use parking_lot::{Mutex, MutexGuard};

/// A source that was asked and has not answered for so long, beyond the time that it may wait for data, is silent.
const PATIENCE_MS: i64 = 5_000;
/// What the source told is out of date after this time, whoever is to blame.
const FRESH_MS: i64 = 10_000;
const NOTHING_ASKED: i64 = i64::MAX;

/// One fetcher's connection to a broker of the source.
#[derive(Debug)]
pub struct Contact {
    answered_ms: AtomicI64,
    /// When the answer to the question under way is overdue.
    overdue_ms: AtomicI64,
    /// Until when a quota at the source keeps this connection waiting.
    throttled_until_ms: AtomicI64,
}

impl Default for Contact {
    fn default() -> Contact {
        Contact {
            answered_ms: AtomicI64::new(i64::MIN),
            overdue_ms: AtomicI64::new(NOTHING_ASKED),
            throttled_until_ms: AtomicI64::new(i64::MIN),
        }
    }
}

impl Contact {
    /// A question that the source may hold back for `wait_ms`. Asking again without an answer between puts
    /// nothing off.
    pub fn asked(&self, now_ms: i64, wait_ms: i64) {
        let overdue_ms = now_ms + wait_ms + PATIENCE_MS;
        let (set, read) = (Ordering::AcqRel, Ordering::Acquire);
        // Fails where an earlier question is not answered yet.
        let _ = self.overdue_ms.compare_exchange(NOTHING_ASKED, overdue_ms, set, read);
    }

    /// After the answer was looked through.
    pub fn answered(&self, now_ms: i64) {
        self.answered_ms.store(now_ms, Ordering::Release);
        self.overdue_ms.store(NOTHING_ASKED, Ordering::Release);
    }

    /// The source has answered that it reads no question before that time.
    pub fn throttled(&self, until_ms: i64) {
        self.throttled_until_ms.store(until_ms, Ordering::Release);
        self.overdue_ms.store(NOTHING_ASKED, Ordering::Release);
    }

    /// When the pause is over, the source has the usual time for its answer.
    fn is_throttled(&self, now_ms: i64) -> bool {
        now_ms <= self.throttled_until_ms.load(Ordering::Acquire) + PATIENCE_MS
    }

    fn is_asked(&self) -> bool {
        self.overdue_ms.load(Ordering::Acquire) != NOTHING_ASKED
    }
}

/// Of one partition.
#[derive(Debug)]
pub struct Lag {
    known: Mutex<Known>,
    fetched_bytes: AtomicU64,
}

#[derive(Debug)]
struct Known {
    /// The source's high watermark: records of open transactions, which are not copied yet, count.
    source: Option<Offset>,
    /// Up to where the source gives out records: its last stable offset.
    stable: Option<Offset>,
    destination: Option<Offset>,
    /// When the source last said something of this partition, or, before that, when this began.
    told_ms: i64,
    /// When copying began, or was taken up again after a failure.
    begun_ms: i64,
    /// When the copy last had everything that the source had then.
    complete_ms: Option<i64>,
    /// Answers of this connection that leave the partition out say that nothing has changed.
    follows: Option<Arc<Contact>>,
    fetcher: Option<Arc<Contact>>,
    /// Of the last fetch that began; what is still said by an earlier one is late.
    step: u32,
    /// When an answer is overdue, while no connection is followed. A new connection does not put it off.
    overdue_ms: i64,
}

/// Why the source's end is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// The source does not answer.
    Source,
    /// This broker has not asked: it still appends what came before, or has no memory for more.
    Here,
    /// A quota at the source makes this broker wait.
    Throttled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LagReading {
    /// As last told.
    pub source: Option<Offset>,
    pub stable: Option<Offset>,
    pub destination: Option<Offset>,
    pub silence: Option<Silence>,
    /// The source has told its end lately, and since copying began: what it told before may be outgrown.
    pub is_fresh: bool,
    /// When the source last answered for this partition; `None`: never.
    pub answered_ms: Option<i64>,
    /// Since when nothing was heard: since the last answer, or since this broker leads the partition.
    pub quiet_since_ms: i64,
    pub complete_ms: Option<i64>,
}

impl LagReading {
    /// `None`: not known.
    pub fn lag(&self) -> Option<i64> {
        if self.silence.is_some() || !self.is_fresh {
            return None;
        }
        Some((self.source?.0 - self.destination?.0).max(0))
    }

    /// Everything is copied up to this offset, and an open transaction at the source keeps back the rest.
    pub fn held_back_at(&self) -> Option<Offset> {
        let stable = self.stable?;
        let holds_back = stable < self.source? && self.destination? >= stable;
        (self.silence.is_none() && self.is_fresh && holds_back).then_some(stable)
    }
}

impl Known {
    fn answered_ms(&self) -> Option<i64> {
        let by_connection =
            self.follows.as_ref().map_or(i64::MIN, |contact| contact.answered_ms.load(Ordering::Acquire));
        self.source.map(|_| self.told_ms.max(by_connection))
    }

    fn complete_ms(&self) -> Option<i64> {
        match (self.source, self.destination) {
            (Some(source), Some(destination)) if destination >= source => self.answered_ms(),
            _ => self.complete_ms,
        }
    }

    fn is_fresh(&self, now_ms: i64) -> bool {
        self.answered_ms().is_some_and(|at| at >= self.begun_ms && now_ms <= at + FRESH_MS)
    }

    /// Answers that leave the partition out say nothing of it any more.
    fn settle(&mut self) {
        self.complete_ms = self.complete_ms();
        self.told_ms = self.answered_ms().unwrap_or(self.told_ms);
        if let Some(contact) = self.follows.take() {
            self.overdue_ms = match contact.overdue_ms.load(Ordering::Acquire) {
                NOTHING_ASKED => self.told_ms + PATIENCE_MS,
                overdue_ms => overdue_ms,
            };
        }
    }

    fn silence(&self, now_ms: i64) -> Option<Silence> {
        let overdue_ms = match (&self.follows, &self.fetcher) {
            (Some(contact), _) => contact.overdue_ms.load(Ordering::Acquire),
            // It waits for its turn, or for memory.
            (None, Some(contact)) if !contact.is_asked() => NOTHING_ASKED,
            _ => self.overdue_ms,
        };
        let throttled = self.fetcher.as_ref().is_some_and(|contact| contact.is_throttled(now_ms));
        if now_ms > overdue_ms && !throttled {
            return Some(Silence::Source);
        }
        let heard_ms = self.answered_ms().unwrap_or(self.told_ms).max(self.begun_ms);
        (now_ms > heard_ms + FRESH_MS).then_some(if throttled { Silence::Throttled } else { Silence::Here })
    }
}

impl Lag {
    pub fn since(now_ms: i64) -> Lag {
        let known = Known {
            source: None,
            stable: None,
            destination: None,
            told_ms: now_ms,
            begun_ms: now_ms,
            complete_ms: None,
            follows: None,
            fetcher: None,
            step: 0,
            overdue_ms: now_ms + PATIENCE_MS,
        };
        Lag { known: Mutex::new(known), fetched_bytes: AtomicU64::new(0) }
    }

    /// The partition is copied from now on: what was silent before says nothing.
    pub fn begins(&self, now_ms: i64) {
        let mut known = self.known.lock();
        (known.begun_ms, known.overdue_ms) = (now_ms, now_ms + PATIENCE_MS);
    }

    /// A fetcher takes the partition. `step` numbers the fetches of this leadership.
    pub fn joined(&self, step: u32, contact: &Arc<Contact>) {
        let mut known = self.known.lock();
        if step >= known.step {
            known.settle();
            (known.step, known.fetcher) = (step, Some(contact.clone()));
        }
    }

    /// That fetcher let go of it.
    pub fn left(&self, step: u32) {
        if let Some(mut known) = self.current(step) {
            known.settle();
            known.fetcher = None;
        }
    }

    /// The source told where it stands.
    pub fn source_is_at(&self, step: u32, high_watermark: Offset, last_stable: Offset, now_ms: i64) {
        if let Some(mut known) = self.current(step) {
            known.settle();
            known.told_ms = now_ms;
            (known.source, known.stable) = (Some(high_watermark), Some(last_stable));
            known.follows = known.fetcher.clone();
        }
    }

    /// The source answered with an error for this partition.
    pub fn refused(&self, step: u32) {
        if let Some(mut known) = self.current(step) {
            known.settle();
        }
    }

    /// The source has denied the partition. A denial does not pass by itself, so the lag is unknown at once.
    pub fn denied(&self, step: u32) {
        if let Some(mut known) = self.current(step) {
            known.settle();
            known.begun_ms = known.begun_ms.max(known.told_ms + 1);
        }
    }

    fn current(&self, step: u32) -> Option<MutexGuard<'_, Known>> {
        Some(self.known.lock()).filter(|known| known.step == step)
    }

    pub fn destination_is_at(&self, log_end: Offset) {
        self.known.lock().destination = Some(log_end);
    }

    pub fn fetched(&self, bytes: u64) {
        self.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.load(Ordering::Relaxed)
    }

    pub fn reading(&self, now_ms: i64) -> LagReading {
        let known = self.known.lock();
        LagReading {
            source: known.source,
            stable: known.stable,
            destination: known.destination,
            silence: known.silence(now_ms),
            is_fresh: known.is_fresh(now_ms),
            answered_ms: known.answered_ms(),
            quiet_since_ms: known.answered_ms().unwrap_or(known.told_ms),
            complete_ms: known.complete_ms(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copying() -> (Lag, Arc<Contact>) {
        let (lag, contact) = (Lag::since(0), Arc::<Contact>::default());
        lag.joined(1, &contact);
        (lag, contact)
    }

    fn told(lag: &Lag, contact: &Contact, offset: i64, now_ms: i64) {
        lag.source_is_at(1, Offset(offset), Offset(offset), now_ms);
        contact.answered(now_ms);
        contact.asked(now_ms, 500);
    }

    #[test]
    fn lag_is_known_only_with_both_ends_and_never_negative() {
        let (lag, contact) = copying();
        assert_eq!(lag.reading(0).lag(), None);
        told(&lag, &contact, 10, 0);
        assert_eq!(lag.reading(0).lag(), None);
        lag.destination_is_at(Offset(4));
        assert_eq!(lag.reading(0).lag(), Some(6));
        lag.destination_is_at(Offset(12));
        assert_eq!(lag.reading(0).lag(), Some(0));
    }

    #[test]
    fn a_source_that_hangs_is_silent_and_its_lag_unknown() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 1_000);
        lag.destination_is_at(Offset(10));
        contact.answered(3_000);
        contact.asked(3_000, 500);
        let fine = lag.reading(8_500);
        assert_eq!(
            (fine.lag(), fine.complete_ms),
            (Some(0), Some(3_000)),
            "an idle partition is in no answer"
        );
        let silent = lag.reading(8_501);
        assert_eq!((silent.lag(), silent.silence), (None, Some(Silence::Source)));
        assert_eq!((silent.answered_ms, silent.complete_ms), (Some(3_000), Some(3_000)));
        assert_eq!(silent.source, Some(Offset(10)), "as last told");
    }

    #[test]
    fn a_source_that_nobody_reaches_is_silent_too() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 1_000);
        lag.left(1);
        assert_eq!(lag.reading(6_500).silence, None);
        assert_eq!(lag.reading(6_501).silence, Some(Silence::Source));
        contact.answered(7_001);
        assert_eq!(lag.reading(7_001).answered_ms, Some(1_000), "its answers are of other partitions");
        let again = Arc::<Contact>::default();
        lag.joined(2, &again);
        again.asked(8_000, 500);
        assert_eq!(lag.reading(8_000).silence, Some(Silence::Source), "another try is no answer");
        assert_eq!(Lag::since(0).reading(5_001).silence, Some(Silence::Source));
    }

    #[test]
    fn copying_that_begins_late_is_no_silence_and_no_knowledge() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 0);
        lag.destination_is_at(Offset(10));
        lag.left(1);
        lag.begins(3_600_000);
        let reading = lag.reading(3_600_000);
        assert_eq!((reading.silence, reading.lag()), (None, None));
        assert_eq!(lag.reading(3_605_001).silence, Some(Silence::Source));
    }

    #[test]
    fn copying_that_is_taken_up_again_waits_for_what_the_source_tells_now() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 1_000);
        lag.destination_is_at(Offset(10));
        lag.left(1);
        lag.begins(2_000);
        assert_eq!(lag.reading(2_000).lag(), None, "the source may have grown meanwhile");
        lag.joined(2, &contact);
        lag.source_is_at(2, Offset(30), Offset(30), 2_100);
        assert_eq!(lag.reading(2_100).lag(), Some(20));
    }

    #[test]
    fn a_fetcher_that_ends_late_does_not_take_the_next_one_along() {
        let (lag, _) = copying();
        let contact = Arc::<Contact>::default();
        lag.joined(2, &contact);
        lag.left(1);
        lag.source_is_at(1, Offset(5), Offset(5), 20_000);
        assert_eq!(lag.reading(20_000).source, None);
        lag.source_is_at(2, Offset(10), Offset(10), 20_000);
        contact.answered(20_000);
        assert_eq!((lag.reading(20_000).source, lag.reading(20_000).silence), (Some(Offset(10)), None));
    }

    #[test]
    fn a_source_that_throttles_is_silent_only_when_its_pause_is_over() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 0);
        lag.destination_is_at(Offset(10));
        contact.throttled(90_000);
        assert_eq!(lag.reading(10_000).lag(), Some(0));
        contact.asked(60_000, 500);
        assert_eq!(
            (lag.reading(95_000).silence, lag.reading(95_000).lag()),
            (Some(Silence::Throttled), None)
        );
        assert_eq!(lag.reading(95_001).silence, Some(Silence::Source));
    }

    #[test]
    fn a_broker_that_does_not_ask_blames_itself() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 0);
        lag.destination_is_at(Offset(10));
        contact.answered(1_000);
        assert_eq!(lag.reading(11_000).silence, None);
        assert_eq!(lag.reading(11_001).silence, Some(Silence::Here));
        assert_eq!(lag.reading(11_001).lag(), None);
    }

    #[test]
    fn the_copy_was_complete_when_the_source_told_what_is_here_now() {
        let (lag, contact) = copying();
        told(&lag, &contact, 10, 1_000);
        assert_eq!(lag.reading(1_000).complete_ms, None);
        lag.destination_is_at(Offset(10));
        assert_eq!(lag.reading(1_500).complete_ms, Some(1_000));
        told(&lag, &contact, 20, 3_000);
        assert_eq!(lag.reading(3_500).complete_ms, Some(1_000));
        lag.destination_is_at(Offset(20));
        assert_eq!(lag.reading(3_500).complete_ms, Some(3_000));
        lag.refused(1);
        contact.answered(4_000);
        assert_eq!(lag.reading(4_000).complete_ms, Some(3_000), "nothing is known of it since");
    }

    #[test]
    fn an_open_transaction_holds_the_copy_back() {
        let (lag, contact) = copying();
        lag.source_is_at(1, Offset(10), Offset(6), 0);
        contact.answered(0);
        lag.destination_is_at(Offset(5));
        assert_eq!(lag.reading(0).held_back_at(), None, "there is more to copy before it");
        lag.destination_is_at(Offset(6));
        assert_eq!((lag.reading(0).held_back_at(), lag.reading(0).lag()), (Some(Offset(6)), Some(4)));
        lag.source_is_at(1, Offset(11), Offset(11), 0);
        assert_eq!(lag.reading(0).held_back_at(), None);
    }
}

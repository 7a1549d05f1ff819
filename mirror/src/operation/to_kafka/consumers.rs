//! PURE: no consumer may run during a switchover to Kafka. Its position has a leader epoch of this cluster, and perhaps
//! lacks a shift. At Kafka it would find a truncation and reset, and so skip or repeat records.

use std::collections::{BTreeMap, BTreeSet};

use common::metadata::image::TopicImage;
use common::words::some_of;
use protocol::mirror::push_state::TopicConsumers;

use super::preview::Preview;
use super::{Answers, Homeward, Question, Turn, passing};
use crate::reason::{Reason, ReasonCode, Refusal};

/// A topic without a fetch for so long has no consumer. An idle fetch of franz-go waits 5 s.
const QUIET_MS: i64 = 6_000;
/// Within this time after the check began, a fetch can still be the last one of a consumer that has stopped.
const LAST_FETCH_MS: i64 = 2_000;
const WAY_OUT: &str = "Stop them, and start them again at Kafka after the switchover. A member that was \
                       killed counts until its session time-out. With --force they go on, and can skip or \
                       repeat records";
const FOLLOW: &str = "They stop copying when this cluster truncates the pushed records. Their `kagami status` then \
                      prints the `kagami mirror change-source` that makes them follow Kafka";

/// What all brokers report about the consumers of one topic.
#[derive(Default)]
struct Reading<'a> {
    groups: BTreeSet<&'a str>,
    copies: BTreeSet<&'a str>,
    /// How long ago the newest fetch was, and its client. Only within `QUIET_MS`.
    fetch: Option<(i64, &'a str)>,
    /// A broker has not watched for `QUIET_MS` yet.
    is_early: bool,
}

impl Homeward<'_> {
    fn is_forced(&self) -> bool {
        self.operation.options.force != 0
    }

    fn readings<'b>(&self, reports: &'b [TopicConsumers]) -> Vec<(&TopicImage, Reading<'b>)> {
        let mut by_topic = BTreeMap::<_, Reading<'b>>::new();
        for part in reports {
            let reading = by_topic.entry(part.topic_id).or_default();
            reading.groups.extend(part.groups.iter().map(|group| group.as_str()));
            reading.copies.extend(part.copies.iter().map(|copy| copy.as_str()));
            match part.client_id.as_deref() {
                _ if part.quiet_ms >= QUIET_MS => {}
                Some(client) => {
                    reading.fetch = reading.fetch.into_iter().chain([(part.quiet_ms, client)]).min()
                }
                None => reading.is_early = true,
            }
        }
        let unwatched = || Reading { is_early: true, ..Reading::default() };
        self.topics().map(|topic| (topic, by_topic.remove(&topic.id.0).unwrap_or_else(unwatched))).collect()
    }

    /// `waited_ms`: since the check began.
    pub(super) fn name_consumers(&self, answers: &Answers, waited_ms: i64, preview: &mut Preview) -> Turn {
        let reports = match answers.consumers.as_ref().ok_or(super::Stop::Ask(Question::Consumers))? {
            Ok(reports) => reports,
            Err(refusal) if self.is_forced() => {
                let detail = format!("whether consumers still read from Kagami: {}", refusal.reason.detail);
                preview.warn(Reason::new(ReasonCode::NotChecked, detail));
                return Ok(());
            }
            Err(refusal) => return Err(refusal.clone().into()),
        };
        let readings = self.readings(reports);
        let copies = BTreeSet::from_iter(readings.iter().flat_map(|(_, reading)| &reading.copies));
        if !copies.is_empty() {
            preview.warn(Reason::new(ReasonCode::CopiesMustFollow, format!("{}. {FOLLOW}", some_of(copies))));
        }
        for (topic, reading) in readings {
            let (name, fails) = (&*topic.name, !self.is_forced());
            let reason = |code, detail: String| Reason::new(code, detail).of_topic(name);
            for group in &reading.groups {
                let named = reason(ReasonCode::ConsumersRun, format!("group {group} reads {name}"));
                preview.add_note(&named, fails, Some(*group));
            }
            if let Some((_, client)) = reading.fetch {
                let named = reason(ReasonCode::ConsumersRun, format!("client '{client}' fetches {name}"));
                preview.add_note(&named, fails, None);
            }
            let is_read = !reading.groups.is_empty() || reading.fetch.is_some();
            if self.is_forced() {
                if is_read {
                    let detail = format!(
                        "restart the consumers of {name} at Kafka, or they can skip or repeat records"
                    );
                    preview.warn(reason(ReasonCode::ConsumersRun, detail));
                }
            } else if is_read {
                let goes_on = !reading.groups.is_empty()
                    || reading
                        .fetch
                        .is_some_and(|(ago_ms, _)| waited_ms.saturating_sub(ago_ms) > LAST_FETCH_MS);
                let reason = reason(ReasonCode::ConsumersRun, WAY_OUT.to_owned());
                preview.obstruct(if goes_on { reason.into() } else { passing(reason) });
            } else if reading.is_early {
                let detail = "whether consumers read from Kagami. Its brokers need a few more seconds to see \
                              whether any client still fetches";
                preview.obstruct(passing(reason(ReasonCode::NotKnown, detail.to_owned())));
            }
        }
        Ok(())
    }

    /// A consumer can have started since the check.
    pub(super) fn require_no_consumers(&self, answers: &Answers) -> Turn {
        if self.is_forced() {
            return Ok(());
        }
        let readings = self.readings(super::answer(&answers.consumers, || Question::Consumers)?);
        match readings.iter().find(|(_, reading)| !reading.groups.is_empty() || reading.fetch.is_some()) {
            Some((topic, _)) => {
                let reason = Reason::new(ReasonCode::ConsumersRun, WAY_OUT).of_topic(topic.name.clone());
                Err(Refusal::from(reason).into())
            }
            None => Ok(()),
        }
    }
}

//! Completes a round of Metadata requests, until more than half of the source's brokers have answered (ADR 168).

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, timeout_at};

use super::SourceClient;
use super::witnesses::MOST_PATIENCE;
use crate::source::confirmation::Round;

/// The source chooses the addresses, so their number needs a limit.
const MOST_ASKED: usize = 1_024;

impl SourceClient {
    /// Asks these brokers too, without topics. An urgent round must not wait long for one that hangs.
    pub async fn ask_also(&self, round: &mut Round, brokers: &BTreeSet<i32>, is_urgent: bool) {
        let mut questions = FuturesUnordered::new();
        let unasked =
            round.listed().into_iter().filter(|(id, _)| brokers.contains(id) && !round.has_answer_of(*id));
        for (broker, address) in unasked.take(MOST_ASKED) {
            questions.push(async move { (broker, self.metadata_at(&address, Some(&[])).await) });
        }
        let deadline = Instant::now() + if is_urgent { self.patience() } else { MOST_PATIENCE };
        while let Ok(Some((broker, told))) = timeout_at(deadline, questions.next()).await {
            round.others.extend(told.map(|told| (broker, told)));
        }
    }

    pub async fn ask_majority(&self, round: &mut Round, topics: Option<&[Arc<str>]>) {
        let mut awaited_listings = 0;
        let (began, mut asked, mut questions) = (Instant::now(), BTreeSet::new(), FuturesUnordered::new());
        let (mut deadline, last_deadline) = (began + self.patience(), began + MOST_PATIENCE);
        loop {
            let mut unasked = round.listed();
            let lacking_listings = round.lacking_listings(unasked.len());
            let lacking = round.lacking_answers(unasked.len()).max(lacking_listings);
            if lacking == 0 {
                return;
            }
            unasked.retain(|broker, _| !round.has_answer_of(*broker) && !asked.contains(broker));
            // The lister changes from round to round, and with it the brokers that are asked first.
            let later = unasked.split_off(&round.lister.unwrap_or(0));
            let wanted =
                if deadline < last_deadline { lacking.saturating_sub(questions.len()) } else { MOST_ASKED };
            for (broker, address) in
                later.into_iter().chain(unasked).take(wanted.min(MOST_ASKED - asked.len()))
            {
                let is_listing = awaited_listings < lacking_listings;
                let topics = if is_listing { topics } else { Some(&[][..]) };
                awaited_listings += usize::from(is_listing);
                asked.insert(broker);
                questions.push(async move { (broker, is_listing, self.metadata_at(&address, topics).await) });
            }
            match timeout_at(deadline, questions.next()).await {
                Ok(Some((broker, is_listing, told))) => {
                    awaited_listings = awaited_listings.saturating_sub(usize::from(is_listing));
                    round.others.extend(told.map(|told| (broker, told)));
                }
                // The brokers that hang get substitutes.
                Err(_) if deadline < last_deadline => (deadline, awaited_listings) = (last_deadline, 0),
                Ok(None) | Err(_) => return,
            }
        }
    }
}

//! Gets the report of what a finished failover has lost, including transactions that are committed in only some of
//! their partitions (*torn*). If the cluster has stored no complete report, the command asks the brokers itself.

use std::collections::BTreeSet;

use cli_support::admin::history::{self, Command};
use cli_support::admin::metadata::brokers;
use cli_support::admin::text;
use cli_support::session::Session;
use common::client::QUICK;
use kagami_mirror::status::failover_report::claim::conclude;
use kagami_mirror::status::failover_report::facts::{Facts, add_commits, doubtful_topics, horizons};
use kagami_mirror::status::failover_report::shown::{Keeping, entry_of};
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::describe_mirrors::TopicPartitions;
use protocol::mirror::failover_report::{FailoverReport, TornPartition};

use super::FailedOver;

pub struct Account {
    pub report: FailoverReport,
    pub keeping: Keeping,
    /// Covers all chosen topics, without a limit. `None`: not known.
    pub torn: Option<Vec<TornPartition>>,
}

/// Cannot fail, because the failover is done.
pub async fn of(session: &mut Session, mirror: &str, over: &FailedOver, command: &Command) -> Account {
    let topics = &over.before.topics;
    let (keeping, stored, released) = match Box::pin(history::await_reports(session, mirror)).await {
        Ok(history) => {
            let entry = entry_of(&history.entries, command.note().id, topics, i64::MAX);
            let stored = entry.and_then(|entry| entry.failover_report.clone());
            let numbers = stored.as_ref().map(|report| report.entries.clone()).unwrap_or_default();
            let own = history.entries.iter().filter(|entry| numbers.contains(&entry.number));
            let released = own.flat_map(|entry| entry.released.iter().flatten()).map(ToString::to_string);
            (Keeping::of(entry), stored, BTreeSet::from_iter(released))
        }
        Err(_) => (Keeping::Pending, None, BTreeSet::new()),
    };
    let by_topic = over.facts.partitions.chunk_by(|one, next| one.topic == next.topic);
    let chosen = BTreeSet::from_iter(by_topic.map(|of_topic| of_topic[0].topic.clone()));
    if let Some(report) = stored.as_ref().filter(|report| released == chosen && report.more_torn == 0) {
        return Account { torn: report.torn.clone(), report: report.clone(), keeping };
    }
    let mut facts = over.facts.clone();
    Box::pin(ask_for_commits(session, &mut facts)).await;
    let torn = conclude(&facts.sync, &facts.partitions).torn;
    Account { report: stored.unwrap_or_else(|| over.before.report_of(facts)), keeping, torn }
}

/// The mirror's coordinator tells the horizon, and the leaders list the commits above it (ADR 68).
async fn ask_for_commits(session: &mut Session, facts: &mut Facts) {
    let doubtful = doubtful_topics(facts);
    if doubtful.is_empty() || session.are_controllers() {
        return;
    }
    let Ok(brokers) = brokers(session).await else { return };
    let addresses = Vec::from_iter(brokers.iter().map(|broker| format!("{}:{}", &*broker.host, broker.port)));
    let request =
        DescribeMirrorsRequest { mirror_names: Some(vec![text(&facts.mirror)]), ..Default::default() };
    let question =
        DescribeMirrorsRequest { include_horizons: true, include_led_elsewhere: true, ..request.clone() };
    let horizons = horizons(&doubtful, &told_by(session, &addresses, &question).await);
    if !horizons.is_empty() {
        let listed = told_by(session, &addresses, &DescribeMirrorsRequest { horizons, ..request }).await;
        add_commits(&mut facts.partitions, listed);
    }
}

async fn told_by(
    session: &Session,
    addresses: &[String],
    request: &DescribeMirrorsRequest,
) -> Vec<TopicPartitions> {
    let answers = session.call_each(addresses, request, QUICK).await;
    let mirrors = answers.into_iter().flatten().flat_map(|(answer, _)| answer.mirrors);
    mirrors.flat_map(|mirror| mirror.topics).collect()
}

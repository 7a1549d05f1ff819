//! The task that asks the brokers what a failover has truncated or lost, and stores that report for the operator
//! (ADR 88). It begins when the last partition is writable, so a failover never waits for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::BrokerId;
use common::process::clock::{Clock, SystemClock};
use common::process::concurrent::join_all;
use common::process::fault;
use kagami_mirror::status::failover_report::facts::{Facts, add_commits, doubtful_topics, horizons};
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::cut_detail::FAILOVER_CUTS;
use protocol::mirror::describe_mirrors::TopicPartitions;
use tokio::time::{Instant, sleep, timeout};

use super::ApiContext;
use super::cluster_report::{OWN_PRINCIPAL, first_behind, own_envelope, report_in};
use crate::control::ControllerResult;
use crate::control::mirror::sides::failover_report::{Answers, Due};

/// For a broker that has not answered, or has not heard of its release. Then its part counts as not known.
const PATIENCE: Duration = Duration::from_secs(10);
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// A look may visit each partition of a failover, so the task does not look after every commit.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

pub async fn keep_reporting(context: Arc<ApiContext>) {
    let work = async {
        let mut commits = context.listener.publisher().position();
        loop {
            let due = if context.controller.is_active() { Due::oldest(&context.image()) } else { None };
            let is_stored = match due {
                // The answers can be large, and Raft must not wait for the thread that decodes them.
                Some(due) => {
                    let reporting = report(context.clone(), due);
                    context.forwarded.run(OWN_PRINCIPAL.to_owned(), 0, reporting).await.unwrap_or(false)
                }
                None => false,
            };
            if !is_stored {
                // Either way it is time for the next look.
                let _ = timeout(LONGEST_PAUSE, commits.changed()).await;
            }
            sleep(SHORTEST_PAUSE).await;
        }
    };
    tokio::select! {
        () = context.shutdown.cancelled() => {}
        () = work => {}
    }
}

/// False: another controller is active, and makes the report.
async fn report(context: Arc<ApiContext>, due: Due) -> bool {
    fault::point("failover.report", due.mirror()).await;
    let store = due.store(&Box::pin(gather(&context, &due)).await);
    let written = context
        .controller
        .write("the report of a failover", move |op| Ok(ControllerResult::new(store(op.image), ())));
    written.await.is_ok()
}

async fn gather(context: &ApiContext, due: &Due) -> Facts {
    let mirror_names = Some(vec![due.mirror().to_owned().into()]);
    let plain = DescribeMirrorsRequest { mirror_names, ..Default::default() };
    let question = DescribeMirrorsRequest {
        include_led_elsewhere: true,
        include_cuts: FAILOVER_CUTS,
        include_horizons: true,
        include_syncs_at_failovers: true,
        ..plain.clone()
    };
    let until = Instant::now() + PATIENCE;
    // A broker takes one question at a time. The short one that confirms the failover must not queue behind this one.
    let brokers = BTreeSet::from_iter(due.image().brokers.keys().copied());
    let _ = timeout(LONGEST_PAUSE, first_behind(context, due.image(), brokers)).await;
    let (mut facts, answers) = loop {
        let (image, asked_ms) = (context.image(), SystemClock::new().now_ms());
        let alive = Vec::from_iter(image.brokers.iter().filter(|(_, one)| !one.fenced).map(|(id, _)| id.0));
        let answers = ask(context, due, &alive, question.clone()).await;
        let (facts, is_whole) = due.facts(&answers, asked_ms);
        let lacks_coordinator = answers.len() < alive.len() && facts.metadata.offsets_ms < 0;
        if (is_whole && !lacks_coordinator) || Instant::now() >= until {
            break (facts, answers);
        }
        sleep(ASK_AGAIN).await;
    };
    let horizons = horizons(&doubtful_topics(&facts), &topics_in(answers));
    if !horizons.is_empty() {
        let leaders =
            Vec::from_iter(BTreeSet::from_iter(facts.partitions.iter().filter_map(|one| one.broker)));
        let listed = ask(context, due, &leaders, DescribeMirrorsRequest { horizons, ..plain }).await;
        add_commits(&mut facts.partitions, topics_in(listed));
    }
    facts
}

fn topics_in(answers: Answers) -> Vec<TopicPartitions> {
    answers.into_iter().flat_map(|(_, mirror)| mirror.topics).collect()
}

async fn ask(context: &ApiContext, due: &Due, brokers: &[i32], question: DescribeMirrorsRequest) -> Answers {
    let envelope = own_envelope(question);
    let mut asking = Vec::new();
    for broker in brokers {
        asking.push(context.questions.ask(BrokerId(*broker), envelope.clone(), due.image().offset));
    }
    let answers = brokers.iter().zip(join_all(asking).await);
    answers.filter_map(|(broker, answer)| Some((*broker, report_in(answer?)?.mirrors.pop()?))).collect()
}

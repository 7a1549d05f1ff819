//! `kagami mirror verify`: the bytes of source and mirror compared, by the leaders of the partitions.

pub mod totals;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use cli_support::admin::gather::describe_all;
use cli_support::admin::metadata::{metadata, source_topics};
use cli_support::failure::Failure;
use cli_support::mirror::choice::MirrorChoice;
use cli_support::mirror::selection::Selection;
use cli_support::output;
use cli_support::session::Session;
use cli_support::target::ServerTarget;
use common::client::QUICK;
use common::process::concurrent::join_all;
use kagami_mirror::status::verification::{
    Compared, Comparison, Id, PAUSE, chosen, leave_out_expiring, report,
};
use kagami_report::json::VerifiedRow;
use protocol::messages::MetadataResponse;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout_at};

/// After --timeout the command waits so long for the answers of the last round.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// Compare the copied records with those of the source, byte for byte. There is no time limit unless you give
/// --timeout.
#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror verify --cluster berlin",
    "kagami mirror verify --cluster berlin --mirror dr --topic payments -o json",
))]
pub struct VerifyCommand {
    #[command(flatten)]
    target: ServerTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A topic, or a regular expression over whole topic names.
    #[arg(long, value_name = "REGEX")]
    topic: Option<String>,
}

pub async fn run(command: VerifyCommand) -> Result<(), Failure> {
    let selection = match &command.topic {
        Some(pattern) => Selection::new(std::slice::from_ref(pattern))?,
        None => Selection::all(),
    };
    let common = &command.target.common;
    let begin = Instant::now();
    let deadline = common.timeout.map(|_| begin + common.timeout());
    let mut session = command.target.session()?;
    let mirror = command.mirror.name(&mut session).await?;
    let partitions = describe_all(&mut session, Some(&mirror)).await?;
    let mut topics = selection.choose(partitions.iter().map(|partition| &*partition.topic));
    if let Some(warning) = leave_out_expiring(&partitions, &mut topics) {
        eprintln!("warning: {warning}");
    }
    let ids =
        chosen(&partitions, &topics).map_err(|why| Failure::refused(format!("mirror {mirror}: {why}")))?;
    let mut comparison = Comparison::new(ids.into_iter());
    while !comparison.is_done() {
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            cli_support::terminal::clear_progress();
            return Err(Failure::timed_out(format!(
                "{} after {} s. Give more time with --timeout (without it there is no end), or fewer topics with \
                 --topic",
                comparison.progress(),
                begin.elapsed().as_secs()
            )));
        }
        // Without a deadline there is time as long as the brokers answer. With one, the last answer comes at its end.
        session.go_on_until(deadline.unwrap_or_else(|| Instant::now() + common.timeout()) + QUICK);
        let round = round(&mut session, &mirror, &mut comparison, begin, deadline);
        match deadline {
            Some(deadline) => timeout_at(deadline + LAST_ANSWERS, round).await.unwrap_or(Ok(()))?,
            None => round.await?,
        }
        show_progress(&comparison);
    }
    cli_support::terminal::clear_progress();
    let mut results = comparison.into_results();
    // If nothing could be compared, the command fails anyway, and need not wait for the source again.
    if results.values().any(|compared| compared.failure.is_none()) {
        if deadline.is_none() {
            session.renew();
        }
        let pattern = command.topic.as_deref().unwrap_or(".*");
        let listed =
            source_topics(&mut session, &mirror, &[pattern.to_owned()]).await.unwrap_or_else(|why| {
                eprintln!("warning: {}", report::unlisted_warning(why));
                Vec::new()
            });
        for id in report::source_partitions(&listed, &topics) {
            results.entry(id).or_insert_with(Compared::only_at_source);
        }
    }
    print(results, output::is_json())
}

/// Has every leader compare for a while.
async fn round(
    session: &mut Session,
    mirror: &str,
    comparison: &mut Comparison,
    begin: Instant,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let mut slice = comparison.next_slice();
    if let Some(deadline) = deadline {
        slice = slice.min(deadline.saturating_duration_since(Instant::now())).max(PAUSE);
    }
    let known = metadata(session, None).await?;
    let requests = by_leader(&known, comparison, begin.elapsed()).into_iter().map(|(address, ids)| {
        let request = comparison.request(mirror, &ids, slice);
        (address, ids, request)
    });
    let requests: Vec<_> = requests.collect();
    let session = &*session;
    let answers = join_all(requests.into_iter().map(async |(address, ids, request)| {
        let answer = session.call_at(&address, request, slice + QUICK * 2).await;
        (address, ids, answer)
    }));
    for (address, ids, answer) in answers.await {
        if let Ok(response) = &answer {
            Failure::check(
                &format!("verify at {address}"),
                response.error_code,
                response.error_message.as_deref(),
            )?;
        }
        let answer = answer.map(|response| response.topics).map_err(|why| why.to_string());
        comparison.take(&ids, answer, begin.elapsed());
    }
    if comparison.has_failing() {
        sleep(PAUSE).await;
    }
    Ok(())
}

/// The open partitions by the address of their leader.
fn by_leader(
    known: &MetadataResponse,
    comparison: &mut Comparison,
    now: Duration,
) -> BTreeMap<String, Vec<Id>> {
    let addresses: BTreeMap<i32, String> = known
        .brokers
        .iter()
        .map(|broker| (broker.node_id.0, format!("{}:{}", &*broker.host, broker.port)))
        .collect();
    let mut leaders: BTreeMap<(&str, i32), &String> = BTreeMap::new();
    for topic in &known.topics {
        let Some(name) = &topic.name else { continue };
        for partition in &topic.partitions {
            if let Some(address) = addresses.get(&partition.leader_id.0) {
                leaders.insert((name.0.as_str(), partition.partition_index), address);
            }
        }
    }
    comparison.by_leader(|id| leaders.get(&(id.0.as_str(), id.1)).map(|address| (*address).clone()), now)
}

fn show_progress(comparison: &Comparison) {
    if std::io::stderr().is_terminal() {
        cli_support::terminal::draw_progress(&comparison.progress());
    }
}

fn print(results: BTreeMap<Id, Compared>, as_json: bool) -> Result<(), Failure> {
    let all = results.len();
    let failed = results.values().filter(|compared| compared.failure.is_some()).count();
    let differing = results.values().filter(|compared| !compared.is_equal()).count() - failed;
    if as_json {
        output::print_json(&results.iter().map(|(id, compared)| VerifiedRow::of(id, compared)).collect())?;
    } else {
        let columns =
            ["topic", "partition", "from", "to", "equal", "compacted", "differing", "missing", "result"];
        let cell = |value: &Value| {
            value.as_str().map_or_else(|| output::known(value.as_i64().unwrap_or(-1)), str::to_owned)
        };
        let table = results.iter().map(|(id, compared)| {
            let mut row = Value::from(VerifiedRow::of(id, compared));
            row["result"] = compared.verdict().into();
            columns.iter().map(|column| cell(&row[*column])).collect()
        });
        output::print_table(&columns, table.collect());
    }
    if let Some(warning) = report::retention_warning(&results) {
        eprintln!("warning: {warning}");
    }
    match (differing, failed) {
        (0, 0) => Ok(()),
        (0, _) => Err(Failure::refused(format!("{failed} of {all} partitions could not be compared"))),
        (_, 0) => Err(Failure::refused(format!("{differing} of {all} partitions differ from the source"))),
        _ => Err(Failure::refused(format!(
            "{differing} of {all} partitions differ from the source, and {failed} could not be compared"
        ))),
    }
}

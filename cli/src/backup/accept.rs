//! `kagami backup accept`: gives up what a backup holds after an incident, and objects that the store has lost.

use std::collections::BTreeSet;

use clap::Args;
use cli_backup::points::acceptances::{Acceptance, Acceptances, LostOffsets, matching};
use cli_backup::points::failures::unread;
use cli_backup::restore::account::partition_name;
use cli_backup::store::{Place, time};
use cli_support::failure::Failure;
use cli_support::terminal::{self, Consent};
use cli_support::{dry_run, output, store_name};
use common::config::remote_store::StoreConfig;
use common::metadata::tier::LossCause;
use common::topic_patterns::TopicPatterns;
use common::words::{duration_ms, quoted, some_of};
use serde_json::{Value, json};

const ANSWER: &str = "accept";

#[derive(Args)]
#[command(after_help = examples!(
    "kagami backup accept s3://bucket/paris --topic orders --dry-run",
    "kagami backup accept s3://bucket/paris --topic 'tmp-.*' --always --yes",
))]
pub struct Arguments {
    #[command(flatten)]
    place: Place,
    /// The topics with this name or pattern; may be repeated.
    #[arg(long = "topic", value_name = "REGEX", required = true)]
    topics: Vec<String>,
    /// Also accept all later wipes and deletions of these topics. The backup then holds nothing of them.
    #[arg(long)]
    always: bool,
    #[command(flatten)]
    consent: Consent,
}

pub async fn run(Arguments { place, topics, always, consent }: Arguments) -> Result<(), Failure> {
    TopicPatterns::new(&topics).map_err(|error| Failure::usage(format!("--topic: {error}")))?;
    consent.require()?;
    let (bucket, judged) = Box::pin(place.open(None)).await?;
    let (store, verdict) = (bucket.objects.store(), &judged.verdict);
    let mut lost = Box::pin(judged.lost(store, false)).await?;
    lost.extend(Box::pin(judged.lost(store, true)).await?);

    let names = verdict.incidents.iter().map(|it| &it.topic).chain(lost.iter().map(|it| &it.topic));
    let names = Vec::from_iter(names.cloned());
    let known = BTreeSet::from_iter(names.iter().map(String::as_str));
    let chosen = BTreeSet::from_iter(topics.iter().flat_map(|pattern| matching(pattern, &known)));
    // A mistyped name must not look like a success. A repetition finds its topic among the accepted ones.
    let is_unknown =
        |it: &&String| matching(it, &known).is_empty() && judged.newest.snapshot.topic(it).is_none();
    let unknown = some_of(topics.iter().filter(is_unknown).map(|it| quoted(it)));
    if !unknown.is_empty() && !always {
        return Err(Failure::refused(format!(
            "the backup has no incident and no lost object of {unknown}. Nothing was changed. To see them all, run: {}",
            output::next(format!("kagami backup check {}", place.arguments()))
        )));
    }
    lost.retain(|it| chosen.contains(it.topic.as_str()));
    let mut incidents = Vec::from_iter(verdict.open().filter(|it| chosen.contains(it.topic.as_str())));
    let deleted =
        Vec::from_iter(incidents.iter().filter(|it| it.cause == LossCause::Deleted).map(|it| it.id.0));
    incidents.extend(verdict.set_aside.iter().filter(|it| deleted.contains(&it.id.0)));

    for it in &incidents {
        println!("{}. The backup will delete its records as of {}.", it.sentence(), time(it.point_ms));
    }
    for it in &lost {
        let (name, offsets) = (partition_name(&it.topic, it.id.partition), &it.offsets);
        println!(
            "{name} has lost the offsets {} to {}. Restores will go on without them.",
            offsets.start,
            offsets.end - 1
        );
    }
    if always {
        let topics = some_of(topics.iter().map(|it| quoted(it)));
        println!(
            "After a later wipe or deletion of {topics}, the check will pass, and the backup will hold nothing."
        );
    }
    output::fields(json!({
        "incidents": Value::from_iter(incidents.iter().map(|it| place.incident_value(it))),
        "lost": Value::from_iter(lost.iter().map(|it| {
            json!({ "topic": it.topic, "partition": it.id.partition, "start": it.offsets.start, "end": it.offsets.end })
        })),
        "always": always,
    }));
    if incidents.is_empty() && lost.is_empty() && !always {
        return output::done(
            "These topics have no known loss that is not accepted yet. Nothing was changed. Damage inside an object is \
             known only after `kagami backup run --read-data`. A restore passes it with --accept-loss.",
            json!({}),
        );
    }
    let window = duration_ms(verdict.window_ms);
    println!(
        "Restore points that still have such records keep them until they leave the window of {window}."
    );
    if consent.dry_run {
        return dry_run::done("The losses can be accepted.", json!({}));
    }
    if consent.will_ask() {
        output::show_unseen();
        eprint!("Type {ANSWER} to give these records up: ");
        if terminal::read_line().await.as_deref() != Some(ANSWER) {
            return Err(Failure::refused(format!("the answer was not {ANSWER}. Nothing was changed")));
        }
    }
    let lost = lost.into_iter().map(|it| LostOffsets {
        topic_id: it.id.topic_id.0,
        partition: it.id.partition,
        offsets: it.offsets,
    });
    let acceptance = Acceptance {
        incidents: incidents.iter().map(|it| it.id).collect(),
        lost: lost.collect(),
        always: if always { topics } else { Vec::new() },
    };
    let writable = store_name::open(&StoreConfig { is_read_only: false, ..store.config().clone() });
    let key =
        acceptance.write(&writable.map_err(|it| Failure::refused(it.to_string()))?).await.map_err(unread)?;
    if !Acceptances::read(store).await.map_err(unread)?.0.contains_key(&key) {
        return Err(Failure::refused(format!(
            "the store has taken the object {key}, but does not list it yet"
        )));
    }
    let undo = if always {
        format!(" To end --always, delete the object {key} from the store.")
    } else {
        String::new()
    };
    output::done(
        &format!("Accepted. The backup acts on that after its next restore point.{undo}"),
        json!({ "object": key }),
    )
}

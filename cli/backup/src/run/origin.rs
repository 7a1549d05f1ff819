//! Decides from what the process starts, and refuses a start that could harm a backup. It only reads.

use broker_tier::points::account::Account;
use broker_tier::points::folders::owners_of;
use broker_tier::points::rebuild::choice::NoChoice;
use broker_tier::points::rebuild::{FindError, FoundPoint, find};
use broker_tier::store::StoreError;
use cli_support::failure::Failure;
use cli_support::identities::random_uuid;
use common::words::{clock, duration};

use super::believed_time::BelievedTime;
use super::claim::{self, Claim, Memory};
use super::directory::State;
use super::window::{Window, flag_value};
use super::{Job, MIRROR, refused};

pub enum Origin {
    /// A new backup.
    Nothing,
    Directory,
    /// The directory is empty, out of date or damaged, and the store has this point.
    Store {
        owner: String,
        point: i64,
        time_ms: i64,
        was_empty: bool,
    },
}

impl Origin {
    /// Also gives the state of this start, with its new claim. `is_spoiled`: the nodes could not use the directory.
    pub async fn find(
        job: &Job,
        kafka_cluster_id: &str,
        is_spoiled: bool,
    ) -> Result<(Origin, State), Failure> {
        let store = job.store.config().url.to_string();
        let unusable = |error: &dyn ToString| refused(format!("{store}: {}", error.to_string()));
        let saved = job.directory.load()?;
        if let Some(saved) = saved.as_ref().filter(|saved| saved.store != store) {
            return Err(of_another_store(job, saved));
        }
        let reading = async {
            job.store.check_key().await?;
            Claim::read(&job.store).await
        };
        let found = match reading.await {
            Ok(found) => found,
            Err(StoreError::Key(problem)) => return Err(unusable(&problem)),
            // The check names all that is wrong with the store, and not only the first refusal.
            Err(error) if error.needs_operator() => {
                let checked = Box::pin(broker_tier::store::check(&job.store)).await;
                return Err(checked.map_or_else(refused, |()| unusable(&error)));
            }
            Err(error) => return Err(unusable(&error)),
        };
        if let Some(saved) = &saved {
            require_same_kafka(job, Some(&saved.kafka_cluster_id), kafka_cluster_id)?;
            let own = &saved.claim;
            let is_own_store = match &found {
                Some(found) => found.cluster_id == own.cluster_id,
                None => !owners_of(&job.store, &own.cluster_id).await.map_err(|it| unusable(&it))?.is_empty(),
            };
            if !is_own_store {
                return Err(of_another_store(job, saved));
            }
            let successor = found.as_ref().filter(|found| own.yields_to(found));
            if successor
                .and_then(|it| it.memory.directory.as_ref())
                .is_some_and(|it| *it != job.directory.path)
            {
                return Err(continued_elsewhere(job));
            }
            if successor.is_none() && !is_spoiled {
                require_same_keep(job, own.keep_ms)?;
                // The store may have taken no writes.
                let earlier = found.as_ref().filter(|it| it.generation >= own.generation).unwrap_or(own);
                let claim = next_claim(job, Some(earlier), own.cluster_id.clone(), None)?;
                let has_shortened = own.keep_ms > job.choice.keep_ms;
                return Ok((Origin::Directory, State { claim, has_shortened, ..saved.clone() }));
            }
        }

        let point = match Box::pin(find(&job.store, None, None)).await {
            Err(FindError::Choice(NoChoice::NoPoints)) => None,
            other => Some(other.map_err(|error| unusable(&error))?),
        };
        if let Some(point) = &point {
            require_own_kind(job, point, kafka_cluster_id)?;
            require_same_keep(job, found.as_ref().and_then(|claim| claim.keep_ms))?;
        }
        let is_own = saved
            .as_ref()
            .zip(found.as_ref())
            .is_some_and(|(saved, found)| saved.claim.process == found.process);
        if (point.is_some() || found.is_some()) && !is_own {
            require_silence(job, found.as_ref()).await?;
        }
        let cluster_id = point.as_ref().map_or_else(random_uuid, |it| it.name.owner.cluster_id.to_string());
        let state = State {
            store: store.clone(),
            kafka_cluster_id: kafka_cluster_id.to_owned(),
            claim: next_claim(job, found.as_ref(), cluster_id, point.as_ref())?,
            has_shortened: found.as_ref().is_some_and(|claim| claim.keep_ms > job.choice.keep_ms),
            reported_point: point.as_ref().map(|point| point.name.offset.0),
        };
        let Some(FoundPoint { id, name, summary, .. }) = point else {
            return Ok((Origin::Nothing, state));
        };
        Ok((
            Origin::Store {
                owner: name.owner.id.to_string(),
                point: id,
                time_ms: summary.written_ms,
                was_empty: saved.is_none(),
            },
            state,
        ))
    }

    pub fn announcement(&self, job: &Job) -> String {
        let (kafka, store) = (job.kafka.bootstrap(), &job.store.config().url);
        match self {
            Origin::Nothing => {
                let warning = job.store.config().key_file.as_ref().map(|file| {
                    format!(
                        "\nThe backup is encrypted with the key in {}. If that key is lost, nobody can restore the \
                         backup. Keep a copy away from this machine, such as in a password manager, and never in the \
                         store. See docs/backup/stores.md.",
                        file.display()
                    )
                });
                format!("Beginning a backup of {kafka} in {store}.{}", warning.unwrap_or_default())
            }
            Origin::Directory => format!("Continuing the backup of {kafka} in {store}."),
            Origin::Store { time_ms, was_empty, .. } => format!(
                "The directory was {}. Continuing the backup of {kafka} in {store} from its restore point of {}.",
                if *was_empty { "empty" } else { "out of date or damaged" },
                clock(*time_ms, job.began_ms)
            ),
        }
    }
}

/// Without a claim, the newest point tells the window and the time.
fn next_claim(
    job: &Job,
    earlier: Option<&Claim>,
    cluster_id: String,
    point: Option<&FoundPoint>,
) -> Result<Claim, Failure> {
    let Memory { window, time, matched, .. } = earlier.map(|claim| claim.memory.clone()).unwrap_or_default();
    let of_point =
        point.and_then(|it| Account::of(&it.snapshot).window_ms).map(|ms| Window { ms, chosen_ms: None });
    let window = Window::choose(&job.arguments.window_wish()?, window.or(of_point))?;
    let time = time.or(point.map(|it| BelievedTime::new(it.summary.written_ms)));
    // Of a backup of 0.7.0 nothing is believed until its newest point has been read.
    let time = time.or(earlier.is_none().then(|| BelievedTime::new(job.began_ms)));
    let memory = Memory {
        window: Some(window),
        time: time.map(|time| time.at_start(job.began_ms, window.ms)),
        directory: Some(job.directory.path.clone()),
        matched,
    };
    Ok(Claim { memory, ..Claim::after(earlier, cluster_id, job.arguments.every, job.choice.keep_ms) })
}

fn of_another_store(job: &Job, saved: &State) -> Failure {
    let given = &job.store.config().url;
    let problem = match saved.store == given.to_string() {
        true => "but the store does not have that backup. Check the store's endpoint, or that its share is mounted".to_owned(),
        false => format!("and not to {given}"),
    };
    refused(format!(
        "the directory {} belongs to a backup in {}, {problem}. For another store, give an empty --directory",
        job.arguments.directory.display(),
        saved.store
    ))
}

pub fn continued_elsewhere(job: &Job) -> Failure {
    refused(format!(
        "another process has continued the backup in {}, so the directory {} is out of date. To move the backup back \
         here, stop that process, and give an empty --directory",
        job.store.config().url,
        job.arguments.directory.display()
    ))
}

fn require_same_kafka(job: &Job, known: Option<&str>, found: &str) -> Result<(), Failure> {
    let Some(known) = known.filter(|known| *known != found) else { return Ok(()) };
    Err(refused(format!(
        "{} has the backup of the Kafka cluster {known}, but {} is the cluster {found}. Nothing was changed. Back \
         this Kafka up to another prefix, with an empty --directory",
        job.store.config().url,
        job.kafka.bootstrap()
    )))
}

/// A cluster of daemons writes no claim, so nothing would tell whether it still runs.
fn require_own_kind(job: &Job, point: &FoundPoint, kafka_cluster_id: &str) -> Result<(), Failure> {
    let Some(mirror) = point.snapshot.mirrors.get(MIRROR) else {
        return Err(refused(format!(
            "{} has the restore points of a Kagami cluster, which this command cannot continue. Nothing was changed. \
             Choose another prefix",
            job.store.config().url
        )));
    };
    require_same_kafka(job, mirror.source_cluster_id.as_deref(), kafka_cluster_id)
}

fn require_same_keep(job: &Job, earlier_ms: Option<i64>) -> Result<(), Failure> {
    match earlier_ms.filter(|_| earlier_ms > job.choice.keep_ms && !job.arguments.delete_older_records) {
        Some(earlier_ms) => Err(shorter_keep(&format!("--keep {}", flag_value(earlier_ms)))),
        None => Ok(()),
    }
}

/// `earlier` is the flag of the earlier run.
pub fn shorter_keep(earlier: &str) -> Failure {
    refused(format!(
        "this backup has run with {earlier}, so it may have the only copy of older records. A shorter or missing \
         --keep would delete them. Give {earlier} again, or accept the loss with --delete-older-records"
    ))
}

async fn require_silence(job: &Job, found: Option<&Claim>) -> Result<(), Failure> {
    let (time, store) = (claim::watching_time(found), &job.store.config().url);
    if !time.is_zero() {
        eprintln!("Waiting up to {} to see whether another process still writes to {store}.", duration(time));
    }
    match claim::changes_within(&job.store, found, time).await.map_err(refused)? {
        false => Ok(()),
        true => Err(refused(format!(
            "another process is writing the backup in {store}. Nothing was changed. To move the backup to this \
             directory, stop that process first"
        ))),
    }
}

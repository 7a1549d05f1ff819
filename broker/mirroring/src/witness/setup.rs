//! Turns the witness on: a broker of the standby creates an anchor, and the source's brokers read it (W6, W13).

use std::sync::Arc;
use std::time::Duration;

use common::config::mirror::synchronous::{SyncSettings, automatic_failover_of};
use common::config::witness_store::{ENDPOINT, URL};
use common::metadata::witness::{Folder, Mode};
use common::pauses::Pauses;
use common::process::concurrent::join_all;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::step::trial;
use kagami_mirror::synchronous::witness::eligibility::refusal_of_mirror;
use protocol::ErrorCode;
use protocol::mirror::synchronous::{AnchorTrouble, ConfirmCopiesResponse, StandbyQuestion, WantedHold};
use tokio::time::timeout;
use tracing::warn;
use uuid::Uuid;

use super::error::WitnessError;
use super::questions::Line;
use crate::Mirroring;
use crate::local::MirrorController;
use crate::source::SourceClient;
use crate::synchronous::holder::{self, Failure};

/// An operator waits for the answer to a trial.
const PATIENCE: Duration = Duration::from_secs(5);
/// Each attempt writes to the bucket, so the pause doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The job of the coordinator while the mirror needs an anchor.
pub async fn run(mirroring: Arc<Mirroring>, controller: MirrorController, mirror: Arc<str>) {
    let (mut created, mut pauses) = (None, Pauses::between(FIRST_PAUSE, LONGEST_PAUSE));
    loop {
        let shared = Box::pin(attempt(&mirroring, &mirror, &mut created)).await;
        let why = match &shared {
            Ok(_) => "",
            Err(Failure::Silent(why) | Failure::Refused(_, why)) => why.as_str(),
        };
        let before =
            mirroring.lookout(&mirror, |it, _| std::mem::replace(&mut it.setup_error, why.to_owned()));
        if shared.is_err() && before != why {
            warn!(%mirror, why, "cannot set up the witness");
        }
        let request_id = mirroring.cache.image().synchronous.requests.get(&mirror).map(|request| request.id);
        if let (Ok(folder), Some(request_id)) = (shared, request_id) {
            // A report that arrives ends this job.
            let _ = controller.propose(SyncReport::Anchored { request_id, folder }.proposal(&mirror)).await;
        }
        pauses.wait().await;
    }
}

/// A new anchor ends the proof of being in sync. So it is made only if both sites would accept the witness.
async fn attempt(
    mirroring: &Mirroring,
    mirror: &Arc<str>,
    created: &mut Option<Folder>,
) -> Result<Folder, Failure> {
    let image = mirroring.cache.image();
    let settings = SyncSettings::of(&image, mirror);
    if let Some(why) = refusal_of_mirror(&image, mirror, &settings) {
        return Err(refused(why));
    }
    let client = mirroring.manager.mirrors().own_client(mirror, &image);
    // Without topics, because the status shows the refusal also to clients that may not see them.
    let hold = trial(&settings, std::iter::empty());
    match Box::pin(holder::refusal(&client, hold)).await {
        Some(reason) => Err(refused(reason.to_string())),
        None => share_anchor(mirroring, &client, created).await,
    }
}

fn refused(why: String) -> Failure {
    Failure::Refused(ErrorCode::InvalidConfig, why)
}

/// As `holder::refusal`, and it also tries a witness that the hold would turn on. One that is on already is left out,
/// because its outage must not block other changes of the mirror.
pub async fn refusal(mirroring: &Mirroring, client: &SourceClient, hold: WantedHold) -> Option<Reason> {
    let turns_on = hold.witness.as_ref().is_some_and(|wanted| wanted.mode != Mode::Off)
        && automatic_failover_of(&mirroring.cache.image(), &client.mirror) == Mode::Off;
    let of_hold = Box::pin(holder::refusal(client, hold)).await;
    if of_hold.is_some() || !turns_on {
        return of_hold;
    }
    match Box::pin(share_anchor(mirroring, client, &mut None)).await {
        Ok(_) | Err(Failure::Silent(_)) => None,
        Err(Failure::Refused(_, why)) => {
            Some(Reason::new(ReasonCode::Refused, format!("cannot turn on automatic failover: {why}")))
        }
    }
}

/// Each broker of the source that answers must read the anchor, and one must answer.
async fn share_anchor(
    mirroring: &Mirroring,
    client: &SourceClient,
    created: &mut Option<Folder>,
) -> Result<Folder, Failure> {
    let silent = || Failure::Silent("the source is unreachable".to_owned());
    let folder = match *created {
        Some(folder) => folder,
        None => {
            let new = mirroring.witness.create_anchor().await;
            *created.insert(
                new.map_err(|why| refused(format!("broker {} of this cluster: {why}", mirroring.broker)))?,
            )
        }
    };
    let listing = timeout(PATIENCE, Box::pin(client.metadata(Some(&[])))).await.map_err(|_| silent())??;
    let trial_folder = Uuid::from_u128(folder.0);
    let mut trials = Vec::new();
    for (broker, (host, port)) in listing.brokers {
        trials.push(async move {
            let question = StandbyQuestion { trial_folder, ..Default::default() };
            let line = Line::new(client, format!("{host}:{port}"));
            let response = timeout(PATIENCE, line.ask(mirroring, question)).await.ok()?.ok()?;
            Some(judge(&response, trial_folder).map_err(|why| format!("broker {broker} of the source {why}")))
        });
    }
    let verdict = join_all(trials).await.into_iter().flatten().reduce(Result::and);
    verdict.ok_or_else(silent)?.map(|()| folder).map_err(refused)
}

fn judge(response: &ConfirmCopiesResponse, folder: Uuid) -> Result<(), String> {
    let error = ErrorCode::from_peer(response.error_code);
    Err(match &response.answer {
        _ if error != ErrorCode::None => format!("refuses the mirror's user ({})", error.name()),
        None => "has not reported on its witness".to_owned(),
        Some(answer) if answer.anchored_folder == folder => return Ok(()),
        Some(answer) => match answer.trouble {
            AnchorTrouble::NoStore => {
                format!("has no witness. Set {URL} at each broker of both sites, and restart the brokers")
            }
            AnchorTrouble::NoAnchor => format!(
                "uses another witness than this cluster. Check that {URL} and {ENDPOINT} name the same bucket at \
                 both sites"
            ),
            AnchorTrouble::CreatesTwice => format!("reports that {}", WitnessError::CreatesTwice),
            AnchorTrouble::Unreachable | AnchorTrouble::None => {
                "cannot use the witness. To see why, run `kagami-broker --check` with its config file"
                    .to_owned()
            }
        },
    })
}

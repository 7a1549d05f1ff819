//! `failover --source`: an ordinary failover of each mirror of one source, all at the same time (ADR 162).

use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::mirror::selection::Selection;
use cli_support::output;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::stakes::{AtStake, Stakes};
use common::words;
use futures::future::join_all;
use kagami_mirror::sides::sources::mirrors_from;
use kagami_report::status::blocked::Blocked;
use tokio::sync::Mutex;

use super::verb::{FailoverArguments, Run, note_unknown};
use super::{blocked, pages};
use crate::mirror::several::{Outcomes, heading};

pub async fn run(arguments: &FailoverArguments, source: &str, mut session: Session) -> Result<(), Failure> {
    let (consent, here) = (arguments.consent, session.site().name().to_owned());
    let (mut runs, mut outcomes) = (Vec::new(), Outcomes::default());
    for mirror in Box::pin(choose(&mut session, source)).await? {
        let mut run = Run::new(arguments, Selection::all(), mirror, arguments.target.session()?);
        let mut accepted = None;
        if consent.dry_run || consent.will_ask() {
            heading(&run.mirror);
            note_unknown();
            match Box::pin(run.preview()).await {
                Ok(seen) if !consent.dry_run => accepted = Some(seen.stakes()),
                shown => {
                    outcomes.add(&run.mirror, shown.map(drop));
                    continue;
                }
            }
            output::take_fields();
        }
        runs.push((run, accepted));
    }
    if runs.is_empty() {
        println!("\n{}", if consent.dry_run { pages::DRY_RUN } else { "Nothing was changed." });
        return outcomes.end();
    }
    consent.ask(&mut session, ("this cluster's name", &here), (), async |_: &mut Session, ()| Ok(())).await?;
    let outcomes = Mutex::new(outcomes);
    let runs = runs.into_iter().map(|(run, accepted)| Box::pin(carry_out(run, accepted, &outcomes)));
    let found = join_all(runs).await;
    blocked::tell(&Blocked::merged(found.into_iter().flatten()), &session.site().access());
    outcomes.into_inner().end()
}

async fn choose(session: &mut Session, source: &str) -> Result<Vec<String>, Failure> {
    let (listed, site) = (list_mirrors(session).await?, session.site());
    // What is neither a cluster's name nor an address can still be a cluster id.
    let addresses = Site::parse(source, "--source").map(|source| source.bootstrap()).unwrap_or_default();
    let mut chosen = Vec::new();
    for mirror in mirrors_from(&listed, &format!("{source},{addresses}")) {
        match mirror.topic_count {
            0 => println!("Mirror {} has no topic, so it is left out.", mirror.mirror_name.as_str()),
            _ => chosen.push(mirror.mirror_name.to_string()),
        }
    }
    if chosen.is_empty() {
        return Err(Failure::refused(format!(
            "this user sees no mirror of that source with a topic. Nothing was changed. To see the source of each \
             mirror, run: {}",
            output::next(format!("kagami mirror list {}", site.flags()))
        )));
    }
    println!(
        "This user sees {} of that source: {}.",
        words::count(chosen.len(), "mirror"),
        chosen.join(", ")
    );
    Ok(chosen)
}

/// No mirror waits for another one. Only their reports take turns, so that they do not mix.
async fn carry_out(mut run: Run<'_>, accepted: Option<Stakes>, outcomes: &Mutex<Outcomes>) -> Vec<Blocked> {
    run.renew();
    let over = match Box::pin(run.start(accepted)).await {
        Ok(before) => Box::pin(run.wait(before)).await,
        Err(failure) => Err(failure),
    };
    let blocked = match &over {
        Ok(over) => run.blocked(over).await,
        Err(_) => Vec::new(),
    };
    let mut outcomes = outcomes.lock().await;
    heading(&run.mirror);
    note_unknown();
    run.renew();
    let result = match over {
        Ok(over) => {
            run.announce(&over.before);
            Box::pin(run.report(&over, &blocked)).await
        }
        Err(failure) => Err(failure),
    };
    outcomes.add(&run.mirror, result);
    blocked
}

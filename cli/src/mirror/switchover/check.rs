//! Step 1 of a switchover: all checks that can be made before the writes stop.

use cli_support::admin::configs::wire_configs;
use cli_support::admin::gather::copied_by;
use cli_support::admin::text;
use cli_support::failure::{Failure, and};
use cli_support::mirror::check::check_source;
use cli_support::session::Session;
use cli_support::terminal::Consent;
use common::words;
use kagami_mirror::operation::loss::Losses;
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::verdict::code;
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::operations::Kind;
use protocol::mirror::{AddTopicsToMirrorRequest, CommandNote, PreviewMirrorOperationRequest as Request};

use crate::mirror::older::Older;
use crate::mirror::pair::steps::{DONE_BEFORE, show_step, step_done};
use crate::mirror::pair::way_back::{WayBack, way_back};
use crate::mirror::pair::{Pair, partition_count, require_normal_mode, topic_names};
use crate::mirror::preflight::health::copy_is_healthy;
use crate::mirror::preflight::survey::{Progress, survey};
use crate::mirror::preview;
use crate::mirror::results::tell;

pub async fn check(
    pair: &mut Pair,
    progress: Progress,
    topics: &[TopicStanding],
) -> Result<WayBack, Failure> {
    let (source, _) = pair.names();
    tell!(Switchover { topics: topic_names(topics), partitions: partition_count(topics) });
    let way_back = way_back(pair).await?;
    tell!(Switchover { reverse_mirror: Some(way_back.mirror.clone()) });
    // Also a switchover that has begun must hear of a refusal now, and not in its last step.
    let configs =
        (!way_back.exists).then(|| pair.copy.site().mirror_configs_for(pair.source.site())).transpose()?;
    if progress == Progress::TakenOver {
        // The copy takes writes, so its log start may have moved since the first run.
        let older = Box::pin(check_older(pair, topics, &way_back)).await?;
        Box::pin(agree(pair, topics, &way_back, older)).await?;
    }
    if progress != Progress::NotBegun {
        step_done(1, DONE_BEFORE).await;
        return Ok(way_back);
    }
    if way_back.exists {
        require_normal_mode(&mut pair.source, &way_back.mirror).await?;
        pair.copied_back = Box::pin(copied_by(&mut pair.source, &way_back.mirror)).await?;
    }
    let checks = Box::pin(check_source(&mut pair.source, &way_back.mirror, configs.as_ref(), &[])).await?;
    let no_way_back = |failure| and(failure, &format!("So {source} could not copy back"));
    checks.verdict().map_err(no_way_back)?;
    require_state_topic(pair, &way_back, false).await.map_err(no_way_back)?;
    pair.renew();
    let way = if checks.topics.is_some() {
        " and can copy back"
    } else {
        "; whether it can copy back is not known"
    };
    let healthy = Box::pin(async {
        let lag = copy_is_healthy(pair, topics).await?;
        check_older(pair, topics, &way_back).await.map(|older| (lag, older))
    });
    let healthy = healthy.await;
    let detail = match healthy {
        Ok((mut lag, older)) => {
            if Box::pin(agree(pair, topics, &way_back, older)).await? {
                // An answer can take minutes, and the writes must not stop in vain.
                lag = Box::pin(copy_is_healthy(pair, topics)).await?;
            }
            format!("lag {}; {source} is Kagami{way}", words::count(lag, "record"))
        }
        Err(failure) => match Box::pin(survey(pair)).await {
            Ok((Progress::TakenOver | Progress::Reversed, _)) => DONE_BEFORE.to_owned(),
            _ => return Err(failure),
        },
    };
    // A broker that the source loses from now on, or has lost unnoticed, would make the creation fail in step 5.
    if !pair.arguments.dry_run {
        pair.renew();
        require_state_topic(pair, &way_back, true).await.map_err(no_way_back)?;
    }
    step_done(1, &detail).await;
    Ok(way_back)
}

/// Refuses if step 5 would delete records that retention keeps. An unknown number needs only a warning, because the
/// brokers count again in step 5.
async fn check_older(
    pair: &mut Pair,
    topics: &[TopicStanding],
    way_back: &WayBack,
) -> Result<Older, Failure> {
    let (source, copy) = pair.names();
    let request = preview_request(pair, topics, way_back)?;
    let older = count_older(&mut pair.source, &request).await?;
    pair.renew();
    tell!(Switchover { older: older.as_value() });
    older.check(&source, pair.arguments.older)?;
    if let Some(text) = older.text() {
        eprintln!("warning: in step 5 {source} deletes {text}");
    }
    if let Some(text) = older.stricter_configs() {
        eprintln!("warning: after step 5 at {source}, {text}");
    }
    if older.unknown_partitions > 0 {
        eprintln!(
            "warning: whether {copy} lacks the oldest records of {source} is not known. Step 5 checks again"
        );
    }
    Ok(older)
}

/// Asks a person about the loss that `check_older` has shown. Producers must not wait for an answer, so no caller asks while
/// both clusters refuse writes. `false`: there was no question.
async fn agree(
    pair: &mut Pair,
    topics: &[TopicStanding],
    way_back: &WayBack,
    shown: Older,
) -> Result<bool, Failure> {
    let consent = Consent { dry_run: pair.arguments.dry_run, yes: pair.arguments.yes };
    if !(pair.arguments.older.delete_older_records && shown.may_lose() && consent.will_ask()) {
        return Ok(false);
    }
    let request = preview_request(pair, topics, way_back)?;
    let look_again = async |session: &mut Session, _: Older| count_older(session, &request).await;
    let question = ("the mirror's name", pair.mirror.as_str());
    let older = consent.ask(&mut pair.source, question, shown, look_again).await?;
    tell!(Switchover { older: older.as_value() });
    // A person who accepts "not known" accepts any amount.
    pair.agreed_loss = (older.unknown_partitions == 0).then(|| Losses::of_following(&older.plan).listed());
    pair.renew();
    Ok(true)
}

fn preview_request(pair: &Pair, topics: &[TopicStanding], way_back: &WayBack) -> Result<Request, Failure> {
    let topics = topics.iter().map(|topic| (topic.name.as_str(), topic.topic_id));
    let mut request = preview::request(Kind::SwitchoverSource, &way_back.mirror, topics);
    request.consent.delete_older_records = pair.arguments.older.delete_older_records;
    request.consent.no_salvage = pair.arguments.no_salvage;
    if !way_back.exists {
        let configs = pair.copy.site().mirror_configs_for(pair.source.site())?;
        request.new_mirror = wire_configs(&way_back.filters.for_plan(configs));
    }
    Ok(request)
}

async fn count_older(source: &mut Session, request: &Request) -> Result<Older, Failure> {
    match Box::pin(preview::ask(source, request)).await {
        Ok(previewed) => {
            tell!(Switchover { plan: preview::value(request, &previewed, &source.site().access()) });
            let lacks_room =
                previewed.obstacles().filter(|one| code(&one.reason) == Some(ReasonCode::DiskFull));
            preview::require_none(request, lacks_room, &source.site().access())?;
            Ok(Older::of(&previewed.plan))
        }
        Err(Failure::Refused(_)) => Ok(Older::unknown()),
        Err(failure) => Err(failure),
    }
}

/// The source refuses an Add without topics if it cannot have `__mirror_state`. With a command, that Add creates it.
async fn require_state_topic(pair: &mut Pair, way_back: &WayBack, creates: bool) -> Result<(), Failure> {
    let (source, _) = pair.names();
    let command = if creates { pair.command.note() } else { CommandNote::default() };
    let request =
        AddTopicsToMirrorRequest { command, prepares_for: text(&way_back.mirror), ..Default::default() };
    let added = Box::pin(pair.source.change(&source, request)).await?.response;
    Failure::check(&source, added.error_code, added.error_message.as_deref())
}

pub fn show_steps(pair: &Pair, progress: Progress, topics: &[TopicStanding]) {
    let (source, copy) = pair.names();
    let (count, longest) = (words::count(topics.len(), "topic"), words::duration(pair.arguments.max_pause));
    let ends = words::count(partition_count(topics), "partition");
    let steps = [
        (Progress::Fenced, format!("{source} would refuse writes to {count}; producers wait and try again")),
        (
            Progress::Sealed,
            format!(
                "would wait up to {longest} until {copy} has all records of {ends} and the group offsets"
            ),
        ),
        (Progress::TakenOver, format!("{copy} would accept writes")),
        (Progress::Reversed, format!("{source} would copy from {copy}")),
    ];
    for (number, (done_at, detail)) in (2..).zip(steps) {
        if progress >= done_at {
            show_step(number, "ok", DONE_BEFORE)
        } else {
            show_step(number, "-", &detail)
        }
    }
    println!("Nothing was changed. To switch over: {}", pair.again());
}

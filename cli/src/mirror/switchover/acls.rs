//! The mirror copies ACLs only at intervals, and stops at the take-over. So a switchover asks for one more round.

use common::switchover::Side;
use protocol::mirror::DescribeDrainRequest;
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::describe_mirrors::AclReport;
use tokio::time::Instant;

use super::configs::LAST_LOOK;
use super::pair::{Pair, Stop, pause_since};
use crate::failure::Failure;
use crate::{terminal, words};

#[derive(Debug)]
enum Verdict {
    Done,
    /// Waiting would not help, or would take the whole delay of a deletion.
    Warn(String),
    Wait(String),
}

/// Only a round that began in the last `passed_ms` counts.
fn judge(told: Option<&AclReport>, passed_ms: i64) -> Verdict {
    let Some(told) = told else { return Verdict::Wait("no broker has told of the ACLs".to_owned()) };
    let is_new = (0..passed_ms).contains(&told.tried_ms_ago);
    match (told.obstacle.as_deref(), &told.round) {
        _ if told.is_off => Verdict::Done,
        // Many sources have no authorizer, or do not show their ACLs to the mirror.
        (Some(why), None) if is_new => Verdict::Warn(format!("the mirror copies no ACLs: {why}")),
        (Some(why), _) => Verdict::Wait(format!("the mirror has not copied the newest ACLs: {why}")),
        (None, Some(round)) if is_new && round.left_for_later == 0 => match round.to_delete {
            0 => Verdict::Done,
            count => {
                let names: String = round.named_to_delete.iter().map(|acl| format!("\n  {acl}")).collect();
                Verdict::Warn(format!(
                    "the source has deleted {} that the copy still has. After the switchover the mirror deletes no \
                     ACL there, so use `kagami acl remove` at the new source{names}",
                    words::count(count, "ACL")
                ))
            }
        },
        (None, _) => Verdict::Wait("the mirror has not copied the newest ACLs".to_owned()),
    }
}

/// Says why the copy may lack ACLs that the source had at `since`. `None`: the switchover may go on.
pub async fn hindrance(
    pair: &mut Pair,
    topics: &[TopicStanding],
    since: Instant,
) -> Result<Option<String>, Stop> {
    let passed_ms = since.elapsed().as_millis() as i64;
    let request = DescribeDrainRequest { hurry_acls: true, ..Default::default() };
    let answers = Box::pin(pair.ask_brokers(Side::Copy, request)).await?;
    match judge(answers.iter().find_map(|answer| answer.acls.as_ref()), passed_ms) {
        Verdict::Wait(why) => return Box::pin(pair.require_copying(topics)).await.map(|()| Some(why)),
        Verdict::Warn(warning) if pair.acl_warning.as_ref() != Some(&warning) => {
            terminal::clear_progress();
            eprintln!("warning: {warning}");
            pair.acl_warning = Some(warning);
        }
        Verdict::Warn(_) | Verdict::Done => {}
    }
    Ok(None)
}

/// Waits while the source has no fence.
pub async fn await_round(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Failure> {
    let (since, mut progress) = (Instant::now(), terminal::Progress::begin());
    while let Some(why) = hindrance(pair, topics, since).await? {
        if pair.copy.time_left() < LAST_LOOK {
            return Err(Failure::timed_out(format!(
                "{why}. Nothing was changed. Remove the cause, or set mirror.acl.include=NONE on the mirror. Then: {}",
                pair.again()
            )));
        }
        progress.show(&why);
        pause_since(since).await;
    }
    terminal::clear_progress();
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_mirrors::AclRound;

    use super::*;

    #[test]
    fn a_switchover_waits_for_a_new_round_unless_the_mirror_copies_no_acls() {
        let round =
            |to_delete, left_for_later| Some(AclRound { to_delete, left_for_later, ..Default::default() });
        for (is_off, tried_ms_ago, obstacle, round, expected) in [
            (true, -1, Some("no authorizer"), None, "Done"),
            (false, -1, None, None, "Wait"),
            (false, -1, Some("no partition"), None, "Wait"),
            (false, 99, None, round(0, 0), "Done"),
            (false, 100, None, round(0, 0), "Wait"),
            (false, 99, None, round(0, 1), "Wait"),
            (false, 99, None, round(1, 0), "Warn"),
            (false, 99, Some("no right"), None, "Warn"),
            (false, 99, Some("no answer"), round(0, 0), "Wait"),
        ] {
            let told = AclReport { is_off, tried_ms_ago, obstacle: obstacle.map(Into::into), round };
            let verdict = format!("{:?}", judge(Some(&told), 100));
            assert!(verdict.starts_with(expected), "{told:?}: {verdict}");
        }
        assert!(matches!(judge(None, 100), Verdict::Wait(_)));
    }
}

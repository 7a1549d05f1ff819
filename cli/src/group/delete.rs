//! `kagami group delete`: shows consumer groups, and deletes them with their offsets after a confirmation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use cli_support::admin::configs::of_all_mirrors;
use cli_support::admin::gather::describe_all;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use cli_support::terminal::Consent;
use cli_support::{dry_run, output};
use common::config::HostPort;
use common::config::mirror::MirrorGroups;
use common::words;
use kagami_mirror::status::group_survey::Survey;
use protocol::ErrorCode;
use protocol::messages::{DeleteGroupsRequest, FindCoordinatorRequest, GroupId};
use serde_json::json;
use tokio::time::sleep;

use super::{require_group, show, survey};

const TRY_AGAIN: Duration = Duration::from_millis(200);

#[derive(Args)]
#[command(after_help = examples!(
    "kagami group delete billing --cluster berlin --dry-run",
    "kagami group delete --cluster berlin --group test-1 --group test-2",
))]
pub struct Arguments {
    #[command(flatten)]
    target: ServerTarget,
    /// The ids of the groups.
    #[arg(value_name = "GROUP", required_unless_present = "group_flags")]
    groups: Vec<String>,
    /// The same as GROUP, as in Kafka's tools; may be repeated.
    #[arg(long = "group", value_name = "GROUP")]
    group_flags: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

/// The groups that would be deleted, by id.
struct Preview(BTreeMap<String, Survey>);

impl Preview {
    /// Fails if one group cannot be deleted, so that a mistyped list deletes nothing.
    async fn look(session: &mut Session, ids: &BTreeSet<String>) -> Result<Preview, Failure> {
        let mut groups = BTreeMap::new();
        for id in ids {
            let seen = Box::pin(survey(session, None, None, Some(id))).await;
            if let Some(warning) = seen.here.warning() {
                eprintln!("warning: {warning}");
            }
            require_group(&seen, id)?;
            if let Some(members @ [_, ..]) = seen.here.members(id) {
                let describe = format!(
                    "kagami group describe {} {}",
                    session.site().flags(),
                    words::flag("--group", id)
                );
                return Err(Failure::refused(format!(
                    "group {} has {}. Nothing was changed. Stop its consumers first. To see them, run: {}",
                    show::name(id),
                    words::count(members.len(), "member"),
                    output::next(describe)
                )));
            }
            groups.insert(id.clone(), seen);
        }
        Ok(Preview(groups))
    }

    fn show(&self) {
        for (id, seen) in &self.0 {
            let group = format!("Group {} at {}", show::name(id), seen.here.name);
            match seen.here.offsets(id).map(|_| show::partition_rows(seen, id)) {
                None => println!("{group}: its offsets are not known."),
                Some(rows) if rows.is_empty() => println!("{group} has no offset that this user may see."),
                Some(rows) => println!("{group}:\n{}", output::table(show::partition_headings(seen), rows)),
            }
        }
        println!("A deletion saves no copy. Consumers without offsets begin at their auto.offset.reset.");
    }
}

impl AtStake for Preview {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for (id, seen) in &self.0 {
            let (name, offsets) = (show::name(id), seen.here.offsets(id));
            if offsets.is_none() {
                stakes.fact(format!("the offsets of {name} are not known"));
            }
            for (topic, partitions) in offsets.into_iter().flatten() {
                for (index, offset) in partitions {
                    stakes.fact(format!("{name} now has the offset {offset} in {topic}-{index}"));
                }
            }
        }
        stakes
    }
}

pub async fn run(Arguments { target, groups, group_flags, consent }: Arguments) -> Result<(), Failure> {
    let ids = BTreeSet::from_iter(groups.into_iter().chain(group_flags));
    output::fields(json!({ "groups": ids, "deleted": [] }));
    let mut session = target.session()?;
    let preview = Preview::look(&mut session, &ids).await?;
    preview.show();
    Box::pin(tell_of_mirrors(&mut session, &ids)).await;
    if consent.dry_run {
        return dry_run::done(&format!("{} would be deleted.", words::count(ids.len(), "group")), json!({}));
    }
    // The id of a group may be empty, or impossible to type.
    let cluster = session.site().name().to_owned();
    let look_again = async |session: &mut Session, _| Preview::look(session, &ids).await;
    consent.ask(&mut session, ("this cluster's name", &cluster), preview, look_again).await?;
    let mut deleted = Vec::new();
    for id in &ids {
        let list = format!("kagami group list {}", session.site().flags());
        delete(&mut session, id).await.map_err(|failure| failure.may_still_happen(&list))?;
        deleted.push(id);
        output::done(&format!("Deleted group {}.", show::name(id)), json!({ "deleted": deleted }))?;
    }
    Ok(())
}

async fn tell_of_mirrors(session: &mut Session, ids: &BTreeSet<String>) {
    for (mirror, configs) in of_all_mirrors(session).await {
        let Ok(groups) = MirrorGroups::from_values(&configs) else { continue };
        let copied = words::some_of(
            ids.iter().filter(|id| !groups.is_off() && groups.is_chosen(id)).map(|id| show::name(id)),
        );
        if !copied.is_empty()
            && describe_all(session, Some(&mirror)).await.is_ok_and(|all| all.iter().any(|one| !one.writable))
        {
            println!(
                "Mirror {mirror} copies the offsets of {copied} again if its source has them. To prevent that, delete \
                 them at the source first, or use mirror.groups.exclude."
            );
        }
    }
    session.renew();
}

async fn delete(session: &mut Session, id: &str) -> Result<(), Failure> {
    let what = format!("group {}", show::name(id));
    loop {
        let found =
            session.call(FindCoordinatorRequest::default().with_coordinator_keys(vec![text(id)])).await?;
        let coordinator = found.coordinators.first().ok_or_else(|| Failure::not_told(&what))?;
        let answer = match coordinator.error_code {
            0 => {
                let port = u16::try_from(coordinator.port).unwrap_or_default();
                let address = HostPort::new(coordinator.host.to_string(), port).to_string();
                let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(id))]);
                let response = session.call_at(&address, request, session.time_left()).await;
                response.and_then(|told| {
                    Ok(told.results.first().ok_or_else(|| Failure::not_told(&what))?.error_code)
                })
            }
            code => Ok(code),
        };
        let obstacle = match answer.map(ErrorCode::from_peer) {
            // The preview has seen the group, so a try whose answer was lost may have deleted it.
            Ok(ErrorCode::None | ErrorCode::GroupIdNotFound) => return Ok(()),
            Ok(code) if code.retriable() => Failure::words(&what, code.code(), None),
            Ok(code) => return Err(Failure::code(&what, code.code(), None)),
            Err(failure) => failure.to_string(),
        };
        if session.time_left() <= TRY_AGAIN {
            return Err(Failure::timed_out(obstacle));
        }
        session.tell(&obstacle);
        sleep(TRY_AGAIN).await;
    }
}

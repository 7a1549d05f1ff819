//! `kagami group`: the consumer groups of a cluster beside those of its mirror's source. A *survey* has their members,
//! offsets and lag at both clusters. It shows whether each group has *arrived*, that is, moved here after a failover.

mod delete;
pub mod show;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_support::admin::configs::visible_configs;
use cli_support::admin::gather::{MirrorLook, look_at_visible};
use cli_support::admin::metadata::all_topics;
use cli_support::failure::Failure;
use cli_support::mirror::choice::{MirrorChoice, list_mirrors};
use cli_support::output;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::target::ServerTarget;
use common::client::{Dialer, QUICK, Timeouts};
use kagami_mirror::status::group_survey::client::{self as groups, Dialled};
use kagami_mirror::status::group_survey::{Side, Survey, released};
use kagami_report::json;
use protocol::ApiKey;
use protocol::mirror::cut_detail::NO_CUTS;
use tokio::time::Instant;

use crate::remote::restore_groups;
use crate::status::known_source;

#[derive(Subcommand)]
pub enum GroupCommand {
    /// Show the members, offset and lag of each group, at this cluster and at the source. After a failover, also show
    /// which groups have arrived, which means that their consumers use this cluster.
    #[command(after_help = examples!(
        "kagami group list --cluster berlin",
        "kagami group list --cluster berlin --mirror dr --not-arrived",
    ))]
    List {
        #[command(flatten)]
        sides: Sides,
        /// Show only the groups that are not known to have arrived since the failover.
        #[arg(long)]
        not_arrived: bool,
    },
    /// Show the members of one group, and its offset and lag in each partition, at this cluster and at the source.
    #[command(after_help = examples!(
        "kagami group describe billing --cluster berlin",
        "kagami group describe billing --cluster berlin --from paris -o json",
    ))]
    Describe {
        /// The id of the group.
        #[arg(required_unless_present = "group_flag")]
        group: Option<String>,
        /// The same as GROUP, as in Kafka's tools.
        #[arg(long = "group", value_name = "GROUP", conflicts_with = "group")]
        group_flag: Option<String>,
        #[command(flatten)]
        sides: Sides,
    },
    /// Delete groups that have no members, with their offsets. On a terminal the command shows the offsets, and asks
    /// first. A mirror copies a group again as long as its source has that group.
    Delete(delete::Arguments),
    /// Commit the group offsets that a restore point has saved. Groups that have members are skipped.
    Restore(restore_groups::Arguments),
}

#[derive(Args)]
pub struct Sides {
    #[command(flatten)]
    target: ServerTarget,
    /// The mirror; may be left out if the cluster has only one.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// The source [default: the cluster whose file names a broker of the mirror's source].
    #[arg(long, value_name = "NAME|HOST:PORT")]
    from: Option<String>,
    /// Client properties for the source.
    #[arg(long, value_name = "FILE", requires = "from")]
    from_config: Option<PathBuf>,
}

/// The other side of a survey, or why nobody can ask it.
pub struct Source {
    pub name: String,
    pub session: Result<Session, Failure>,
}

impl Source {
    /// The address that a mirror tells is never dialled: only a cluster file says how to reach the source.
    pub fn without_file() -> Source {
        let session = Err(Failure::refused("no cluster file names one of its brokers, or several do"));
        Source { name: "the source".to_owned(), session }
    }

    async fn side(self, only: Option<&str>, cluster_id: Option<&str>) -> Side {
        match self.session {
            Ok(mut session) => side(&mut session, only, cluster_id).await,
            Err(why) => Side::unknown(&self.name, why.to_string()),
        }
    }
}

/// `only`: one group in place of all. `cluster_id`: the cluster that must answer.
async fn side(session: &mut Session, only: Option<&str>, cluster_id: Option<&str>) -> Side {
    let name = session.site().name().to_owned();
    match Box::pin(ask_brokers(session, only, cluster_id)).await {
        Ok(side) => Side { name, ..side },
        Err(why) => Side::unknown(&name, why.to_string()),
    }
}

async fn ask_brokers(
    session: &mut Session,
    only: Option<&str>,
    cluster_id: Option<&str>,
) -> Result<Side, Failure> {
    // After a failover the source is most often dead, and must not use up the whole time.
    let deadline = session.deadline();
    session.go_on_until(deadline.min(Instant::now() + QUICK));
    let metadata = all_topics(session).await;
    session.go_on_until(deadline);
    let metadata = metadata?;
    if cluster_id.is_some() && cluster_id != metadata.cluster_id.as_deref() {
        return Err(Failure::refused("that cluster is not the source of the mirror"));
    }
    let timeouts = Timeouts { connect: QUICK, request: QUICK };
    let dialer = Dialer { security: session.site().security()?, timeouts, ..Dialer::new("kagami") };
    Ok(groups::side(&Dialled::new(dialer), &metadata, only, deadline).await)
}

/// A mirror as a survey needs it.
pub struct Mirrored {
    pub look: MirrorLook,
    /// Says that the user may not see some topics.
    hidden: Option<String>,
    /// They matter only after a failover. Empty also if the user may not see them.
    configs: BTreeMap<String, String>,
}

impl Mirrored {
    pub async fn look(session: &mut Session, mirror: &str) -> Result<Mirrored, Failure> {
        let (look, hidden) = look_at_visible(session, mirror, NO_CUTS).await?;
        let mut configs = BTreeMap::new();
        if look.partitions.iter().any(|one| one.writable) {
            let stored = Box::pin(visible_configs(session, mirror)).await.ok().flatten().unwrap_or_default();
            configs.extend(stored.into_iter().filter_map(|(key, value)| Some((key, value?))));
        }
        Ok(Mirrored { look, hidden, configs })
    }
}

/// Asks both sides at once. `only`: one group in place of all.
pub async fn survey(
    session: &mut Session,
    mirror: Option<&Mirrored>,
    source: Option<Source>,
    only: Option<&str>,
) -> Survey {
    let source_id = mirror.and_then(|mirror| mirror.look.head.source_cluster_id.as_deref());
    let of_source = async move {
        match source {
            Some(source) => Some(source.side(only, source_id).await),
            None => None,
        }
    };
    let (mut here, source) = tokio::join!(side(session, only, None), of_source);
    here.troubles.extend(mirror.and_then(|mirror| mirror.hidden.clone()));
    match mirror {
        Some(mirror) => Survey::of(here, source, released(&mirror.look.partitions), &mirror.configs),
        None => Survey::of(here, source, BTreeMap::new(), &BTreeMap::new()),
    }
}

impl Sides {
    /// Apache Kafka has no mirrors.
    async fn mirror(&self, session: &mut Session) -> Result<Option<Mirrored>, Failure> {
        let has_none = match list_mirrors(session).await {
            Err(_) if session.lacks(ApiKey::ListMirrors) => true,
            listed => listed?.is_empty(),
        };
        if has_none && self.mirror.is_none() {
            return Ok(None);
        }
        let name = MirrorChoice::of(self.mirror.clone()).name(session).await?;
        Mirrored::look(session, &name).await.map(Some)
    }

    async fn survey(&self, only: Option<&str>) -> Result<Survey, Failure> {
        let named = self.from.as_deref().map(|from| Site::parse(from, "--from")).transpose()?;
        let named = named.map(|site| site.with_client_file(self.from_config.as_deref()));
        let mut session = self.target.session()?;
        let mirror = Box::pin(self.mirror(&mut session)).await?;
        let source = match named.or_else(|| known_source(&mirror.as_ref()?.look.head)) {
            Some(site) => {
                Some(Source { name: site.name().to_owned(), session: site.session(session.time_left()) })
            }
            None => mirror.is_some().then(Source::without_file),
        };
        let survey = Box::pin(survey(&mut session, mirror.as_ref(), source, only)).await;
        survey.sides().filter_map(Side::warning).for_each(|warning| eprintln!("warning: {warning}"));
        Ok(survey)
    }
}

pub async fn run(command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::List { sides, not_arrived } => list(&sides.survey(None).await?, not_arrived),
        GroupCommand::Delete(arguments) => delete::run(arguments).await,
        GroupCommand::Restore(arguments) => restore_groups::run(arguments).await,
        GroupCommand::Describe { group, group_flag, sides } => {
            let group = group.or(group_flag).ok_or_else(|| Failure::usage("give the id of a group"))?;
            describe(&sides.survey(Some(&group)).await?, &group)
        }
    }
}

fn list(survey: &Survey, not_arrived: bool) -> Result<(), Failure> {
    let (here, has_failed_over) = (&survey.here.name, survey.has_failed_over());
    let Some(rows) = survey.listed(not_arrived) else {
        return Err(Failure::refused(format!("--not-arrived: no topic has failed over to {here}")));
    };
    let rows = rows.into_iter();
    if output::is_json() {
        output::print_json(&rows.map(|(arrival, id)| json::GroupRow::of(survey, *arrival, id)).collect())?;
    } else {
        let first: &[&str] = if has_failed_over { &["group", "arrived"] } else { &["group"] };
        let rows = rows.map(|(arrival, id)| {
            let arrival = has_failed_over.then(|| show::arrival_word(*arrival).to_owned());
            [show::name(id)].into_iter().chain(arrival).chain(show::figures(survey, id)).collect()
        });
        output::print_table(&[first, show::figure_headings(survey)].concat(), rows.collect());
        if let Some(summary) = show::summary(survey) {
            println!("{summary}");
        }
    }
    if survey.here.is_whole { Ok(()) } else { Err(Failure::refused(format!("{here} may have more groups"))) }
}

fn require_group(Survey { here, .. }: &Survey, id: &str) -> Result<(), Failure> {
    let (cluster, name) = (&here.name, show::name(id));
    match here.has(id) {
        Some(true) => Ok(()),
        Some(false) => Err(Failure::refused(format!("{cluster} has no group {name} that this user may see"))),
        None => Err(Failure::refused(format!("it is not known whether {cluster} has a group {name}"))),
    }
}

fn describe(survey: &Survey, id: &str) -> Result<(), Failure> {
    let name = show::name(id);
    if survey.rows.is_empty() {
        return require_group(survey, id);
    }
    if output::is_json() {
        output::print_json(&json::OneGroup::of(survey, id).into())?;
    } else {
        println!("Group {name}\n{}", show::sentences(survey, id).join("\n"));
        let tables = [
            (show::partition_headings(survey), show::partition_rows(survey, id)),
            (&show::MEMBER_HEADINGS[..], show::member_rows(survey, id)),
        ];
        for (headings, rows) in tables.into_iter().filter(|(_, rows)| !rows.is_empty()) {
            println!("\n{}", output::table(headings, rows));
        }
    }
    // A group that only the source has is no failure.
    if survey.here.is_whole { Ok(()) } else { require_group(survey, id) }
}

//! `kagami mirror failback`: the old source is back, and becomes a copy of the cluster that took over.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use cli_support::admin::gather::{MirrorLook, look_with_verdict};
use cli_support::admin::metadata::all_topics;
use cli_support::arguments::key_values;
use cli_support::failure::{Failure, and};
use cli_support::mirror::choice::{NameArgument, copies_from, list_mirrors};
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::target::{FromTarget, ServerTarget};
use cli_support::terminal::Consent;
use cli_support::{interrupt, output};
use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns};
use common::words;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::sides::direction::Force;
use kagami_mirror::sides::pairs::guard::not_production;
use protocol::ApiKey;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::list_mirrors::ListedMirror;
use uuid::Uuid;

use super::direction::Sides;
use super::pairs::{OtherCluster, Totals, default_name};
use super::{MayCut, Rejoin};
use crate::mirror::history_order::direction::Past;
use crate::mirror::older::OlderConsent;
use crate::mirror::reverse::Filters;
use crate::mirror::round_trip::{self, Failback};
use crate::mirror::swapped::{Given, Verb};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror failback --cluster paris --from berlin --dry-run",
    "kagami mirror failback --cluster paris --from berlin --topic 'orders-.*' --yes"
))]
pub struct FailbackArguments {
    #[command(flatten)]
    target: ServerTarget,
    #[command(flatten)]
    from: FromTarget,
    #[command(flatten)]
    argument: NameArgument,
    /// The reverse mirror at the old source [default: the cluster chooses one for each mirror that has failed over. A
    /// single new one is called from-NAME].
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// A topic of the other cluster, or a regular expression over whole names; may be repeated [default: the topics
    /// that the other cluster has copied from the old source].
    #[arg(long, value_name = "REGEX", num_args = 1..)]
    topic: Vec<String>,
    /// A config of the mirror, if this command creates the mirror; may be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE")]
    configs: Vec<String>,
    /// Truncate records even if a broker cannot save them to salvage files first.
    #[arg(long)]
    no_salvage: bool,
    #[command(flatten)]
    older: OlderConsent,
    /// Go on even if this cluster seems to be the one that took over, which suggests the wrong direction. To Apache
    /// Kafka: also push records that are so old that Kafka may append them twice.
    #[arg(long)]
    force: bool,
    /// To Apache Kafka: write no filler records for gaps in the offsets. The records after a gap then get lower offsets
    /// at Kafka.
    #[arg(long)]
    no_padding: bool,
    /// To Apache Kafka: stop pushing records. Kafka keeps those that it has received.
    #[arg(long, conflicts_with_all = ["topic", "configs", "no_padding", "force"])]
    cancel: bool,
    #[command(flatten)]
    consent: Consent,
}

/// What Metadata tells of a cluster.
struct Contents {
    cluster_id: String,
    topics: BTreeMap<String, Uuid>,
}

async fn contents(session: &mut Session) -> Result<Contents, Failure> {
    let response = all_topics(session).await?;
    let cluster_id =
        response.cluster_id.as_deref().ok_or_else(|| Failure::not_told("the cluster id"))?.to_owned();
    let topics = response.topics.iter().filter(|topic| !topic.is_internal);
    let topics = topics.filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic.topic_id)));
    Ok(Contents { cluster_id, topics: topics.collect() })
}

pub async fn run(arguments: FailbackArguments) -> Result<(), Failure> {
    let FailbackArguments {
        target,
        from,
        argument,
        mirror,
        topic,
        configs,
        no_salvage,
        older,
        force,
        no_padding,
        cancel,
        consent,
    } = arguments;
    let mirror = argument.name.or(mirror);
    let (site, from, configs) = (target.site()?, from.site()?, key_values(&configs)?);
    let selection = (!topic.is_empty()).then(|| Selection::new(&topic)).transpose()?;
    let (mut here, mut there) = (target.session()?, from.session(target.common.timeout())?);
    let given = Given::new(Verb::FailbackToKafka, &site, &from, mirror.clone()).with("--cancel", cancel);
    if cancel {
        let result = Box::pin(round_trip::cancel_push(&mut here, &mut there, mirror, consent.dry_run)).await;
        return given.explain(result).await;
    }
    consent.require()?;
    interrupt::last_line("interrupted. Nothing was changed".to_owned());
    if round_trip::is_kafka(&mut here).await? {
        let configs = configs.into_iter().collect();
        let failback = Failback { mirror, selection, configs, no_padding, no_salvage, force, consent };
        return Box::pin(failback.run(&mut here, &mut there)).await;
    }
    if no_padding {
        return Err(Failure::usage("--no-padding is only for a failback to Apache Kafka"));
    }
    let (ours, theirs) = (contents(&mut here).await?, contents(&mut there).await?);
    if ours.cluster_id == theirs.cluster_id {
        return Err(Failure::refused("--from names this cluster. Name the cluster that took over"));
    }
    let mirrors = list_mirrors(&mut here).await?;
    let their_past = match Box::pin(Past::read(&mut there, &ours.cluster_id, force)).await {
        // With --topic the other cluster may be Apache Kafka. Only --force passes over any other failure.
        Err(Failure::Refused(why)) if selection.is_some() && (force || there.lacks(ApiKey::ListMirrors)) => {
            eprintln!("warning: the mirrors of {} are not known: {why}", from.name());
            Past::default()
        }
        past => given.explain(past).await?,
    };
    let names = || theirs.topics.keys().map(String::as_str);
    if let Some(selection) = &selection {
        selection.require_matches(names(), &format!("of {}", from.name()))?;
    }
    let selected = selection.map(|selection| selection.choose(names()));
    let other = OtherCluster { site: &from, id: &theirs.cluster_id, mirrors: &their_past.mirrors };
    let pairs = Box::pin(other.pairs(&mut here, selected.as_ref(), mirror.as_deref(), force)).await?;
    let (is_all, are_several) = (selected.is_none(), pairs.len() > 1);
    if force && is_all && are_several {
        return Err(other.choose_one(&pairs, "--force must not hit one that you did not mean"));
    }
    let (mut parts, is_unnamed, has_pairs) = (Vec::new(), mirror.is_none(), !pairs.is_empty());
    for pair in pairs {
        parts.push((Some(pair.first), mirror.clone().or(Some(pair.reverse)), pair.topics));
    }
    if parts.is_empty() {
        let topics = match selected {
            Some(selected) => selected,
            None => their_past.reopened(&Box::pin(Past::read(&mut here, &theirs.cluster_id, force)).await?),
        };
        parts.push((None, mirror, topics));
    }
    let clusters = Clusters {
        site: &site,
        from: &from,
        ours: &ours,
        theirs: &theirs,
        mirrors: &mirrors,
        their_past: &their_past,
    };
    let configs = configs.into_iter().collect();
    let flags = Flags { configs: &configs, is_all, are_several, no_salvage, older, force, consent };
    let (mut totals, mut failures) = (Totals::default(), Vec::new());
    for (first, name, topics) in parts {
        let name = mirror_name(name, &mirrors, &from, &theirs.cluster_id)?;
        if let Some(first) = first.filter(|_| are_several) {
            println!(
                "\nMirror {} of {}, with the reverse mirror {name}:",
                first.head.mirror_name.as_str(),
                from.name()
            );
            here.renew();
            there.renew();
        }
        let sessions = (&mut here, &mut there);
        match Box::pin(fail_back_pair(clusters, flags, sessions, (first, &name), topics, &mut totals)).await {
            // One team's obstacle must not leave the other teams without a copy.
            Err(Failure::Refused(why)) if are_several => {
                failures.push(Failure::Refused(format!("mirror {name}: {why}")))
            }
            Err(failure) => {
                failures.insert(0, failure);
                break;
            }
            Ok(()) => {}
        }
    }
    if are_several {
        totals.tell(consent.dry_run, failures.is_empty());
    }
    if is_all && is_unnamed && failures.is_empty() && has_pairs {
        return Box::pin(other.require_none_deleted(&mut here)).await;
    }
    failures.into_iter().reduce(|first, next| and(first, &next.to_string())).map_or(Ok(()), Err)
}

#[derive(Clone, Copy)]
struct Clusters<'a> {
    site: &'a Site,
    from: &'a Site,
    ours: &'a Contents,
    theirs: &'a Contents,
    /// Of this cluster.
    mirrors: &'a [ListedMirror],
    their_past: &'a Past,
}

#[derive(Clone, Copy)]
struct Flags<'a> {
    configs: &'a BTreeMap<String, String>,
    /// No `--topic` was given.
    is_all: bool,
    /// The command fails back more than one pair.
    are_several: bool,
    no_salvage: bool,
    older: OlderConsent,
    force: bool,
    consent: Consent,
}

/// `first` is the mirror of the other cluster, and `name` its reverse mirror.
async fn fail_back_pair(
    Clusters { site, from, ours, theirs, mirrors, their_past }: Clusters<'_>,
    Flags { configs, is_all, are_several, no_salvage, older, force, consent }: Flags<'_>,
    (here, there): (&mut Session, &mut Session),
    (first, name): (Option<&MirrorLook>, &str),
    topics: BTreeSet<String>,
    totals: &mut Totals,
) -> Result<(), Failure> {
    if let Some(first) = first {
        if is_all {
            require_failed_over(first, from.name())?;
        }
        // The cluster refuses too, but only once the reverse mirror exists.
        let look = Box::pin(look_with_verdict(there, &first.head.mirror_name, NO_CUTS)).await;
        if !force && look.is_ok_and(|look| look.verdict.with_code(ReasonCode::Detached).next().is_some()) {
            return Err(Failure::refused(format!(
                "{} with --force",
                not_production(&first.head.mirror_name)
            )));
        }
    }
    let exists = mirrors.iter().any(|mirror| *mirror.mirror_name == *name);
    let new_configs: BTreeMap<String, String> = if exists {
        BTreeMap::new()
    } else {
        from.mirror_configs_for(site)?.into_iter().chain(configs.clone()).collect()
    };
    let mut sides = Sides {
        here,
        topics_here: ours.topics.keys().map(String::as_str).collect(),
        there,
        their_cluster_id: &theirs.cluster_id,
        their_past,
    };
    let force =
        if force { Force::Always } else { Box::pin(sides.check(name, &new_configs, &topics)).await? };
    check_ids(&topics, ours, theirs, from.name())?;
    let filters = match first {
        Some(look) => Filters::of(there, &look.head.mirror_name).await?,
        None => Filters::default(),
    };
    let (mut patterns, mut arriving) = (BTreeMap::new(), BTreeSet::new());
    if is_all {
        patterns = filters.patterns(&new_configs);
        let new =
            theirs.topics.keys().filter(|name| !ours.topics.contains_key(*name) && !topics.contains(*name));
        arriving = tell_of_new_topics(new.collect(), &patterns, from.name());
    }
    let topics = topics.into_iter().collect();
    let mut rejoin = Rejoin {
        patterns,
        arriving,
        no_salvage,
        older,
        filters,
        force,
        ..Rejoin::new(name, topics, MayCut::WhatTheSourceLacks)
    };
    if exists {
        rejoin.filters.compare(here, name).await?;
        if !configs.is_empty() {
            eprintln!("warning: mirror {name} exists, so --config has no effect. Use `kagami mirror alter`");
        }
    } else {
        rejoin.configs = new_configs;
        rejoin.filters.announce(name, &rejoin.configs);
    }
    rejoin.filters.tell_of_waiting(from.name());
    rejoin.run_and_count(totals, here, from.name(), consent, ("this cluster's name", site.name())).await?;
    if !consent.dry_run {
        let has_others = are_several || mirrors.iter().any(|mirror| *mirror.mirror_name != *name);
        let choice = if has_others { format!(" --mirror {name}") } else { String::new() };
        let home =
            output::next(format!("kagami mirror switchover {} {}{choice}", site.flags(), from.as_from()));
        println!("Production still runs at {}. To move it back: {home}", from.name());
    }
    Ok(())
}

/// Gives those that fit the patterns.
fn tell_of_new_topics(
    new: Vec<&String>,
    patterns: &BTreeMap<String, String>,
    other: &str,
) -> BTreeSet<String> {
    let list = |key: &str| patterns.get(key).map_or("", String::as_str);
    let compiled = StandingPatterns::parse(list(INCLUDE), list(EXCLUDE));
    let (fitting, others): (Vec<&String>, Vec<&String>) =
        new.into_iter().partition(|name| compiled.as_ref().is_some_and(|patterns| patterns.fits(name)));
    if !fitting.is_empty() {
        let names = words::some_of(fitting.iter().copied());
        println!(
            "Only {other} has these topics, and a reverse mirror with the same patterns copies them: {names}"
        );
    }
    if !others.is_empty() {
        let names = words::some_of(others);
        println!(
            "Only {other} has these topics, and only --topic or a pattern of the mirror copies them: {names}"
        );
    }
    fitting.into_iter().cloned().collect()
}

fn require_failed_over(mirror: &MirrorLook, other: &str) -> Result<(), Failure> {
    let read_only: BTreeSet<_> =
        mirror.partitions.iter().filter(|one| !one.writable).map(|one| &one.topic).collect();
    if read_only.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "these topics are still read-only at {other}: {}. A failback is only for topics that were failed over. Nothing \
         was changed. Choose such topics with --topic",
        words::some_of(read_only)
    )))
}

fn check_ids(
    topics: &BTreeSet<String>,
    ours: &Contents,
    theirs: &Contents,
    other: &str,
) -> Result<(), Failure> {
    if topics.is_empty() {
        return Err(Failure::refused(format!(
            "found no topic to fail back. Name topics of {other} with --topic"
        )));
    }
    let differs =
        |name: &&String| ours.topics.get(*name).is_some_and(|id| theirs.topics.get(*name) != Some(id));
    match words::some_of(topics.iter().filter(differs)) {
        names if names.is_empty() => Ok(()),
        names => Err(Failure::refused(format!(
            "these topics have other topic ids in this cluster than at {other}: {names}. They only share their names, \
             so Kagami never merges them. Nothing was changed. Choose the other topics with --topic. If \
             production runs at {other}, keep its topics. To copy them, first read the records that you still need \
             in this cluster, and then delete the topics in this cluster"
        ))),
    }
}

pub fn mirror_name(
    given: Option<String>,
    mirrors: &[ListedMirror],
    from: &Site,
    source_id: &str,
) -> Result<String, Failure> {
    let leads_there = |mirror: &&ListedMirror| copies_from(mirror, source_id, from);
    let fitting: Vec<&str> = mirrors.iter().filter(leads_there).map(|mirror| &*mirror.mirror_name).collect();
    let name = match (given, &fitting[..]) {
        (Some(name), _) => name,
        (None, [only]) => (*only).to_owned(),
        (None, []) => default_name(from),
        (None, several) => {
            let (names, from) = (several.join(", "), from.name());
            return Err(Failure::usage(format!(
                "the mirrors {names} copy from {from}. Choose with --mirror"
            )));
        }
    };
    // Before its first contact a mirror may know the same cluster by other addresses.
    let has_source =
        |mirror: &ListedMirror| *mirror.mirror_name == *name && mirror.source_cluster_id.is_some();
    if mirrors.iter().any(has_source) && !fitting.contains(&&*name) {
        return Err(Failure::refused(format!(
            "mirror {name} has another source. Give a new name with --mirror"
        )));
    }
    Ok(name)
}

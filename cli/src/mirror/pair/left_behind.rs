//! Warns of the topics that a switchover does not move, and that therefore stay at the old source.

use std::collections::BTreeSet;

use cli_support::admin::configs::configs_of;
use cli_support::admin::gather::{copied_by, describe_with_reports, look_at};
use cli_support::admin::metadata::topic_names_at;
use cli_support::failure::Failure;
use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns};
use common::words;
use kagami_mirror::topics::partitions::DescribedPartition;
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::cut_detail::NO_CUTS;

use super::{PEER_PATIENCE, Pair, topic_names};
use crate::mirror::results::tell;

/// Cannot fail, because the switchover is done. `way_back` is the mirror with which the old source copies.
pub async fn warn(pair: &mut Pair, moved: &[TopicStanding], way_back: Option<&str>) {
    pair.go_on_for(PEER_PATIENCE * 3);
    if let Err(failure) = Box::pin(look(pair, moved, way_back)).await {
        eprintln!(
            "warning: whether new topics stay at {} is not known: {failure}",
            pair.source.site().name()
        );
    }
}

async fn look(pair: &mut Pair, moved: &[TopicStanding], way_back: Option<&str>) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let mut at_copy = BTreeSet::from_iter(topic_names(moved));
    let names = topic_names_at(&mut pair.source).await?;
    if let Some(mirror) = way_back {
        at_copy.extend(copied_by(&mut pair.source, mirror).await?);
    }
    let staying: Vec<String> = names.into_iter().filter(|name| !at_copy.contains(name)).collect();
    tell!(Switchover { topics_that_stay: staying.clone() });
    let copied = copied_by(&mut pair.copy, &pair.mirror).await?;
    let (copies, mut others): (Vec<_>, Vec<_>) = staying.iter().partition(|name| copied.contains(*name));
    others.retain(|name| !pair.known_to_stay.contains(*name));
    if !copies.is_empty() {
        eprintln!(
            "warning: the mirror has got these topics during the switchover, so they stay at {source} and are \
             read-only at {copy}: {}. To move them: {}",
            words::some_of(copies),
            pair.again()
        );
    }
    if !others.is_empty() {
        eprintln!(
            "warning: the mirror does not copy these topics, so they stay at {source}: {}. To move a topic: kagami \
             mirror add {} --mirror {} --topic NAME --wait. Then run the switchover again",
            words::some_of(others),
            pair.copy.site().flags(),
            pair.mirror
        );
    }
    Ok(())
}

/// A topic that was failed over does not simply stay at the source: clients can write to it at the copy too.
fn warnings_of_staying(
    staying: &[String],
    at_copy: &[DescribedPartition],
    source: &str,
    copy: &str,
) -> Vec<String> {
    let writable: BTreeSet<&str> =
        at_copy.iter().filter(|one| one.writable).map(|one| one.topic.as_str()).collect();
    let (failed_over, others): (Vec<&String>, Vec<&String>) =
        staying.iter().partition(|name| writable.contains(name.as_str()));
    // A pattern can add a topic after the command has chosen its topics.
    let in_mirror: BTreeSet<&str> = at_copy.iter().map(|one| one.topic.as_str()).collect();
    let (copied, others): (Vec<&String>, Vec<&String>) =
        others.into_iter().partition(|name| in_mirror.contains(name.as_str()));
    let mut warnings = Vec::new();
    if !others.is_empty() {
        let names = words::some_of(others);
        warnings.push(format!("the mirror does not copy these topics, so they stay at {source}: {names}"));
    }
    if !copied.is_empty() {
        let names = words::some_of(copied);
        warnings.push(format!(
            "the mirror has these topics, but this switchover does not move them. They stay at {source}: {names}"
        ));
    }
    if !failed_over.is_empty() {
        let names = words::some_of(failed_over);
        warnings.push(format!(
            "these topics were failed over, so both {source} and {copy} take writes for them. The switchover does \
             not change that: {names}"
        ));
    }
    warnings
}

/// The patterns whose topics the clusters add to this switchover by themselves.
async fn covered_patterns(pair: &mut Pair) -> Result<Option<StandingPatterns>, Failure> {
    let covers = !pair.arguments.writers_stopped
        && Box::pin(look_at(&mut pair.copy, &pair.mirror, NO_CUTS)).await?.head.patterns_active;
    if !covers {
        return Ok(None);
    }
    let configs = configs_of(&mut pair.copy, &pair.mirror).await?.unwrap_or_default();
    let value = |key: &str| configs.get(key).and_then(Option::as_deref).unwrap_or_default().trim();
    Ok(StandingPatterns::parse(value(INCLUDE), value(EXCLUDE)))
}

pub async fn warn_of_what_stays(pair: &mut Pair, moved: &BTreeSet<String>) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let mut staying = topic_names_at(&mut pair.source).await?;
    staying.retain(|name| !moved.contains(name) && !pair.copied_back.contains(name));
    // Before the partitions, so that a copy that arrives between the two questions is not taken for another topic.
    let at_copy = BTreeSet::from_iter(topic_names_at(&mut pair.copy).await?);
    let (partitions, reports) = describe_with_reports(&mut pair.copy, Some(&pair.mirror)).await?;
    if let Some(patterns) = Box::pin(covered_patterns(pair)).await? {
        // Only the end of the switchover knows whether a new topic has moved, and names it if it has not.
        let copies = BTreeSet::from_iter(partitions.iter().filter(|one| !one.writable).map(|one| &one.topic));
        staying.retain(|name| !patterns.fits(name) || (at_copy.contains(name) && !copies.contains(name)));
    }
    for warning in warnings_of_staying(&staying, &partitions, &source, &copy) {
        eprintln!("warning: {warning}");
    }
    let left_alone = reports.group_offsets.into_values().flat_map(|offsets| offsets.left_alone);
    let groups: Vec<String> = left_alone
        .filter(|group| group.cause.as_str() != "excluded")
        .map(|group| group.group_id.to_string())
        .collect();
    if !groups.is_empty() {
        eprintln!(
            "warning: these groups are in use at {copy}, and keep their offsets there: {}",
            words::some_of(&groups)
        );
    }
    tell!(Switchover { topics_that_stay: staying.clone(), groups_left_alone: groups });
    pair.known_to_stay.extend(staying);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_the_mirror_has_just_got_is_not_called_uncopied() {
        let at_copy = [DescribedPartition { topic: "new".to_owned(), ..Default::default() }];
        let told = warnings_of_staying(&["new".to_owned()], &at_copy, "paris", "berlin");
        assert!(told.len() == 1 && told[0].starts_with("the mirror has these topics"), "{told:?}");
    }

    #[test]
    fn a_topic_that_was_failed_over_gets_its_own_warning() {
        let at_copy = [DescribedPartition { topic: "a".to_owned(), writable: true, ..Default::default() }];
        let told = warnings_of_staying(&["a", "local"].map(str::to_owned), &at_copy, "paris", "berlin");
        assert!(told[0].ends_with("stay at paris: local"), "{told:?}");
        assert!(told[1].contains("both paris and berlin") && told[1].ends_with(": a"), "{told:?}");
    }
}

//! Finds out whether the operator has swapped the two clusters of a verb, and prints the right command. This is only
//! advice. The checks that refuse a wrong direction are in the cluster.

use std::time::Duration;

use cli_support::admin::gather::look_at;
use cli_support::admin::metadata::cluster_id;
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::output;
use cli_support::session::Session;
use cli_support::site::{CLIENT_ID, Site};
use common::words;
use protocol::ApiKey;
use protocol::mirror::cut_detail::NO_CUTS;
use tokio::time::timeout;

use super::pair::SwitchoverArguments;

/// A lost site must not delay the refusal for long.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub enum Verb {
    Switchover,
    /// Between two Kagami clusters, the check of the direction gives this advice.
    FailbackToKafka,
    ChangeSource,
}

/// A command as the operator has given it.
pub struct Given {
    verb: Verb,
    target: Site,
    from: Site,
    mirror: Option<String>,
    /// The flags that decide what the verb does, each after a space.
    flags: String,
}

impl Given {
    pub fn new(verb: Verb, target: &Site, from: &Site, mirror: Option<String>) -> Given {
        Given { verb, target: target.clone(), from: from.clone(), mirror, flags: String::new() }
    }

    pub fn switchover(arguments: &SwitchoverArguments, target: &Site, from: &Site) -> Given {
        Given::new(Verb::Switchover, target, from, arguments.choice.given())
            .with("--cancel", arguments.cancel)
            .with("--writers-stopped", arguments.writers_stopped)
            .with("--move-clients", arguments.move_clients)
    }

    pub fn with(mut self, flag: &str, is_given: bool) -> Given {
        if is_given {
            self.flags += &format!(" {flag}");
        }
        self
    }

    /// Not for a switchover that has passed its checks, because it swaps the roles itself.
    pub async fn explain<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        match result {
            Err(Failure::Refused(why)) => Err(Failure::Refused(why + &Box::pin(self.advice()).await)),
            other => other,
        }
    }

    /// A swapped switchover can look like the repetition of one that has ended, and a repetition must succeed.
    pub async fn warn(&self) {
        let advice = Box::pin(self.advice()).await;
        if !advice.is_empty() {
            let (copy, production) = (self.from.name(), self.target.name());
            eprintln!(
                "warning: {copy} is a copy of {production} already, so production does not move.{advice}"
            );
        }
    }

    /// Empty unless both clusters answer, and only the other direction fits them.
    async fn advice(&self) -> String {
        let (Some(target), Some(from)) = tokio::join!(look(&self.target), look(&self.from)) else {
            return String::new();
        };
        let mut mirrors = if_swapped(self.verb, &target, &from);
        if let Some(given) = self.mirror.as_deref().filter(|given| mirrors.contains(given)) {
            mirrors = vec![given];
        }
        let verb = match self.verb {
            Verb::Switchover => "switchover",
            Verb::FailbackToKafka => "failback",
            Verb::ChangeSource => "change-source",
        };
        let sites = format!("{} {}", self.from.flags(), self.target.as_from());
        let line =
            |mirror| advice(&format!("{verb} {sites} {}{}", words::flag("--mirror", mirror), self.flags));
        mirrors.into_iter().map(line).collect()
    }
}

/// `arguments` follow `kagami mirror`.
fn advice(arguments: &str) -> String {
    let command = output::next(format!("kagami mirror {arguments} --dry-run"));
    format!("\n  If you have swapped the clusters, check the other direction: {command}")
}

/// For a `create` at Apache Kafka. Between two Kagami clusters, both directions are valid.
pub async fn advice_to_create(kafka: &Site, source: &Site, mirror: &str, topics: &[String]) -> String {
    if look(source).await.is_none_or(|cluster| cluster.is_kafka) {
        return String::new();
    }
    let mut flags = vec![words::flag("--mirror", mirror), words::flag("--source", &kafka.reference())];
    flags.extend(kafka.access().client_file.map(|path| words::flag("--mirror-config", &path)));
    flags.extend(topics.iter().map(|topic| words::flag("--topic", topic)));
    advice(&format!("create {} {}", source.flags(), flags.join(" ")))
}

struct Cluster {
    id: String,
    is_kafka: bool,
    mirrors: Vec<Mirror>,
}

struct Mirror {
    name: String,
    source_id: String,
    /// A drill counts, because production stays at the source.
    copies: bool,
    has_taken_over: bool,
    pushes: bool,
}

async fn look(site: &Site) -> Option<Cluster> {
    let asking = async {
        let mut session = Session::new(site, PATIENCE, CLIENT_ID).ok()?;
        let id = cluster_id(&mut session).await.ok()?.to_string();
        let is_kafka = session.lacks(ApiKey::ListMirrors);
        let listed = if is_kafka { Vec::new() } else { list_mirrors(&mut session).await.ok()? };
        let mut mirrors = Vec::new();
        for mirror in listed {
            let seen = look_at(&mut session, &mirror.mirror_name, NO_CUTS).await.ok()?;
            let is_in_drill = seen.head.drill.is_some();
            mirrors.push(Mirror {
                name: mirror.mirror_name.to_string(),
                source_id: mirror.source_cluster_id.unwrap_or_default().to_string(),
                copies: is_in_drill || seen.partitions.iter().any(|one| !one.writable && one.push.is_none()),
                has_taken_over: !is_in_drill && seen.partitions.iter().any(|one| one.writable),
                pushes: seen.partitions.iter().any(|one| one.push.is_some()),
            });
        }
        Some(Cluster { id, is_kafka, mirrors })
    };
    timeout(PATIENCE, Box::pin(asking)).await.ok()?
}

/// The mirrors that fit the swapped command, if none fits the given one.
fn if_swapped<'a>(verb: Verb, target: &'a Cluster, from: &'a Cluster) -> Vec<&'a str> {
    if fitting(verb, target, from).is_empty() { fitting(verb, from, target) } else { Vec::new() }
}

fn fitting<'a>(verb: Verb, target: &'a Cluster, from: &'a Cluster) -> Vec<&'a str> {
    let took_over_from = |id: &str| from.mirrors.iter().any(|one| one.has_taken_over && one.source_id == id);
    // Kafka has no mirrors, so those of the other cluster do its work.
    let owner = if target.is_kafka { from } else { target };
    let fits = |mirror: &&Mirror| match (verb, target.is_kafka) {
        (Verb::Switchover, false) => mirror.copies && mirror.source_id == from.id,
        (Verb::Switchover, true) => mirror.pushes && mirror.source_id == target.id,
        (Verb::FailbackToKafka, true) => mirror.has_taken_over && mirror.source_id == target.id,
        (Verb::ChangeSource, false) => mirror.copies && took_over_from(&mirror.source_id),
        (Verb::FailbackToKafka, false) | (Verb::ChangeSource, true) => false,
    };
    owner.mirrors.iter().filter(fits).map(|mirror| mirror.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From a text such as `berlin copies paris`. The mirror has the name of its cluster.
    fn cluster(text: &str) -> Cluster {
        let words = Vec::from_iter(text.split(' '));
        let mirrors = words[1..].chunks(2).map(|pair| Mirror {
            name: words[0].to_owned(),
            source_id: pair[1].to_owned(),
            copies: pair[0] == "copies",
            has_taken_over: pair[0] != "copies",
            pushes: pair[0] == "pushes",
        });
        Cluster { id: words[0].to_owned(), is_kafka: words[0] == "kafka", mirrors: mirrors.collect() }
    }

    #[test]
    fn clusters_count_as_swapped_only_if_the_other_direction_alone_fits() {
        for (verb, target, from, expected) in [
            (Verb::Switchover, "paris", "berlin copies paris", "berlin"),
            (Verb::Switchover, "kafka", "berlin copies kafka", "berlin"),
            (Verb::Switchover, "berlin pushes kafka", "kafka", "berlin"),
            (Verb::Switchover, "kafka", "berlin replaced kafka", ""),
            (Verb::Switchover, "paris", "berlin copies rome", ""),
            (Verb::Switchover, "paris copies berlin", "berlin copies paris", ""),
            (Verb::FailbackToKafka, "berlin replaced kafka", "kafka", "berlin"),
            (Verb::FailbackToKafka, "berlin copies kafka", "kafka", ""),
            (Verb::ChangeSource, "berlin replaced paris", "rome copies paris", "rome"),
            (Verb::ChangeSource, "berlin copies paris", "rome copies paris", ""),
        ] {
            let (one, other) = (cluster(target), cluster(from));
            assert_eq!(if_swapped(verb, &one, &other).concat(), expected, "{target}, {from}");
            assert!(if_swapped(verb, &other, &one).is_empty(), "{from}, {target}");
        }
    }
}

//! Prints each problem of the running backup once, and says when it has ended.

use std::collections::BTreeMap;

use cli_support::admin::observe::Observer;
use cli_support::failure::Failure;
use kagami_mirror::reason::bearing::{Bearing, Lack, Place};
use kagami_mirror::reason::sentences::for_backup;

use super::nodes::Nodes;
use super::{Job, PATIENCE};

struct Problem {
    words: String,
    details: Vec<String>,
    bearing: Bearing,
}

pub struct Problems {
    observer: Observer,
    is_without_acls: bool,
    /// By their codes, because the words of a problem can have a number that changes.
    found: BTreeMap<String, Problem>,
    /// The words of each printed problem.
    printed: BTreeMap<String, String>,
}

/// The status advises a standby's operator, and this process has none. `None`: it does not print such a problem.
fn advice(bearing: Bearing) -> Option<&'static str> {
    Some(match bearing {
        Bearing::OnlyForFailover | Bearing::Harmless | Bearing::Renews(_) => return None,
        Bearing::Hinders(Place::Kafka) | Bearing::Marks(Lack::Records) => {
            "check Kafka, the network link and the file of --from. The backup tries again by itself."
        }
        Bearing::Hinders(Place::Store) => {
            "check the store. If it is full, add space, or shrink the backup with --delete-older-records and either \
             --exclude, a shorter --window or a shorter --keep."
        }
        Bearing::Hinders(Place::Directory) => {
            "check the disk of --directory. With an empty directory, the backup continues from the store."
        }
        Bearing::Marks(Lack::Topic | Lack::Unmatched | Lack::Configs) => {
            "a topic that was created again returns by itself. Otherwise give the backup's user READ and DESCRIBE_CONFIGS \
             on the topics, or leave them out with --exclude."
        }
        Bearing::Marks(Lack::Acls) => {
            "give the backup's user DESCRIBE on the cluster. If Kafka's ACLs cannot be read, add --no-acls."
        }
        Bearing::Marks(Lack::GroupOffsets) => "give the backup's user DESCRIBE on the groups.",
        Bearing::Damage => "the backup uploads what it can again, and `kagami backup check` names the rest.",
    })
}

impl Problems {
    pub fn new(job: &Job, nodes: &Nodes) -> Result<Problems, Failure> {
        Ok(Problems {
            observer: Observer::new(&nodes.site, PATIENCE)?,
            is_without_acls: job.arguments.no_acls,
            found: BTreeMap::new(),
            printed: BTreeMap::new(),
        })
    }

    pub fn exist(&self) -> bool {
        !self.found.is_empty()
    }

    pub fn has(&self, bearing: Bearing) -> bool {
        self.found.values().any(|problem| problem.bearing == bearing)
    }

    /// `failure` is that of the process's own last step. A problem is printed when two looks in a row have found it.
    pub async fn look(&mut self, nodes: &Nodes, failure: Option<&Failure>) {
        let mut found = BTreeMap::new();
        let mut add = |code: &str, words: &str, details: Vec<String>, bearing| {
            let new = || Problem { words: words.to_owned(), details: Vec::new(), bearing };
            found.entry(code.to_owned()).or_insert_with(new).details.extend(details);
        };
        for finding in Box::pin(self.observer.look(&|_| None)).await.findings() {
            let bearing = Bearing::of(&finding.code);
            let counts = finding.severity.needs_attention() || matches!(bearing, Bearing::Marks(_));
            if counts
                && advice(bearing).is_some()
                && !(self.is_without_acls && bearing == Bearing::Marks(Lack::Acls))
            {
                add(&finding.code, &finding.problem, finding.detail_lines(), bearing);
            }
        }
        let (facts, store) =
            (nodes.cluster.broker.points().facts().unwrap_or_default(), Bearing::Hinders(Place::Store));
        let own = [
            ("no restore point can be written", facts.point_trouble, store),
            (
                "a step of the backup has failed, and will be repeated",
                failure.map(Failure::to_string),
                Bearing::Harmless,
            ),
        ];
        for (words, why, bearing) in own {
            why.into_iter().for_each(|why| add(words, words, vec![why], bearing));
        }
        for (_, words) in self.printed.iter().filter(|(code, _)| !found.contains_key(*code)) {
            eprintln!("No longer a problem: {words}.");
        }
        self.printed.retain(|code, _| found.contains_key(code));
        let before = std::mem::replace(&mut self.found, found);
        self.print(|code| before.contains_key(code));
    }

    /// Prints those of the last look that are due and not printed yet.
    pub fn print(&mut self, is_due: impl Fn(&str) -> bool) {
        for (code, Problem { words, details, bearing }) in &self.found {
            if is_due(code) && !self.printed.contains_key(code) {
                let details = details.iter().map(|line| for_backup(line)).filter(|line| !line.is_empty());
                let lines = details.map(|line| format!("\n  - {line}"));
                let fix = advice(*bearing).map(|advice| format!("\n  Fix: {advice}"));
                eprintln!("warning: {words}.{}", String::from_iter(lines.chain(fix)));
                self.printed.insert(code.clone(), words.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Args;
    use kagami_mirror::reason::ReasonCode;

    use super::*;

    #[test]
    fn each_reason_that_the_process_prints_advises_only_its_own_flags_and_commands() {
        let run = super::super::Arguments::augment_args(clap::Command::new("run"));
        for code in ReasonCode::ALL {
            let Some(advice) = advice(code.bearing()) else { continue };
            let text = format!("{} {advice}", code.row().problem);
            for flag in text.split([' ', ',', '.']).filter_map(|word| word.strip_prefix("--")) {
                assert!(run.get_arguments().any(|it| it.get_long() == Some(flag)), "{code:?}: {text}");
            }
            let text = text.replace("kagami backup ", "");
            assert!(
                ["kagami ", "mirror.", "failover", "fail over"].iter().all(|it| !text.contains(it)),
                "{code:?}: {text}"
            );
        }
    }

    #[test]
    fn a_detail_keeps_its_cause_and_loses_the_advice_for_a_cluster() {
        let detail = "orders: offset 7 is old; the topic's name in mirror.start.skip.old.format helps. Run `kagami status`";
        assert_eq!(for_backup(detail), "orders: offset 7 is old");
    }
}

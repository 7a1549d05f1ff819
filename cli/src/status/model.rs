//! PURE: how a cluster stands at one moment. `kagami status` and the console show the same value.

use super::advice;
use super::cluster::ClusterFacts;
use super::mirror::MirrorStatus;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Good,
    /// Worth knowing, but nobody must act.
    Note,
    Warning,
    Bad,
}

impl Tone {
    pub fn needs_person(self) -> bool {
        self >= Tone::Warning
    }
}

/// A cluster in sentences, and in commands.
#[derive(Clone, Debug)]
pub struct Names {
    pub name: String,
    pub flags: String,
}

/// A command to type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Next {
    pub command: String,
    pub why: String,
}

impl Next {
    pub fn new(arguments: String, why: &str) -> Next {
        Next { command: format!("kagami {arguments}"), why: why.to_owned() }
    }

    pub fn runbook(name: &str) -> Next {
        Next::new(format!("runbook {name}"), "all steps")
    }
}

#[derive(Clone, Debug)]
pub struct Finding {
    pub tone: Tone,
    pub text: String,
    pub next: Vec<Next>,
}

impl Finding {
    pub fn new(tone: Tone, text: String) -> Finding {
        Finding { tone, text, next: Vec::new() }
    }

    pub fn then(mut self, next: Next) -> Finding {
        self.next.push(next);
        self
    }
}

#[derive(Clone, Debug)]
pub struct Status {
    pub names: Names,
    pub at_ms: i64,
    /// `None`: no node has told of the cluster.
    pub facts: Option<ClusterFacts>,
    /// The summary in that case.
    pub without_facts: &'static str,
    pub findings: Vec<Finding>,
    pub mirrors: Vec<MirrorStatus>,
}

impl Status {
    pub fn of(
        names: Names,
        at_ms: i64,
        facts: ClusterFacts,
        mirrors: Vec<MirrorStatus>,
        fences: Vec<Finding>,
    ) -> Status {
        let findings = [fences, facts.findings(&names, at_ms)].concat();
        Status { names, at_ms, facts: Some(facts), without_facts: "", findings, mirrors }
    }

    pub fn unreachable(names: Names, at_ms: i64, why: &str) -> Status {
        let text = format!("Nothing is known of its nodes, partitions and mirrors: {why}.");
        let findings = vec![Finding::new(Tone::Bad, text)];
        Status {
            names,
            at_ms,
            facts: None,
            without_facts: "NO BROKER ANSWERS",
            findings,
            mirrors: Vec::new(),
        }
    }

    pub fn summary(&self) -> Vec<String> {
        self.facts.as_ref().map_or_else(|| vec![self.without_facts.to_owned()], ClusterFacts::summary)
    }

    /// Without the mirrors.
    pub fn tone(&self) -> Tone {
        self.findings.iter().map(|finding| finding.tone).max().unwrap_or(Tone::Good)
    }

    pub fn is_healthy(&self) -> bool {
        let mut tones = self.mirrors.iter().map(|mirror| mirror.tone()).chain([self.tone()]);
        !tones.any(Tone::needs_person)
    }

    pub fn next(&self) -> Vec<Next> {
        let of_cluster = self.findings.iter().flat_map(|finding| finding.next.clone());
        let mut all: Vec<Next> = Vec::new();
        for next in of_cluster.chain(self.mirrors.iter().flat_map(|mirror| advice::next(mirror, &self.names)))
        {
            if all.iter().all(|earlier| earlier.command != next.command) {
                all.push(next);
            }
        }
        all
    }
}

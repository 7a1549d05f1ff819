//! PURE: the lines of the audit log. They have Kafka's form, because operators have programs that read them.

use std::collections::BTreeMap;
use std::fmt;

use super::{Asker, Operation, Resource, Rule};
use crate::ids::BrokerId;

const WINDOW_MS: u128 = 1_000;
/// Beyond this number of different lines in one second, each line is written at once.
const MOST_REMEMBERED: usize = 1_024;
/// For one principal in one second. Without this limit, a request with many names could fill the disk.
const MOST_NAMED_DENIALS: usize = 256;
/// Stands for the names beyond that limit.
const OTHER_NAMES: &str = "(others)";
/// A client chooses the names in its requests.
const LONGEST_NAME: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Denied,
    Allowed,
    /// The check only decides what a list shows, or another right can replace this right.
    Quiet,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    pub kind: Kind,
    /// The broker that sent the request on.
    pub broker: Option<BrokerId>,
    principal: String,
    /// The text between the principal and the name of the resource.
    event: String,
    name: String,
    api: &'static str,
    rule: String,
}

struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().take(LONGEST_NAME).try_for_each(|letter| match letter.is_control() {
            true => write!(formatter, "{}", letter.escape_default()),
            false => write!(formatter, "{letter}"),
        })
    }
}

impl Line {
    pub fn new(
        kind: Kind,
        asker: Asker<'_>,
        broker: Option<BrokerId>,
        api: &'static str,
        operation: Operation,
        resource: Resource<'_>,
        rule: Rule<'_>,
    ) -> Line {
        let (resource_type, name) = resource.parts();
        let event = format!(
            "is {} operation = {} from host = {} on resource = {resource_type:?}",
            if rule.allows() { "Allowed" } else { "Denied" },
            operation.name(),
            asker.address.to_canonical(),
        );
        let rule = match rule {
            Rule::SuperUser => "SuperUser".to_owned(),
            Rule::DefaultAllow => "DefaultAllow".to_owned(),
            Rule::DefaultDeny => "DefaultDeny".to_owned(),
            Rule::Matching(acl) => {
                let [name, principal, host] = acl.texts().map(Escaped);
                format!(
                    "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={name}, patternType={}, \
                     principal={principal}, host={host}, operation={}, permissionType={}])",
                    acl.resource_type.name(),
                    acl.pattern.name(),
                    acl.operation.name(),
                    acl.permission.name(),
                )
            }
        };
        let [principal, name] = [asker.principal, name].map(|text| Escaped(text).to_string());
        Line { kind, broker, principal, event, name, api, rule }
    }

    pub fn text(&self, count: u64) -> String {
        let Line { principal, event, name, api, rule, .. } = self;
        format!(
            "Principal = {principal} {event}:LITERAL:{name} for request = {api} with resourceRefCount = {count} \
             based on rule {rule}"
        )
    }
}

/// Lets equal lines through once a second.
#[derive(Debug, Default)]
pub struct Repeats {
    window_began_ms: u128,
    held_back: BTreeMap<Line, u64>,
    /// In this second, by principal. So the flood of one user hides no name that another user has asked for.
    new_denials: BTreeMap<String, usize>,
}

impl Repeats {
    /// Gives the lines to write now, each with the number of checks that the line stands for.
    pub fn pass(&mut self, mut line: Line, now_ms: u128) -> Vec<(Line, u64)> {
        let window_is_over = now_ms >= self.window_began_ms + WINDOW_MS;
        if window_is_over {
            self.new_denials.clear();
        }
        let is_flood = self.counts_as_flood(&line);
        if is_flood {
            line.name = OTHER_NAMES.to_owned();
        }
        let known = self.held_back.get_mut(&line).map(|count| *count += 1).is_some();
        let mut due = Vec::new();
        if window_is_over {
            self.window_began_ms = now_ms;
            self.held_back.retain(|_, count| *count > 0);
            due.extend(self.held_back.iter_mut().map(|(line, count)| (line.clone(), std::mem::take(count))));
        }
        if !known {
            if is_flood || self.held_back.len() < MOST_REMEMBERED {
                self.held_back.insert(line.clone(), 0);
            }
            due.push((line, 1));
        }
        due
    }

    fn counts_as_flood(&mut self, line: &Line) -> bool {
        if line.kind != Kind::Denied || self.held_back.contains_key(line) {
            return false;
        }
        let count = self.new_denials.entry(line.principal.clone()).or_default();
        *count += 1;
        *count > MOST_NAMED_DENIALS
    }
}

//! PURE: tells an operator whether a mirror could copy from a source. The brokers try the source, and this module
//! grades their answers in one row for each check, such as reachability, identity, permissions, disk space and clocks.

mod rights;
mod space;

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::topics::expressions;
use common::topic_patterns::{PatternError, TopicPatterns};
use common::words::{self, count, some_of};
use protocol::ErrorCode;
use protocol::mirror::CheckMirrorSourceResponse;
use protocol::mirror::check_mirror_source::{SourceSurvey, SurveyedTopic, TriedNode};

use self::rights::Rights;

pub const REACHABLE: &str = "reachable";
pub const IDENTITY: &str = "identity";
/// The check with a row for each gap.
pub const COMPLETE: &str = "complete";
/// The row appears only if the source has such topics.
pub const LEFT_OUT: &str = "left out";
/// The released name in JSON.
const WAY_BACK: &str = "way back";
const CLOCK_TOLERANCE_MS: i64 = 1_000;
/// Broken connections that a row explains.
const EXPLAINED: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grade {
    Ok,
    Warn,
    Unknown,
    Failed,
}

impl Grade {
    pub fn word(self) -> &'static str {
        match self {
            Grade::Ok => "ok",
            Grade::Warn => "warn",
            Grade::Unknown => "unknown",
            Grade::Failed => "FAILED",
        }
    }
}

pub type Finding = (Grade, String);

#[derive(Debug)]
pub struct Row {
    pub check: &'static str,
    pub grade: Grade,
    pub detail: String,
}

impl Row {
    /// For people.
    pub fn title(&self) -> &'static str {
        if self.check == WAY_BACK { "failback" } else { self.check }
    }

    /// The detail holds names from the source, which must not steer the terminal.
    pub fn new(check: &'static str, grade: Grade, detail: String) -> Row {
        Row { check, grade, detail: detail.replace(char::is_control, "?") }
    }
}

/// The one row that stands for all checks, if no broker has made them.
pub fn not_made(why: String) -> Vec<Row> {
    vec![Row::new("all", Grade::Unknown, why)]
}

/// `excluded` is the value of `EXCLUDE`. The result is incomplete if `has_time` has said no.
pub fn leave_out(
    survey: &mut SourceSurvey,
    excluded: &str,
    has_time: &dyn Fn() -> bool,
) -> Result<(), PatternError> {
    let names = fitting_while(excluded, survey.topics.iter().map(|topic| topic.name.as_str()), has_time)?;
    survey.topics.retain(|topic| !names.contains(topic.name.as_str()));
    Ok(())
}

/// `list` is the value of `INCLUDE` or `EXCLUDE`.
pub fn fitting<'a>(
    list: &str,
    names: impl Iterator<Item = &'a str>,
) -> Result<BTreeSet<String>, PatternError> {
    fitting_while(list, names, &|| true)
}

fn fitting_while<'a>(
    list: &str,
    names: impl Iterator<Item = &'a str>,
    has_time: &dyn Fn() -> bool,
) -> Result<BTreeSet<String>, PatternError> {
    let patterns: Vec<String> = expressions(list).map(|pattern| format!("(?:{pattern})")).collect();
    let names: BTreeSet<&str> = names.collect();
    Ok(TopicPatterns::new(&patterns)?.choose_while(&names, has_time).into_iter().map(str::to_owned).collect())
}

pub struct Facts {
    /// By the id of the broker here.
    pub answers: BTreeMap<i32, Result<CheckMirrorSourceResponse, String>>,
    pub survey: Option<SourceSurvey>,
    pub replicas: Option<i16>,
    /// The controller's `log.remote.storage.enable`.
    pub tiers_new_topics: bool,
    pub has_patterns: bool,
}

pub fn is_new(topic: &SurveyedTopic) -> bool {
    !topic.exists_here && topic.obstacle.is_none() && topic.partitions >= 0
}

pub fn is_other_cluster(answer: &CheckMirrorSourceResponse) -> bool {
    answer.source_error_code == ErrorCode::InconsistentClusterId.code()
}

pub fn reason(answer: &CheckMirrorSourceResponse) -> String {
    answer.source_error_message.as_deref().unwrap_or("no reason was told").to_owned()
}

impl Facts {
    pub fn rows(&self) -> Vec<Row> {
        let of_survey = |judge: &dyn Fn(&SourceSurvey) -> Finding| {
            self.survey
                .as_ref()
                .map_or_else(|| (Grade::Unknown, "the source could not be asked".to_owned()), judge)
        };
        let wrong = self.told().find(|answer| is_other_cluster(answer));
        let mut findings = vec![
            (REACHABLE, self.reachable()),
            (IDENTITY, wrong.map_or_else(|| of_survey(&identity), |answer| (Grade::Failed, reason(answer)))),
            ("rights", of_survey(&|survey| Rights::of(survey).finding())),
        ];
        if self.has_patterns {
            findings.push(("topics", of_survey(&topics)));
            findings.push(("disk", of_survey(&|survey| self.disk(survey))));
            findings.push(("clock", of_survey(&clock)));
        }
        if let Some(survey) = self.survey.as_ref().filter(|survey| !survey.left_out.is_empty()) {
            findings.push((LEFT_OUT, (Grade::Ok, left_out(&survey.left_out))));
        }
        let gaps = self.survey.iter().flat_map(|survey| &survey.gaps);
        findings.extend(gaps.map(|gap| (COMPLETE, (Grade::Warn, gap.to_string()))));
        findings.push((WAY_BACK, of_survey(&way_back)));
        findings.into_iter().map(|(check, (grade, detail))| Row::new(check, grade, detail)).collect()
    }

    pub fn remedies(&self) -> Vec<String> {
        let found = self.survey.as_ref().zip(self.nodes().find(|node| node.failure.is_none()));
        found.map(|(survey, node)| Rights::of(survey).commands(&node.address)).unwrap_or_default()
    }

    fn told(&self) -> impl Iterator<Item = &CheckMirrorSourceResponse> {
        self.answers.values().flatten()
    }

    fn nodes(&self) -> impl Iterator<Item = &TriedNode> {
        self.told().flat_map(|answer| &answer.nodes)
    }

    fn reachable(&self) -> Finding {
        let (mut broken, mut unknown) = (Vec::new(), Vec::new());
        for (id, answer) in &self.answers {
            match answer {
                Err(why) => unknown.push(format!("broker {id} here could not be asked: {why}")),
                Ok(answer) if is_other_cluster(answer) => {
                    unknown.push(format!("broker {id} here has found the wrong cluster"));
                }
                Ok(answer) => {
                    broken.extend(answer.nodes.iter().filter_map(
                        |TriedNode { node_id, address, failure, .. }| {
                            let why = failure.as_deref()?;
                            Some(format!(
                                "broker {id} here does not reach broker {node_id} there, at {address}: {why}"
                            ))
                        },
                    ));
                    if answer.source_error_code != 0 {
                        broken.push(format!("broker {id} here: {}", reason(answer)));
                    }
                }
            }
        }
        for (grade, mut troubles) in [(Grade::Failed, broken), (Grade::Unknown, unknown)] {
            if troubles.len() > EXPLAINED {
                let more = troubles.drain(EXPLAINED..).count();
                troubles.push(format!("{more} more"));
            }
            if !troubles.is_empty() {
                return (grade, troubles.join(" | "));
            }
        }
        let here = self.answers.len();
        let there = self.nodes().map(|node| node.node_id).collect::<BTreeSet<_>>().len();
        let slowest = self.nodes().map(|node| node.round_trip_ms).max().unwrap_or_default();
        (
            Grade::Ok,
            format!("{here} of {here} brokers here reach {there} of {there} there, slowest {slowest} ms"),
        )
    }

    fn disk(&self, survey: &SourceSurvey) -> Finding {
        let absent: Vec<&SurveyedTopic> = survey.topics.iter().filter(|topic| !topic.exists_here).collect();
        if absent.is_empty() {
            return (Grade::Ok, "no topic is new here".to_owned());
        }
        if absent.iter().any(|topic| topic.size_bytes < 0) {
            return (Grade::Unknown, "the source does not tell the size of each topic".to_owned());
        }
        let bytes: f64 = absent.iter().map(|topic| topic.size_bytes as f64).sum();
        let mut size = words::bytes(bytes as u64);
        let remote: f64 = absent.iter().map(|topic| topic.remote_bytes as f64).sum();
        if remote > 0.0 {
            size += &format!(" (with an estimated {} in remote storage)", words::bytes(remote as u64));
        }
        let Some(replicas) = self.replicas else {
            return (Grade::Unknown, format!("{size}; the controller does not tell the number of replicas"));
        };
        let tiered = |topic: &SurveyedTopic| space::local_part(topic).filter(|_| self.tiers_new_topics);
        let local =
            Vec::from_iter(absent.iter().map(|&topic| tiered(topic).unwrap_or_else(|| topic.clone())));
        let local_bytes: f64 = local.iter().map(|topic| topic.size_bytes as f64).sum();
        if local_bytes < bytes {
            size += &format!(" (tiering leaves {} of that on the disks)", words::bytes(local_bytes as u64));
        }
        let brokers: Option<Vec<_>> =
            self.answers.iter().map(|(id, answer)| Some((*id, answer.as_ref().ok()?))).collect();
        match brokers.and_then(|brokers| space::judge(&Vec::from_iter(&local), replicas, &brokers)) {
            Some((grade, detail)) => (grade, format!("{size} and {}; {detail}", count(replicas, "replica"))),
            None => (Grade::Unknown, format!("{size}; a broker here does not tell its free space")),
        }
    }
}

fn identity(survey: &SourceSurvey) -> Finding {
    let software = if survey.is_kagami { "Kagami" } else { "Kafka" };
    let copies = match survey.mirrors_of_this_cluster.as_deref() {
        None if survey.is_kagami => ". Its mirrors are not known".to_owned(),
        None => String::new(),
        Some([]) => ", and it copies nothing from here".to_owned(),
        Some(mirrors) => format!(". It has a mirror of this cluster: {}", some_of(mirrors)),
    };
    (Grade::Ok, format!("{software}, cluster {}; it is not this cluster{copies}", survey.cluster_id))
}

fn topics(survey: &SourceSurvey) -> Finding {
    let all = &survey.topics;
    let blocked =
        all.iter().filter_map(|topic| Some(format!("{} ({})", topic.name.0, topic.obstacle.as_ref()?)));
    let blocked = some_of(blocked);
    let names = |has: fn(&&SurveyedTopic) -> bool| some_of(all.iter().filter(has).map(|topic| &topic.name.0));
    let (hidden, writable) = (names(|topic| topic.partitions < 0), names(|topic| topic.is_writable_here));
    let partitions: i64 = all.iter().map(|topic| i64::from(topic.partitions)).sum();
    let size = format!("{}, {}", count(all.len(), "topic"), count(partitions, "partition"));
    if !blocked.is_empty() {
        (Grade::Failed, blocked)
    } else if !hidden.is_empty() {
        (Grade::Unknown, format!("the source does not show {hidden}"))
    } else if all.is_empty() {
        (Grade::Warn, format!("no topic matches, among those that {} may describe", survey.principal))
    } else if !writable.is_empty() {
        (Grade::Warn, format!("{size}. Writable here until `mirror add` or `mirror failback`: {writable}"))
    } else {
        (Grade::Ok, format!("{size}; none of the names exists here with another id"))
    }
}

pub fn left_out(names: &[impl std::fmt::Display]) -> String {
    format!("the brokers' own topics, which only their exact names choose: {}", some_of(names))
}

fn clock(survey: &SourceSurvey) -> Finding {
    let latest = survey.topics.iter().max_by_key(|topic| topic.ahead_ms);
    if let Some(topic) = latest.filter(|topic| topic.ahead_ms > CLOCK_TOLERANCE_MS) {
        let ahead = words::duration_ms(topic.ahead_ms);
        return (
            Grade::Warn,
            format!("a record of {} is dated {ahead} ahead of this cluster's clock", topic.name.0),
        );
    }
    if survey.topics.iter().any(|topic| topic.ahead_ms < 0) {
        return (Grade::Unknown, "the source does not tell the latest timestamp of each topic".to_owned());
    }
    (Grade::Ok, "no record is dated more than 1 s ahead of this cluster's clock".to_owned())
}

fn way_back(survey: &SourceSurvey) -> Finding {
    if survey.is_kagami {
        return (Grade::Ok, "the source is Kagami, so it can become the copy after a failover".to_owned());
    }
    (
        Grade::Warn,
        "a `failback` pushes to Kafka. It needs Kafka 3.6 or later, and a user that may write there"
            .to_owned(),
    )
}

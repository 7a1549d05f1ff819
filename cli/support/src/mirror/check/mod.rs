//! Checks that a mirror can connect to its source and read it, before the mirror is created or changed. The brokers try
//! the source, because they must reach it and this machine need not. The command asks each broker itself, so no
//! password travels between brokers.

pub mod connection;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::config::mirror::topics::{EXCLUDE, INCLUDE};
use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::process::concurrent::join_all;
use common::security::is_secret_key;
use common::security::sealing::SealError;
use common::topic_patterns::PatternError;
use common::words;
use kagami_mirror::compatibility::source_check::{self as judge, Facts, Grade, Row};
use kagami_report::json;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::mirror::check_mirror_source::{SourceSurvey, SurveyedTopic};
use protocol::mirror::{CheckMirrorSourceRequest, CheckMirrorSourceResponse};
use protocol::{ApiKey, ErrorCode};
use serde_json::Value;

use super::selection::Selection;
use crate::admin::configs::{Stored, visible_configs, wire_configs};
use crate::admin::metadata::brokers;
use crate::admin::{quorum, text};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// Longer than a broker waits for the source.
const PATIENCE: Duration = Duration::from_secs(22);

#[derive(Default)]
pub struct Checks {
    pub rows: Vec<Row>,
    /// Commands for the source that give the missing rights.
    pub remedies: Vec<String>,
    /// The mirror's user. `None`: not known.
    pub principal: Option<String>,
    /// The source's topics that the patterns choose. `None`: not known.
    pub topics: Option<Vec<SurveyedTopic>>,
    /// Whether the mirror has stored the given secrets. `None`: not known.
    pub has_same_login: Option<bool>,
    is_own_source: bool,
}

impl Checks {
    pub fn not_made(why: String) -> Checks {
        Checks { rows: judge::not_made(why), ..Checks::default() }
    }

    pub fn as_value(&self) -> Value {
        self.rows.iter().map(json::Check::of).collect()
    }

    pub fn print(&self) {
        let cells = |row: &Row| vec![row.title().to_owned(), row.grade.word().to_owned(), row.detail.clone()];
        output::print_table(&["check", "result", "detail"], self.rows.iter().map(cells).collect());
        for command in &self.remedies {
            println!("At the source, as its administrator: {}", output::next(command.clone()));
        }
    }

    /// Whether the mirror would miss something that its configs ask for, such as a mistyped topic.
    pub fn has_gaps(&self) -> bool {
        self.rows.iter().any(|row| row.check == judge::COMPLETE)
    }

    /// The brokers compare the secrets only after the source has accepted them.
    pub fn has_reached_source(&self) -> bool {
        self.has_same_login.is_some()
    }

    pub fn has_found_other_cluster(&self) -> bool {
        self.rows.iter().any(|row| row.check == judge::IDENTITY && row.grade == Grade::Failed)
    }

    /// An error if a check has failed. A check without an answer does not stop the operator.
    pub fn verdict(&self) -> Result<(), Failure> {
        self.verdict_of(|_| true)
    }

    pub fn verdict_without_connections(&self) -> Result<(), Failure> {
        self.verdict_of(|row| row.check != judge::REACHABLE)
    }

    fn verdict_of(&self, counts: fn(&Row) -> bool) -> Result<(), Failure> {
        let failed: Vec<&Row> =
            self.rows.iter().filter(|row| row.grade == Grade::Failed && counts(row)).collect();
        let Some(Row { check, detail, .. }) = failed.first() else { return Ok(()) };
        let count = words::count(failed.len(), "check");
        Err(Failure::refused(format!("{count} failed, nothing was changed. {check}: {detail}")))
    }

    /// `--force` passes over a failed `verdict`, because the cause may go away. But no cluster ever copies from itself.
    pub fn require_other_cluster(&self, mirror: &str) -> Result<(), Failure> {
        if !self.is_own_source {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "the source of mirror {mirror} is this cluster, and a cluster cannot copy from itself. Nothing was \
             changed. Name another cluster as the source"
        )))
    }

    /// Adds a failed row if the controller would refuse the secrets among `configs`, and says so.
    pub async fn lacks_master_key(
        &mut self,
        session: &mut Session,
        configs: &BTreeMap<String, String>,
    ) -> bool {
        if self.has_same_login.is_none() || !configs.keys().any(|key| is_secret_key(key)) {
            return false;
        }
        let told = quorum::ask(session).await.and_then(|told| quorum::secrets(&told));
        session.renew();
        // The user may lack DESCRIBE on the cluster. The controller then decides alone.
        let lacks =
            told.is_ok_and(|told| told.is_none_or(|secrets| secrets.keys.iter().all(|key| !key.seals)));
        self.rows.extend(lacks.then(|| Row::new("master key", Grade::Failed, SealError::NoKey.to_string())));
        lacks
    }

    /// The chosen topics that this cluster lacks. A topic that is here may be in production after a failover.
    pub fn new_topics(&self) -> Vec<&SurveyedTopic> {
        self.topics.iter().flatten().filter(|topic| judge::is_new(topic)).collect()
    }

    /// For a mirror that exists: takes out the new topics that a command must not add, and gives their names.
    /// If a failover has stopped the patterns, this cluster may be production, so it gets no topic. If the stored
    /// patterns fit a topic, the brokers decide: only they know whether somebody has deleted that topic here.
    pub fn leave_to_patterns(
        &mut self,
        stored: &Stored,
        is_stopped: bool,
    ) -> Result<BTreeSet<String>, Failure> {
        let new = self.new_topics();
        let names = new.iter().map(|topic| topic.name.as_str());
        let list = |key: &str| stored.get(key).and_then(Option::as_deref).unwrap_or_default();
        let fitting = |key: &str| judge::fitting(list(key), names.clone()).map_err(unusable);
        let left = match is_stopped {
            true => Selection::all().choose(names.clone()),
            false => &fitting(INCLUDE)? - &fitting(EXCLUDE)?,
        };
        if let Some(topics) = &mut self.topics {
            topics.retain(|topic| !left.contains(topic.name.as_str()));
        }
        Ok(left)
    }
}

/// At Apache Kafka, the checks would only count as not made. The cluster must have answered before.
pub fn require_kagami(session: &Session) -> Result<(), Failure> {
    if !session.lacks(ApiKey::CreateMirror) {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{} is not a Kagami cluster, so it cannot have a mirror. Nothing was changed. Run the command at the Kagami \
         cluster that gets the copy, and name Kafka as the source",
        session.site().name()
    )))
}

/// Without `configs` the brokers use the stored configs of the mirror.
pub async fn check_source(
    session: &mut Session,
    mirror: &str,
    configs: Option<&BTreeMap<String, String>>,
    patterns: &[String],
) -> Result<Checks, Failure> {
    if session.are_controllers() {
        return Ok(Checks::not_made("only brokers can try the source; give --bootstrap-server".to_owned()));
    }
    let request = CheckMirrorSourceRequest {
        mirror_name: text(mirror),
        config: configs.map(wire_configs),
        patterns: patterns.iter().map(|pattern| text(pattern)).collect(),
        with_survey: true,
    };
    let brokers = brokers(session).await?;
    let mut first = match session.call(request.clone()).await {
        // The broker has just accepted the login, so it is one of Apache Kafka.
        Err(Failure::Refused(why)) => return Ok(Checks::not_made(why)),
        answer => accepted(mirror, answer?)?,
    };
    let mut survey = first.survey.take();
    if let (Some(survey), Some(configs)) = (&mut survey, configs) {
        // If the given configs lack the key, its stored value stays in force.
        let stored = visible_configs(session, mirror).await?.and_then(|mut stored| stored.remove(EXCLUDE)?);
        let excluded = configs.get(EXCLUDE).or(stored.as_ref()).map_or("", String::as_str);
        judge::leave_out(survey, excluded, &|| true).map_err(unusable)?;
    }
    let (replicas, tiers_new_topics) = new_topic(session, survey.as_ref()).await.unzip();
    let tiers_new_topics = tiers_new_topics.unwrap_or(false);
    let others = brokers.into_iter().filter(|broker| broker.node_id.0 != first.broker_id);
    let others =
        others.map(|broker| (broker.node_id.0, format!("{}:{}", broker.host, broker.port))).collect();
    let mut answers =
        ask_each(session, others, CheckMirrorSourceRequest { with_survey: false, ..request }).await;
    let has_same_login = (!first.nodes.is_empty()).then_some(first.has_same_login);
    answers.insert(first.broker_id, Ok(first));
    let is_own_source = answers.values().flatten().any(|answer| answer.is_own_cluster);
    let facts = Facts { answers, survey, replicas, tiers_new_topics, has_patterns: !patterns.is_empty() };
    // A broker that hangs must not use up the time of the change that follows.
    session.renew();
    let (rows, remedies) = (facts.rows(), facts.remedies());
    let (topics, principal) =
        facts.survey.map(|survey| (survey.topics, survey.principal.to_string())).unzip();
    Ok(Checks { rows, remedies, principal, topics, has_same_login, is_own_source })
}

/// Whether a broker reaches the source with the mirror's stored settings. `None`: the cluster has refused to try.
pub async fn reaches_source(session: &mut Session, mirror: &str) -> Option<bool> {
    let answer =
        session.call(CheckMirrorSourceRequest { mirror_name: text(mirror), ..Default::default() }).await;
    session.renew();
    match answer.and_then(|answer| accepted(mirror, answer)) {
        Ok(answer) => Some(!answer.nodes.is_empty()),
        Err(Failure::TimedOut(_)) => Some(false),
        Err(_) => None,
    }
}

fn accepted(mirror: &str, answer: CheckMirrorSourceResponse) -> Result<CheckMirrorSourceResponse, Failure> {
    Failure::check(&format!("mirror {mirror}"), answer.error_code, answer.error_message.as_deref())?;
    Ok(answer)
}

async fn ask_each(
    session: &Session,
    brokers: Vec<(i32, String)>,
    request: CheckMirrorSourceRequest,
) -> BTreeMap<i32, Result<CheckMirrorSourceResponse, String>> {
    let request = &request;
    let questions = brokers.into_iter().map(|(id, address)| async move {
        let answer = session.call_at(&address, request.clone(), PATIENCE).await;
        (id, answer.and_then(|answer| accepted(&request.mirror_name, answer)).map_err(|why| why.to_string()))
    });
    join_all(questions).await.into_iter().collect()
}

fn unusable(error: PatternError) -> Failure {
    Failure::usage(format!("--topic: {error}"))
}

/// The replicas of a new topic, and whether it is tiered. Only the active controller knows its defaults.
async fn new_topic(session: &mut Session, survey: Option<&SourceSurvey>) -> Option<(i16, bool)> {
    let name = survey?.topics.iter().find(|topic| judge::is_new(topic))?.name.clone();
    let topic = CreatableTopic::default().with_name(name).with_num_partitions(1).with_replication_factor(-1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_validate_only(true);
    let result = session.call(request).await.ok()?.topics.pop()?;
    let mut configs = result.configs.iter().flatten();
    let is_tiered = configs.any(|config| {
        config.name.as_str() == REMOTE_STORAGE_ENABLE && config.value.as_deref() == Some("true")
    });
    (result.error_code == ErrorCode::None.code() && result.replication_factor > 0)
        .then_some((result.replication_factor.max(survey?.replication_factor), is_tiered))
}

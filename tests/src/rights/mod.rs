//! Asks every API in every version with no right, with wrong rights and with exactly the needed rights.
//!
//! The rows do not use the daemons' table. They state the rights a second time, and a real Kafka judges them too.

mod administration;
mod clients;
pub mod requests;
pub mod stage;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use protocol::{ApiKey, ApiRequest, Request, Response};
use uuid::Uuid;

use self::requests::Form;
use self::stage::{AWAITED, LOGIN, ORDERS};
use crate::secured::{Access, Secured, SecuredKafka, SecuredSpec, USERS, jaas, password};

type Right = (Operation, Resource<'static>);
/// The denials, by the names of their trials.
pub struct Denials {
    pub responses: BTreeMap<String, Response>,
    pub topic_id: Uuid,
}

const FIRST_KEY_OF_OURS: i16 = 12790;
/// The name of resources that rows may change as they like.
const SPARE: &str = "spare";

struct Row {
    api: ApiKey,
    versions: RangeInclusive<i16>,
    /// In the order in which a node checks them.
    rights: Vec<Right>,
    /// What happens without the last right, unless that is the error of the right's resource.
    without_last: Option<Outcome>,
    request: Box<dyn Fn(Form<'_>) -> Request + Send + Sync>,
    /// Kafka does not have the rule.
    is_ours: bool,
    at_broker: bool,
    at_controller: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Served,
    Error(i16),
    /// No error, but the answer lacks this name.
    Hides(&'static str),
}

fn row<R: ApiRequest>(rights: &[Right], request: impl Fn(Form<'_>) -> R + Send + Sync + 'static) -> Row {
    let spec = R::KEY.spec();
    Row {
        api: R::KEY,
        versions: spec.min_version..=spec.advertised_max_version(None),
        rights: rights.to_vec(),
        without_last: None,
        request: Box::new(move |form| request(form).into()),
        is_ours: R::KEY.code() >= FIRST_KEY_OF_OURS,
        at_broker: spec.broker,
        at_controller: spec.controller,
    }
}

impl Row {
    fn since(self, version: i16) -> Row {
        Row { versions: version..=version.max(*self.versions.end()), ..self }
    }

    fn until(self, version: i16) -> Row {
        Row { versions: *self.versions.start()..=version, ..self }
    }

    fn or_else(self, outcome: Outcome) -> Row {
        Row { without_last: Some(outcome), ..self }
    }

    fn ours(self) -> Row {
        Row { is_ours: true, ..self }
    }

    fn without(&self, place: usize) -> Outcome {
        let usual = Outcome::Error(match self.rights[place].1 {
            Resource::Topic(_) => 29,
            Resource::Group(_) => 30,
            Resource::Cluster | Resource::User(_) => 31,
            Resource::TransactionalId(_) => 53,
            Resource::Mirror(_) => 12794,
        });
        self.without_last.filter(|_| place + 1 == self.rights.len()).unwrap_or(usual)
    }

    fn is_met(&self, expected: Outcome, response: &Response) -> bool {
        let shows = |name: &str| format!("{response:?}").contains(&format!("\"{name}\""));
        let denials = denials(response);
        match (expected, self.without_last) {
            (Outcome::Error(code), _) => denials == [code],
            (Outcome::Hides(name), _) => denials.is_empty() && !shows(name),
            (Outcome::Served, Some(Outcome::Hides(name))) => denials.is_empty() && shows(name),
            (Outcome::Served, _) => denials.is_empty(),
        }
    }
}

/// The different errors of authorization in a response, wherever they stand.
pub fn denials(response: &impl std::fmt::Debug) -> Vec<i16> {
    let text = format!("{response:?}");
    let errors =
        text.split("error_code: ").skip(1).filter_map(|rest| rest.split([',', ' ']).next()?.parse().ok());
    let codes = errors.filter(|code| [29, 30, 31, 53, 12794].contains(code));
    codes.collect::<BTreeSet<i16>>().into_iter().collect()
}

/// One row, asked by a user who has certain rights.
struct Trial {
    row: usize,
    user: usize,
    about: String,
    expected: Outcome,
}

pub struct Table {
    rows: Vec<Row>,
    /// Each set of rights has its own user, so that no ACL changes during the trials.
    users: Vec<Vec<Right>>,
    trials: Vec<Trial>,
}

impl Table {
    /// Fails if a served API has no row.
    pub fn complete() -> Result<Table> {
        let rows: Vec<Row> = clients::rows().into_iter().chain(administration::rows()).collect();
        // Each trial begins with a login, also the trials of the user without rights.
        let login = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
        for spec in ApiKey::ALL.iter().filter(|api| !login.contains(api)).map(|api| api.spec()) {
            let of_api = || rows.iter().filter(|row| row.api == spec.key);
            let tried = (of_api().any(|row| row.at_broker), of_api().any(|row| row.at_controller));
            ensure!(tried == (spec.broker, spec.controller), "{} has no row in tests/src/rights", spec.name);
        }
        let mut table = Table { rows: Vec::new(), users: Vec::new(), trials: Vec::new() };
        for (index, row) in rows.iter().enumerate() {
            table.add(index, "exact rights".to_owned(), row.rights.clone(), Outcome::Served);
            for (place, right) in row.rights.iter().enumerate() {
                if place == 0 {
                    table.add(index, "no right".to_owned(), Vec::new(), row.without(0));
                }
                // Another row of the API may name a right that is as good.
                let is_useful =
                    |wrong: &Right| rows.iter().any(|of| of.api == row.api && of.rights.contains(wrong));
                let others = row.rights.iter().copied().filter(|other| other != right);
                let rights = others.chain(near_misses(*right).filter(|wrong| !is_useful(wrong))).collect();
                table.add(index, format!("all but {right:?}"), rights, row.without(place));
            }
        }
        // A request that is served may change the stage.
        table.trials.sort_by_key(|trial| trial.expected == Outcome::Served);
        Ok(Table { rows, ..table })
    }

    fn add(&mut self, row: usize, about: String, rights: Vec<Right>, expected: Outcome) {
        let user = self.users.iter().position(|known| *known == rights).unwrap_or(self.users.len());
        if user == self.users.len() {
            self.users.push(rights);
        }
        self.trials.push(Trial { row, user, about, expected });
    }

    pub fn spec(&self) -> SecuredSpec {
        let users = (0..self.users.len()).map(user_name).chain(USERS.map(str::to_owned));
        let users: Vec<String> = users.map(|user| format!(" user_{user}=\"{}\"", password(&user))).collect();
        let logins =
            jaas("PLAIN", "broker", &password("broker")).replace(';', &format!("{};", users.concat()));
        let mut spec = SecuredSpec::new(1, 1).with_authorizer().with("auto.create.topics.enable", "true");
        for listener in ["sasl_plaintext", "controller"] {
            spec = spec.with(&format!("listener.name.{listener}.plain.sasl.jaas.config"), &logins);
        }
        // The members of the stage send no heartbeats.
        for key in ["consumer.session", "consumer.max.session", "share.session", "share.max.session"] {
            spec = spec.with(&format!("group.{key}.timeout.ms"), "600000");
        }
        spec
    }

    pub async fn run(&self, ours: &Secured) -> Result<Denials> {
        self.run_at(ours, &ours.cluster.bootstrap_controller(), true).await
    }

    /// Kafka's controller gets only the rows that its broker does not get.
    pub async fn run_at_kafka(&self, kafka: &SecuredKafka) -> Result<Denials> {
        self.run_at(kafka, &kafka.kafka.bootstrap_controller(), false).await
    }

    async fn run_at(&self, access: &Access, controller: &str, is_ours: bool) -> Result<Denials> {
        let broker = access.address(LOGIN, 1);
        let topic_id = stage::prepare(access).await?;
        if is_ours {
            stage::add_mirror(access, &format!("{}:1", access.host()), AWAITED).await?;
        }
        stage::grant(access, &self.acls(is_ours)).await?;
        let (mut responses, mut failures) = (BTreeMap::new(), Vec::new());
        for trial in &self.trials {
            let row = &self.rows[trial.row];
            let at_broker = (row.at_broker && (is_ours || !row.is_ours)).then_some(broker.as_str());
            let at_controller =
                (row.at_controller && (is_ours || !(row.is_ours || row.at_broker))).then_some(controller);
            for (node, address) in [("broker", at_broker), ("controller", at_controller)] {
                let Some(address) = address else { continue };
                let about = format!("{} (row {}) at the {node}, {}", row.api.name(), trial.row, trial.about);
                let answers =
                    ask(access, address, trial.user, row, topic_id).await.with_context(|| about.clone())?;
                for (version, response) in answers {
                    let about = format!("{about}, version {version}");
                    if !row.is_met(trial.expected, &response) {
                        failures.push(format!("{about}: expected {:?}, got {response:?}", trial.expected));
                    } else if matches!(trial.expected, Outcome::Error(_)) {
                        responses.insert(about, response);
                    }
                }
            }
        }
        ensure!(failures.is_empty(), "{} trials failed:\n{}", failures.len(), failures.join("\n"));
        Ok(Denials { responses, topic_id })
    }

    fn acls(&self, with_mirrors: bool) -> Vec<Acl> {
        let mut acls = Vec::new();
        for (user, rights) in self.users.iter().enumerate() {
            let principal = format!("User:{}", user_name(user));
            let known = rights.iter().filter(|right| with_mirrors || !matches!(right.1, Resource::Mirror(_)));
            acls.extend(known.map(|(operation, resource)| Acl::allow(&principal, *operation, *resource)));
        }
        acls
    }
}

async fn ask(
    access: &Access,
    address: &str,
    user: usize,
    row: &Row,
    topic_id: Uuid,
) -> Result<Vec<(i16, Response)>> {
    let user = user_name(user);
    let mut connection = access.dialer(LOGIN, &user)?.connect(address).await?;
    let mut answers = Vec::new();
    for version in row.versions.clone() {
        let member = format!("{user}-{}-{version}", row.api.code());
        let form = Form { version, topic: ORDERS, topic_id, member: &member };
        if row.api == ApiKey::ShareAcknowledge {
            // Opens the session.
            connection.ask(form.share_fetch(stage::SHARERS, 0)).await?;
        }
        let answer = connection.call((row.request)(form), version).await;
        answers.push((version, answer.with_context(|| format!("version {version}"))?));
    }
    Ok(answers)
}

fn user_name(user: usize) -> String {
    format!("user{user}")
}

/// All operations on the resource that do not include the right.
fn near_misses((needed, resource): Right) -> impl Iterator<Item = Right> {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let includes = move |operation: Operation| {
        operation == needed
            || matches!(
                (needed, operation),
                (Describe, Read | Write | Delete | Alter) | (DescribeConfigs, AlterConfigs)
            )
    };
    let operations = resource.parts().0.operations().iter().copied();
    operations.filter(move |operation| !includes(*operation)).map(move |operation| (operation, resource))
}

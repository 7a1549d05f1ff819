//! The same rights at Apache Kafka and at Kagami: the same trials pass, and the denials are equal field by field.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use tokio::process::Command;

use crate::interop::compare::fields::{Fields, fields};
use crate::interop::note;
use crate::rights::stage::{LOGIN, ORDERS, grant};
use crate::rights::{Denials, Table};
use crate::secured::{Access, Secured, SecuredKafka, password};
use crate::{foreign, process};

const LIMIT: Duration = Duration::from_secs(120);
/// Parts of paths whose values are each cluster's own.
const OWN_FIELDS: [&str; 4] = ["error_message", "brokers[", "cluster_id", "controller_id"];
/// Here Kafka tells the id of a forbidden topic, or of a topic that was only validated. Kagami tells no id.
const WITHOUT_TOPIC_ID: [&str; 2] = ["AlterShareGroupOffsets ", "CreateTopics "];

pub async fn run() -> Result<()> {
    let table = Table::complete()?;
    let (kafka, ours) = tokio::try_join!(SecuredKafka::start(table.spec()), Secured::start(table.spec()))?;
    let (there, here) = tokio::join!(table.run_at_kafka(&kafka), table.run(&ours));
    case_39_denials_are_those_of_kafka(&there.context("Kafka")?, &here.context("Kagami")?)?;
    case_40_42_44_stock_clients_understand_denials([&kafka, &ours]).await
}

fn case_39_denials_are_those_of_kafka(kafka: &Denials, ours: &Denials) -> Result<()> {
    let mut differences = BTreeSet::new();
    for trial in kafka.responses.keys() {
        let (there, here) = (comparable(kafka, trial)?, comparable(ours, trial)?);
        for path in
            there.keys().chain(here.keys()).filter(|path| !OWN_FIELDS.iter().any(|own| path.contains(own)))
        {
            let (there, here) = (there.get(path), here.get(path));
            let is_wanted = path.ends_with("topic_id")
                && WITHOUT_TOPIC_ID.iter().any(|api| trial.starts_with(api))
                && here == Some(&uuid::Uuid::nil().to_string());
            if there != here && !is_wanted {
                differences.insert(format!("{trial}: {path}: Kafka {there:?}, Kagami {here:?}\n"));
            }
        }
    }
    note(&format!("{} denials compared", kafka.responses.len()));
    ensure!(differences.is_empty(), "differences:\n{}", String::from_iter(differences));
    Ok(())
}

fn comparable(denials: &Denials, trial: &str) -> Result<Fields> {
    let response = denials.responses.get(trial).with_context(|| format!("{trial}: not tried"))?;
    let id = denials.topic_id.to_string();
    let general = |text: String| text.replace(&id, "the topic's id");
    Ok(fields(response).into_iter().map(|(path, value)| (general(path), general(value))).collect())
}

/// `alice` may write to one topic, and `bob` may only see that topic.
async fn case_40_42_44_stock_clients_understand_denials(clusters: [&Access; 2]) -> Result<()> {
    let topic = Resource::Topic(ORDERS);
    let acls = [
        Acl::allow("User:alice", Operation::Write, topic),
        Acl::allow("User:bob", Operation::Describe, topic),
    ];
    for access in clusters {
        grant(access, &acls).await?;
    }
    let [kafka, ours] = clusters.map(|access| access.bootstrap(LOGIN));
    let arguments = [&*password(""), ORDERS, &*kafka, &*ours].map(str::to_owned);
    let mut python = Command::new(foreign::script("interop/python.sh"));
    python.arg("rights.py").args(&arguments);
    let arguments = arguments.each_ref().map(String::as_str);
    let (java, python) =
        tokio::join!(foreign::java("Rights", &arguments), process::run("rights.py", python, LIMIT));
    let expected = "done TopicAuthorizationException TransactionalIdAuthorizationException \
                    ClusterAuthorizationException 3576 8096\n";
    let (java, python) = (java?, python?.success("rights.py")?);
    ensure!(java == expected.repeat(2), "Java at Kafka and at Kagami:\n{java}");
    ensure!(python == "53 fatal, 31 fatal\n".repeat(2), "librdkafka at Kafka and at Kagami:\n{python}");
    Ok(())
}

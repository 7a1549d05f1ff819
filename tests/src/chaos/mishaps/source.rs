//! The site paris: one secured broker of Kagami or of Apache Kafka. The other site reaches its SASL_SSL listener through
//! the network link.

use std::rc::Rc;

use anyhow::{Result, bail};

use super::operator::Operator;
use crate::acls::{self, SASL};
use crate::cluster::{BROKER_PORT, Cluster};
use crate::kafka;
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec};

pub const SUPER_USERS: &str = "User:admin;User:broker;User:root";
const LINK_PORT: u16 = 9851;

pub enum Source {
    Kagami(Secured),
    Kafka(Rc<SecuredKafka>),
}

fn spec(plaintext_port: u16) -> SecuredSpec {
    let direct = [Protocol::Ssl, SASL].map(|it| format!("{}://@HOST@:97{}1", it.name(), it.id())).join(",");
    let advertised = format!("PLAINTEXT://@HOST@:{plaintext_port},{direct},SASL_SSL://@HOST@:{LINK_PORT}");
    SecuredSpec::new(1, 1)
        .with_authorizer()
        // Only a limit that is set at the source can fail the status of its standby.
        .with("transaction.max.timeout.ms", "900000")
        .with("super.users", SUPER_USERS)
        .with("advertised.listeners", &advertised)
        .with("auto.create.topics.enable", "false")
        // Some cases wait for the source's retention, which the tests' Kafka otherwise begins only after an hour.
        .with("log.initial.task.delay.ms", "0")
        .with("log.retention.check.interval.ms", "500")
}

pub async fn start_kafka() -> Result<SecuredKafka> {
    SecuredKafka::start(spec(kafka::PORT)).await
}

impl Source {
    pub fn format_kagami() -> Result<Source> {
        let secured = Secured::format(
            spec(BROKER_PORT).with("mirror.bootstrap.wait.ms", "1000").with("log.scrub.interval.ms", "3000"),
        )?;
        for id in secured.cluster.controllers() {
            secured.cluster.set_properties(id, &[("advertised.listeners", "-")])?;
        }
        Ok(Source::Kagami(secured))
    }

    pub fn access(&self) -> &Access {
        match self {
            Source::Kagami(secured) => secured,
            Source::Kafka(kafka) => kafka,
        }
    }

    pub fn is_kafka(&self) -> bool {
        matches!(self, Source::Kafka(_))
    }

    pub fn cluster(&mut self) -> Result<&mut Cluster> {
        match self {
            Source::Kagami(secured) => Ok(&mut secured.cluster),
            Source::Kafka(_) => bail!("the source is Apache Kafka"),
        }
    }

    pub fn link_address(&self) -> String {
        format!("{}:{LINK_PORT}", self.access().host())
    }

    /// Starts Kagami, or removes from Kafka what the last case has left.
    pub async fn prepare(&mut self, operator: &Operator) -> Result<()> {
        let kafka = match self {
            Source::Kagami(secured) => return secured.launch().await,
            Source::Kafka(kafka) => kafka,
        };
        acls::set(kafka, &[]).await?;
        let topics = kafka.client(SASL, "admin")?.metadata(None).await?.topics;
        for name in topics.into_iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name) {
            operator
                .succeed(&format!("kagami topic delete --cluster paris --topic {} --yes", name.as_str()))
                .await?;
        }
        // Most cases leave no quota, so this command may fail.
        operator
            .shell("kagami quota delete --cluster paris --user mirror --config consumer_byte_rate")
            .await?;
        let users = protocol::messages::DescribeUserScramCredentialsRequest::default().with_users(None);
        for found in acls::ask(kafka, "admin", users).await?.results {
            operator
                .succeed(&format!("kagami user delete --cluster paris --user {}", found.user.as_str()))
                .await?;
        }
        Ok(())
    }
}

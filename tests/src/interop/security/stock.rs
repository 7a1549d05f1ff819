//! Stock clients write a record and read the record back, with the settings of a test. `scripts/interop/README.md`
//! lists the settings that the programs understand.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::process::Command;
use uuid::Uuid;

use crate::foreign::script;
use crate::process::{last_lines, run};
use crate::secured::{Access, ClientSettings};

const LIMIT: Duration = Duration::from_secs(150);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stock {
    Java,
    Librdkafka,
    FranzGo,
    KafkaPython,
    Kafkajs,
}

#[derive(Clone)]
pub struct Job {
    name: String,
    settings: ClientSettings,
    /// A part of the error. `None`: the job must succeed.
    error: Option<&'static str>,
}

impl Job {
    /// The topic must exist.
    pub fn new(name: &str, bootstrap: &str, topic: &str, settings: ClientSettings) -> Job {
        Job { name: name.to_owned(), settings, error: None }
            .with("bootstrap.servers", bootstrap)
            .with("job.topic", topic)
    }

    pub fn with(mut self, key: &str, value: &str) -> Job {
        self.settings.insert(key.to_owned(), value.to_owned());
        self
    }

    pub fn fails_with(self, error: &'static str) -> Job {
        Job { error: Some(error), ..self }
    }
}

impl Stock {
    /// One process runs all jobs at the same time. `access` lends the directory for their files.
    pub async fn check(self, access: &Access, jobs: &[Job]) -> Result<()> {
        let (starter, arguments): (_, &[_]) = match self {
            Stock::Java => ("interop/java.sh", &["Secured"]),
            Stock::Librdkafka => ("interop/python.sh", &["secured.py", "librdkafka"]),
            Stock::FranzGo => ("interop/go.sh", &["secured.go"]),
            Stock::KafkaPython => ("interop/python.sh", &["secured.py", "kafka-python"]),
            Stock::Kafkajs => ("interop/node.sh", &["secured.js"]),
        };
        let mut command = Command::new(script(starter));
        command.args(arguments);
        for job in jobs {
            command.arg(access.write_settings(&Uuid::new_v4().to_string(), &job.settings)?);
        }
        let what = format!("{self:?}");
        let output = run(&what, command, LIMIT).await?.success(&what)?;
        let outcomes: Vec<_> = output.lines().filter_map(|line| line.strip_prefix("outcome: ")).collect();
        ensure!(outcomes.len() == jobs.len(), "{what} said {}", last_lines(&output));
        let mut surprises = String::new();
        for (job, outcome) in jobs.iter().zip(outcomes) {
            if !job.error.map_or(outcome == "ok", |error| outcome.contains(error)) {
                surprises +=
                    &format!("\n{}: expected {}, got {outcome}", job.name, job.error.unwrap_or("ok"));
            }
        }
        ensure!(surprises.is_empty(), "{what}:{surprises}");
        Ok(())
    }
}

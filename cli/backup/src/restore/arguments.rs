//! The flags of `kagami restore`, and the commands that its advice makes of them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use cli_support::failure::Failure;
use cli_support::point_time::PointTime;
use cli_support::terminal::Consent;
use common::config::mirror::start::since_epoch_ms;
use common::names::is_valid_topic_name;
use common::words::{flag, rfc3339};

use super::backup::Choice;
use crate::kafka_name::KafkaServers;

/// With more topics, a command names them in one pattern.
const MOST_FLAGS: usize = 20;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami restore --from s3://bucket/paris --to kafka-admin.properties",
    "kagami restore --from broker.properties --to paris --topic orders --as orders-restored --dry-run",
))]
pub struct Arguments {
    /// The backup: an s3:// or az:// URL, a directory, or a broker's properties file. May be repeated: later ones win.
    #[arg(long, value_name = "STORE", required = true)]
    pub(super) from: Vec<PathBuf>,
    #[command(flatten)]
    _key_file: cli_support::store_name::KeyFile,
    /// Apache Kafka 3.6 or later: a client properties file, a name as for --cluster, or HOST:PORT.
    #[arg(long, value_name = "FILE|NAME|HOST:PORT")]
    pub(super) to: String,
    #[command(flatten)]
    pub(super) servers: KafkaServers,
    /// Only this topic. May be repeated. The default is all topics.
    #[arg(long = "topic", value_name = "NAME")]
    pub(super) topics: Vec<String>,
    /// Leave out the topics with this name, or those that match it as a regular expression. May be repeated.
    #[arg(long = "exclude", value_name = "PATTERN")]
    pub(super) excluded: Vec<String>,
    /// With one --topic: the name that the topic gets at Kafka.
    #[arg(long = "as", value_name = "NAME", requires = "topics")]
    pub(super) new_name: Option<String>,
    /// Begin each partition with its first batch that reaches this time. Compacted topics stay whole.
    #[arg(long, value_name = "TIME")]
    pub(super) since: Option<String>,
    /// With --topic: end each partition before its first batch that reaches this time, such as 2026-01-31T09:00:00Z.
    #[arg(long, value_name = "TIME", requires = "topics")]
    pub(super) before: Option<String>,
    /// Keep the offsets even if that takes long, and with --as. Costly compacted topics still shift, unless --topic names them.
    #[arg(long)]
    same_offsets: bool,
    /// Let the topics with this name or regular expression begin at offset 0, without gaps. May be repeated.
    #[arg(long = "shift-offsets", value_name = "PATTERN")]
    shifted: Vec<String>,
    /// Add no ACLs, even if topics that were closed at the source are then open to all.
    #[arg(long)]
    pub(super) no_acls: bool,
    /// The restore point, from `kagami backup list STORE`. The default is the newest one with the topics.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(0..))]
    pub(super) point: Option<i64>,
    #[command(flatten)]
    pub(super) at: PointTime,
    /// If several clusters have written to the bucket: the owner whose points count.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(super) owner: Option<String>,
    /// Where the command notes its progress, so that a repetition continues [default: below ~/.local/state/kagami].
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) directory: Option<PathBuf>,
    /// The bytes a second that the command reads from the bucket, such as 500kB or 50MB.
    #[arg(long, value_name = "RATE", value_parser = cli_support::arguments::rate)]
    pub(super) throttle: Option<u64>,
    /// Do not read the restored records back from Kafka to compare them with the backup.
    #[arg(long)]
    pub(super) no_compare: bool,
    /// Restore the rest if the backup has lost some records or groups, also if that shows only during the restore.
    #[arg(long)]
    pub(super) accept_loss: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

impl Arguments {
    pub(super) fn choice(&self) -> Result<Choice, Failure> {
        let mut topics = self.topics.clone();
        topics.sort();
        topics.dedup();
        if let Some(name) = topics.iter().chain(&self.new_name).find(|name| !is_valid_topic_name(name)) {
            return Err(Failure::usage(format!("{name:?} is not the name of a topic")));
        }
        if self.new_name.is_some() && topics.len() > 1 {
            return Err(Failure::usage("--as needs exactly one --topic"));
        }
        let time_ms = |flag: &str, time: &Option<String>| {
            let wrong =
                || Failure::usage(format!("{flag}: give a time with its zone, such as 2026-01-31T09:00:00Z"));
            time.as_deref().map(|time| since_epoch_ms(time).ok_or_else(wrong)).transpose()
        };
        let (since_ms, before_ms) = (time_ms("--since", &self.since)?, time_ms("--before", &self.before)?);
        if since_ms.zip(before_ms).is_some_and(|(since_ms, before_ms)| since_ms >= before_ms) {
            return Err(Failure::usage("--since must be earlier than --before"));
        }
        Ok(Choice {
            new_name: self.new_name.clone().filter(|name| !topics.contains(name)),
            topics,
            excluded: BTreeSet::from_iter(self.excluded.iter().cloned()).into_iter().collect(),
            since_ms,
            before_ms,
            same_offsets: self.same_offsets,
            shifted: BTreeSet::from_iter(self.shifted.iter().cloned()).into_iter().collect(),
        })
    }

    /// This command without --dry-run. `point` takes the place of the point that the flags choose.
    pub(super) fn command(&self, point: Option<i64>) -> String {
        let path = |path: &PathBuf| path.to_string_lossy().into_owned();
        let values: [(&str, Vec<String>); 14] = [
            ("--from", self.from.iter().map(path).collect()),
            ("--to", vec![self.to.clone()]),
            ("--bootstrap-server", Vec::from_iter(self.servers.bootstrap_server.clone())),
            ("--owner", Vec::from_iter(self.owner.clone())),
            ("--point", Vec::from_iter(point.or(self.point).map(|id| id.to_string()))),
            ("--at", Vec::from_iter(self.at.ms.filter(|_| point.is_none()).map(rfc3339))),
            ("--topic", self.topics.clone()),
            ("--exclude", self.excluded.clone()),
            ("--as", Vec::from_iter(self.new_name.clone())),
            ("--since", Vec::from_iter(self.since.clone())),
            ("--before", Vec::from_iter(self.before.clone())),
            ("--shift-offsets", self.shifted.clone()),
            ("--directory", self.directory.iter().map(path).collect()),
            ("--throttle", Vec::from_iter(self.throttle.map(|rate| rate.to_string()))),
        ];
        let switches = [
            ("--same-offsets", self.same_offsets),
            ("--no-acls", self.no_acls),
            ("--no-compare", self.no_compare),
            ("--accept-loss", self.accept_loss),
            ("--yes", self.consent.yes),
        ];
        let values = values.iter().flat_map(|(name, values)| values.iter().map(|value| flag(name, value)));
        let switches = switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| name.to_owned());
        format!(
            "kagami restore {}",
            Vec::from_iter(values.chain(cli_support::store_name::KeyFile::flag()).chain(switches)).join(" ")
        )
    }

    /// Another restore between the same store and Kafka.
    pub(super) fn command_with(&self, flags: &str) -> String {
        let from = self.from.iter().map(|path| flag("--from", &path.to_string_lossy()));
        let servers = self.servers.bootstrap_server.iter().map(|it| flag("--bootstrap-server", it));
        let places = Vec::from_iter(
            from.chain([flag("--to", &self.to)])
                .chain(servers)
                .chain(cli_support::store_name::KeyFile::flag()),
        );
        format!("kagami restore {} {flags}", places.join(" "))
    }

    /// It names no further point, because that would accept the incidents before it.
    pub(super) fn command_that_shifts(&self, topics: &[String]) -> String {
        let patterns = match topics.len() > MOST_FLAGS {
            true => vec![topics.join("|").replace('.', r"\.")],
            false => topics.to_vec(),
        };
        patterns
            .iter()
            .fold(self.command(None), |command, it| format!("{command} {}", flag("--shift-offsets", it)))
    }
}

//! PURE: the operator's choices, and the file that says them.

use std::path::{Path, PathBuf};

use clap::Args;
use common::config::mirror::acls::SOURCE_SUPER_USERS;
use serde_json::json;

use crate::standby::file::Grant;

#[derive(Args, Default)]
pub struct Choices {
    /// The client properties file of Kafka's administrator. The new file holds only its path.
    #[arg(long, value_name = "FILE")]
    pub source: PathBuf,
    /// Kafka's brokers, if that file does not name them.
    #[arg(long, value_name = "HOST:PORT")]
    pub bootstrap_server: Option<String>,
    /// The name of the Kafka cluster in later commands.
    #[arg(long, value_name = "NAME", default_value = "kafka")]
    pub source_name: String,
    /// Copy the topics with this name or pattern, also those that Kafka gets later; may be repeated.
    #[arg(long, value_name = "REGEX", default_value = ".*")]
    pub topic: Vec<String>,
    /// What `connect` may permit the mirror at Kafka: copy, fence, failback, padding
    /// [default: copy,fence; with --one-machine: copy].
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = grant)]
    allow: Vec<Grant>,
    /// The machines of the controllers, separated by commas [default: three examples to replace].
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', requires = "brokers")]
    controllers: Vec<String>,
    /// The machines of the brokers, separated by commas [default: three examples to replace].
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', requires = "controllers")]
    pub brokers: Vec<String>,
    /// Run one controller and one broker on this machine. With --bucket, the file describes a backup.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["controllers", "brokers"])]
    pub one_machine: Option<String>,
    /// Turn on tiered storage and the backup, in s3://BUCKET/PREFIX.
    #[arg(long, value_name = "URL", help_heading = "Bucket")]
    pub bucket: Option<String>,
    /// The address of the store, unless it is Amazon S3.
    #[arg(long, value_name = "URL", requires = "bucket", help_heading = "Bucket")]
    bucket_endpoint: Option<String>,
    /// The region of the bucket.
    #[arg(long, value_name = "REGION", requires = "bucket", help_heading = "Bucket")]
    bucket_region: Option<String>,
    /// The private CA of the store.
    #[arg(long, value_name = "FILE", requires = "bucket", help_heading = "Bucket")]
    bucket_ca: Option<PathBuf>,
    /// A file with remote.log.store.access.key.id and remote.log.store.secret.access.key [default: store.properties].
    #[arg(long, value_name = "FILE", requires = "bucket", help_heading = "Bucket")]
    bucket_credentials: Option<PathBuf>,
}

/// What the command has learned about Kafka, for the configs of the mirror.
#[derive(Default)]
pub struct Learned {
    /// Users of Kafka that no application uses.
    pub unneeded: Vec<String>,
    pub with_quotas: bool,
    /// The operator's answer.
    pub super_users: Option<String>,
}

fn grant(word: &str) -> Result<Grant, String> {
    let known = Grant::ALL.into_iter().find(|grant| grant.word() == word);
    known.ok_or_else(|| format!("allowed are {}", Grant::ALL.map(Grant::word).join(", ")))
}

/// JSON's escapes are also those of TOML.
pub fn string(text: &str) -> String {
    json!(text).to_string()
}

fn list(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    format!("[{}]", Vec::from_iter(items.into_iter().map(|item| string(item.as_ref()))).join(", "))
}

/// A regular expression for exactly this name.
fn exactly(name: &str) -> String {
    name.chars()
        .flat_map(|letter| r"\.+*?()|[]{}^$,".contains(letter).then_some('\\').into_iter().chain([letter]))
        .collect()
}

impl Choices {
    pub fn is_backup(&self) -> bool {
        self.one_machine.is_some() && self.bucket.is_some()
    }

    /// `locate` gives a path as the new file must name it.
    pub fn text(&self, name: &str, learned: &Learned, locate: &dyn Fn(&Path) -> String) -> String {
        let Learned { unneeded, with_quotas, super_users } = learned;
        let super_users =
            super_users.iter().map(|users| format!(r#""{SOURCE_SUPER_USERS}" = {}, "#, string(users)));
        let hosts = |given: &[String], letter: char| match (&self.one_machine, given) {
            (Some(host), _) => list([host]),
            (None, []) => list((1..=3).map(|number| format!("{name}-{letter}{number}.example.com"))),
            (None, given) => list(given),
        };
        let allow: &[Grant] = match (&self.allow[..], &self.one_machine) {
            ([], Some(_)) => &[Grant::Copy],
            ([], None) => &[Grant::Copy, Grant::Fence],
            (given, _) => given,
        };
        let line = |key: &str, value: Option<&str>| {
            value.map(|value| format!("{key} = {}\n", string(value))).unwrap_or_default()
        };
        let bucket = self.bucket.as_deref().map(|url| {
            let credentials =
                locate(self.bucket_credentials.as_deref().unwrap_or(Path::new("store.properties")));
            let lines = [
                line("url", Some(url)),
                line("endpoint", self.bucket_endpoint.as_deref()),
                line("region", self.bucket_region.as_deref()),
                line("ca", self.bucket_ca.as_deref().map(locate).as_deref()),
                line("credentials", Some(&credentials)),
            ];
            format!("[bucket]\n{}\n", lines.concat())
        });
        format!(
            r#"name = {name}

[nodes]
controllers = {controllers}
brokers = {brokers}

[source]
name = {source}
admin = {admin}
{bootstrap}# What the mirror may do at Kafka: "copy", "fence", and for the way back "failback" and "padding".
allow = {allow}

{bucket}[mirrors.dr]
source = {source}
topics = {topics}
config = {{ {purpose}{quotas}{super_users}"mirror.users.exclude" = {unneeded} }}
"#,
            name = string(name),
            controllers = hosts(&self.controllers, 'c'),
            brokers = hosts(&self.brokers, 'b'),
            source = string(&self.source_name),
            admin = string(&locate(&self.source)),
            bootstrap = line("bootstrap", self.bootstrap_server.as_deref()),
            allow = list(allow.iter().map(|grant| grant.word())),
            bucket = bucket.unwrap_or_default(),
            purpose = if self.is_backup() { r#""mirror.purpose" = "backup", "# } else { "" },
            super_users = String::from_iter(super_users),
            quotas = if *with_quotas { r#""mirror.quotas.include" = "*", "# } else { "" },
            topics = list(&self.topic),
            unneeded = string(&Vec::from_iter(unneeded.iter().map(|user| exactly(user))).join(",")),
        )
    }
}

#[cfg(test)]
mod tests {
    use common::config::mirror::users::is_excluded;

    use super::*;
    use crate::standby::file::Standby;

    #[test]
    fn the_fullest_file_is_short_and_keeps_each_text_as_it_was_given() {
        let choices = Choices {
            source: "a \"b\"\n[c]\\.properties".into(),
            bootstrap_server: Some("kafka:9093".into()),
            source_name: "paris".into(),
            topic: vec![r"eu\..*".into()],
            bucket: Some("s3://backup/berlin".into()),
            bucket_endpoint: Some("https://store.example.com".into()),
            bucket_region: Some("eu-central-1".into()),
            bucket_ca: Some("ca.pem".into()),
            ..Choices::default()
        };
        let super_users = r#"User:CN=a\,b,O="c";User:d"#.to_owned();
        let learned = Learned {
            unneeded: vec!["a.b,c(".into()],
            with_quotas: true,
            super_users: Some(super_users.clone()),
        };
        let text = choices.text("berlin", &learned, &|path| path.display().to_string());
        assert!(text.lines().count() <= 25, "{text}");
        let standby = Standby::parse(&text).unwrap();
        assert_eq!(standby.source.admin, choices.source);
        let wish = standby.mirrors["dr"]
            .wish_with("dr", [("bootstrap.servers".into(), "a:1".into())].into())
            .unwrap();
        assert_eq!(wish.patterns, choices.topic);
        assert_eq!(wish.configs[SOURCE_SUPER_USERS], super_users);
        assert_eq!(
            ["a.b,c(", "axb,c(", "a.b"].map(|user| is_excluded(&wish.configs, user)),
            [true, false, false]
        );
    }
}

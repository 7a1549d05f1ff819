//! PURE: completes the advice that changes a config of a mirror. A new value of a list replaces the old one, so the
//! advice gives the whole value. At a standby from a file, `kagami standby apply` would undo a `kagami mirror alter`, so
//! the advice names the line for that file.

use common::config::mirror::{
    GROUPS_WAIT_EXCLUDE, MIRROR_CONFIGS, acls, extended_list, lists, mirror_config_def, own_retention,
    settings, topics, users,
};
use kagami_mirror::reason::ReasonCode;
use serde_json::json;

use super::command::{Access, Argument, Command};
use super::finding::Finding;
use super::mirror::MirrorStatus;
use super::standby_file::{apply, keys_in};

/// The advice adds names to these lists. It shortens or corrects the others.
const EXTENDED: [&str; 6] = [
    acls::CHECK_EXCLUDE,
    topics::EXCLUDE,
    users::EXCLUDE,
    settings::EXCLUDE,
    GROUPS_WAIT_EXCLUDE,
    own_retention::TOPICS,
];
/// In a suggested command, it stands for a list that the operator must correct.
const LIST: &str = "LIST";

impl MirrorStatus {
    /// The last step for each finding of a mirror.
    pub(super) fn advised(&self, found: Finding, here: &Access) -> Finding {
        let is_in_file = here.has_standby_file && !self.has_moved();
        let mut found = found.for_standby_file(here);
        let named = self.named_lists(&found).into_iter();
        let mut sentences =
            Vec::from_iter(named.filter_map(|key| self.whole_list(key, &found, here, is_in_file)));
        if is_in_file {
            found = self.for_source_table(found, here);
            sentences
                .extend(found.remedy.iter_mut().filter_map(|command| self.turn_into_edit(command, here)));
            let is_config =
                |key: &str| key.starts_with("mirror.") && MIRROR_CONFIGS.iter().any(|it| it.name == key);
            let table = self.table();
            if keys_in(&found.advice).any(is_config) && !sentences.iter().any(|it| it.contains(&table)) {
                let apply = apply(here, "").line(here);
                sentences.push(format!("Change such a config in `config` of {table}, and run `{apply}`."));
            }
        }
        sentences.into_iter().fold(found, Finding::also)
    }

    /// `kagami standby apply` leaves such a mirror alone.
    fn has_moved(&self) -> bool {
        let told = &self.described;
        told.drill.is_some()
            || told.stopped_patterns.is_some()
            || !told.borrowed.is_empty()
            || (!self.groups.is_empty() && self.read_only().next().is_none())
    }

    fn table(&self) -> String {
        let name = if self.name.contains('.') { json!(self.name).to_string() } else { self.name.clone() };
        format!("[mirrors.{name}] in the standby's file")
    }

    /// JSON's escapes are also those of TOML.
    fn line_in_file(&self, key: &str, value: &str) -> String {
        match (key, value) {
            (topics::INCLUDE, LIST) => format!("`topics = [{LIST}]` into {}", self.table()),
            _ => format!("`{} = {}` into `config` of {}", json!(key), json!(value), self.table()),
        }
    }

    fn named_lists(&self, found: &Finding) -> Vec<&'static str> {
        let in_details = |key: &str| {
            EXTENDED.contains(&key)
                // Its details name the list as the cause.
                && !found.is(ReasonCode::GroupOffsetsDiffer)
                && found.details.iter().any(|it| keys_in(&it.text).any(|named| named == key))
        };
        let in_commands = |key: &str| {
            let placeholder = Argument::Word(format!("{key}={LIST}"));
            found.remedy.iter().any(|it| self.altered(it).is_some() && it.arguments.contains(&placeholder))
        };
        let is_named = |key: &&str| {
            keys_in(&found.advice).any(|named| named == *key) || in_details(key) || in_commands(key)
        };
        lists().map(|def| def.name).filter(is_named).collect()
    }

    fn whole_list(&self, key: &str, found: &Finding, here: &Access, is_in_file: bool) -> Option<String> {
        let Some(set) = &self.described.lists else {
            let advice = format!("A new value of {key} replaces the whole list, so keep its other items.");
            return (EXTENDED.contains(&key) && !is_in_file).then_some(advice);
        };
        let set = set.iter().find(|it| *it.name == *key).and_then(|it| it.value.as_deref());
        if !EXTENDED.contains(&key) {
            return set.map(|value| format!("The whole value of {key} is now `{value}`."));
        }
        let awaited = self.described.group_offsets.as_ref().and_then(|told| told.open_transaction.as_ref());
        let mut names = match key {
            topics::EXCLUDE | own_retention::TOPICS => {
                Vec::from_iter(found.topics.iter().map(String::as_str))
            }
            GROUPS_WAIT_EXCLUDE => Vec::from_iter(awaited.map(|open| open.topic.as_str())),
            _ if found.is(ReasonCode::ProtocolMissing) => vec!["listener.name.NAME"],
            _ => Vec::new(),
        };
        if names.is_empty() {
            names.push("NAME");
        }
        // The name `orders.v1` must not choose `orders-v1`.
        let whole =
            extended_list(key, set, &Vec::from_iter(names.iter().map(|name| name.replace('.', r"\."))));
        Some(if is_in_file {
            let (line, apply) = (self.line_in_file(key, &whole), apply(here, "").line(here));
            format!("To extend {key}, put {line}, and run `{apply}`.")
        } else {
            let alter = self.command("alter").option("--config", &format!("{key}={whole}"));
            format!("To extend {key}, run `{}`.", alter.line(here))
        })
    }

    /// The arguments that follow the mirror's name. `None`: the command does not alter this mirror.
    fn altered<'a>(&self, command: &'a Command) -> Option<&'a [Argument]> {
        command.arguments.strip_prefix(&self.command("alter").arguments[..])
    }

    /// Replaces a `kagami mirror alter` with `kagami standby apply`, and gives the sentence with the edit.
    fn turn_into_edit(&self, command: &mut Command, here: &Access) -> Option<String> {
        let flags = self.altered(command)?;
        let lines = Vec::from_iter(flags.iter().filter_map(|flag| {
            let Argument::Word(word) = flag else { return None };
            let (key, value) = word.split_once('=')?;
            // `apply` does not notice a line that is removed.
            let value = if value.is_empty() { mirror_config_def(key)?.default? } else { value };
            Some(self.line_in_file(key, value))
        }));
        if lines.is_empty() {
            return None;
        }
        let is_dry_run = flags.contains(&Argument::Word("--dry-run".to_owned()));
        let apply = apply(here, if is_dry_run { "--dry-run" } else { "" });
        *command = if command.purpose.is_empty() { apply } else { apply.to(command.purpose.as_str()) };
        Some(format!("Before the command below, put {}.", lines.join(", and ")))
    }

    /// The mirror gets its way to Kafka from `[source]`.
    fn for_source_table(&self, found: Finding, here: &Access) -> Finding {
        use ReasonCode::{Authentication, FirstContact, OtherSourceCluster, OwnCluster};
        let advice = match ReasonCode::from_name(&found.code) {
            Some(OtherSourceCluster | OwnCluster) => {
                "correct the DNS name that the mirror uses. Or correct the address in [source] of the standby's file, \
                 or in the client file that it names."
            }
            Some(FirstContact) if self.first_contact_error.is_some() => {
                "check the network link, and the address and the client file in [source] of the standby's file."
            }
            Some(Authentication) => {
                "if Kafka has a new CA, add it to the client file that [source] of the standby's file names. If Kafka \
                 refuses the mirror's password, add --new-password to the command below."
            }
            _ => return found,
        };
        found.fix(advice).run(apply(here, ""))
    }
}

#[cfg(test)]
mod tests {
    use common::config::broker::BROKER_CONFIGS;
    use common::config::topic::topic_config_def;
    use kagami_mirror::reason::Reason;
    use protocol::mirror::create_mirror::MirrorConfig;
    use protocol::mirror::mirror_commands::Drill;

    use super::*;

    fn berlin(has_standby_file: bool) -> Access {
        Access {
            name: "berlin".into(),
            flags: "--cluster berlin".into(),
            has_standby_file,
            ..Access::default()
        }
    }

    /// Each of its lists has the item `old`.
    fn mirror() -> MirrorStatus {
        let mut mirror = MirrorStatus::of("dr".into(), &[], Vec::new(), None, 0);
        let set = lists().map(|def| MirrorConfig { name: def.name.into(), value: Some("old".into()) });
        mirror.described.lists = Some(set.collect());
        mirror
    }

    #[test]
    fn each_advice_that_names_a_list_shows_what_the_list_has() {
        for (&code, has_file) in ReasonCode::ALL.iter().flat_map(|code| [(code, false), (code, true)]) {
            let names_list = keys_in(code.row().fix).any(|key| lists().any(|def| def.name == key));
            let advice = mirror().advised(Finding::of(code), &berlin(has_file)).advice;
            let is_extended = advice.contains("old,") && advice.contains("NAME");
            let shows = is_extended || (advice.contains("is now `old`") && !advice.contains(".exclude"));
            assert_eq!(shows, names_list, "{code:?}: {advice}");
        }
    }

    #[test]
    fn the_new_list_has_the_exact_names_of_the_topics() {
        let found = Finding::of(ReasonCode::PatternsOverlap).of_topics(["__a.b"]);
        let advice = |has_file| mirror().advised(found.clone(), &berlin(has_file)).advice;
        let alter = r"`kagami mirror alter --cluster berlin --mirror dr --config 'mirror.topics.exclude=old,__a\.b'`.";
        assert!(advice(false).ends_with(alter), "{}", advice(false));
        assert!(
            advice(true).contains(r#"`"mirror.topics.exclude" = "old,__a\\.b"` into"#),
            "{}",
            advice(true)
        );
    }

    #[test]
    fn no_advice_for_a_standby_from_a_file_leads_past_that_file() {
        use ReasonCode::*;
        // No file changes for these restarts, so `apply` would not make them.
        let only_restart = [DiskOffline, InvariantViolated, ListenerFaulty, RestorePointUnreadable];
        // These only speak of a restart.
        let other = [NotKnown, SyncUnconfirmed];
        for &code in ReasonCode::ALL {
            let Finding { advice, remedy, .. } = mirror().advised(Finding::of(code), &berlin(true));
            let whole = advice.clone() + &String::from_iter(remedy.iter().map(|it| it.line(&berlin(true))));
            let is_key = |key: &str| {
                topic_config_def(key).is_none()
                    && (key.ends_with(".*")
                        || BROKER_CONFIGS.iter().chain(MIRROR_CONFIGS).any(|it| it.name == key))
            };
            if keys_in(&advice).any(|key| key.contains('.') && is_key(key)) {
                let names_both =
                    advice.contains("standby's file") && whole.contains("standby apply berlin.toml");
                assert!(names_both, "{code:?}: {whole}");
            }
            let by_hand = ["mirror alter", "render", "properties", "--config FILE"];
            assert!(!by_hand.iter().any(|words| whole.contains(words)), "{code:?}: {whole}");
            let restarts = advice.to_lowercase().replace("restarts", "").contains("restart");
            assert_eq!(restarts, only_restart.contains(&code) || other.contains(&code), "{code:?}: {whole}");
        }
    }

    #[test]
    fn a_command_that_alters_the_mirror_becomes_a_line_for_the_file_until_a_failover() {
        for (config, line) in [
            ("'mirror.quotas.include=*'", r#"`"mirror.quotas.include" = "*"` into `config` of [mirrors.dr]"#),
            ("mirror.acl.include=", r#"`"mirror.acl.include" = "*"`"#),
            (
                "mirror.topics.include=LIST",
                "is now `old`. Before the command below, put `topics = [LIST]` into",
            ),
        ] {
            let alter = format!("kagami mirror alter $CLUSTER_FLAGS --mirror dr --config {config}");
            let found = Finding::from(&Reason::new(ReasonCode::AclsDiffer, "").mended_by(alter));
            let (mut mirror, here) = (mirror(), berlin(true));
            let advised = mirror.advised(found.clone(), &here);
            assert!(advised.advice.contains(line), "{advised:?}");
            assert_eq!(advised.remedy, [apply(&here, "")]);
            mirror.described.drill = Some(Drill::default());
            assert_eq!(mirror.advised(found.clone(), &here).remedy, found.remedy);
        }
    }
}

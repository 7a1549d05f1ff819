//! PURE: tells the operator which topic configs still differ from the source's after a sync, why, and how to fix that.

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::{TOPIC_PROPERTIES_EXCLUDE, extended_list};
use common::config::topic::copying::{
    ConfigPlan, DescribedTopic, LocalTopic, Obstacle, is_record_key, is_same,
};
use common::config::topic::{deleting, validate_topic_config};
use common::words::flag;
use kagami_mirror::reason::kafka_tools::KafkaTools;
use kagami_mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode};

use super::findings::{printable, shell_word};
pub use crate::source::configs::{refusal, request};

/// After a change of sides, this cluster may have the only copy of the older records.
const WOULD_DELETE: &str = "in mirror.topic.properties.exclude; the source's value would delete records here";

/// The operator has chosen both values, so no advice makes them equal.
const OWN_RETENTION: &str = "each cluster has its own retention";

/// An exclusion alone keeps a longer history only after a change of sides (ADR 76).
const FOLLOWS_LOG_START: &str = "excluded from copying, but a copy deletes what its source deletes, except after a \
    change of sides; to keep a longer history, use mirror.own.retention.topics";

const IS_FENCE: &str = "a fence of the source, which a copy never takes";

const REFUSED: &str = "this cluster refuses the value; to accept that, exclude the key";

const MIN_IN_SYNC: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// A mirror, and its value of `mirror.topic.properties.exclude` if that is set.
#[derive(Clone, Copy)]
pub struct Exclusions<'a> {
    pub mirror: &'a str,
    pub list: Option<&'a str>,
}

impl Exclusions<'_> {
    /// A new list replaces the default list, which keeps the source's weaker durability away. So it is given whole.
    fn command_to_add(self, keys: &[&str]) -> Option<String> {
        // The source chooses its keys, and a key must not pass for a wider regular expression.
        let is_plain = |key: &&str| key.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        let keys = Vec::from_iter(keys.iter().copied().filter(is_plain).map(str::to_owned));
        let list = extended_list(TOPIC_PROPERTIES_EXCLUDE, self.list, &keys);
        let config = flag("--config", &format!("{TOPIC_PROPERTIES_EXCLUDE}={list}"));
        (!keys.is_empty()).then(|| {
            format!("kagami mirror alter {CLUSTER_FLAGS} {} {config}", flag("--mirror", self.mirror))
        })
    }
}

/// The differences that stay after the plan: one reason for all keys with the same cause.
/// `keeps_older`: the copy is known to keep the records that expire at its source.
pub fn reasons(
    topic: &str,
    source: &DescribedTopic,
    here: LocalTopic<'_>,
    plan: &ConfigPlan,
    keeps_older: bool,
    tools: &KafkaTools,
    exclusions: Exclusions<'_>,
) -> Vec<Reason> {
    if plan.differing.is_empty() {
        return Vec::new();
    }
    let own = plan.applied_to(here.own);
    let here = LocalTopic { own: &own, ..here };
    let mut by_cause = BTreeMap::<_, Vec<&str>>::new();
    for (key, obstacle) in plan.differing.iter().filter(|(key, _)| !is_safer_here(key, source, here)) {
        let cause = match obstacle {
            // `third_site::fenced_by_another` reports it.
            Obstacle::Fence if source.has_fence_of_mirror() => continue,
            Obstacle::Excluded if is_taken_when_writable(key, source, here) => continue,
            Obstacle::Excluded if deleting::is_retention(key) => {
                let is_in_force = keeps_older || !keeps_less(key, source, here);
                (ReasonCode::ConfigDiffers, if is_in_force { OWN_RETENTION } else { FOLLOWS_LOG_START })
            }
            Obstacle::Excluded if keeps_less(key, source, here) => (ReasonCode::ConfigDiffers, WOULD_DELETE),
            _ => cause(key, *obstacle, source),
        };
        // No command shortens a retention here. The source gets the longer value instead.
        let is_for_source = !matches!(obstacle, Obstacle::Excluded)
            && deleting::is_retention(key)
            && keeps_less(key, source, here);
        by_cause.entry((cause, is_for_source)).or_default().push(key);
    }
    let reason = |(((code, why), is_for_source), keys): (((ReasonCode, &str), bool), Vec<&str>)| {
        let values = Vec::from_iter(keys.iter().map(|key| both_values(key, source, here)));
        let advice =
            if is_for_source { ". To keep the records on both sides, raise it at the source" } else { "" };
        let reason = Reason::new(code, printable(&format!("{} ({why}){advice}", values.join(", "))));
        let command = if is_for_source {
            let longest = keys.iter().filter_map(|key| Some((*key, here.highest_limit(key)?.as_str())));
            tools.set_configs(topic, &Vec::from_iter(longest))
        } else if keys.iter().all(|key| plan.differing.get(*key) == Some(&Obstacle::Refused)) {
            exclusions.command_to_add(&keys)
        } else {
            command(topic, &keys, source)
                .filter(|_| ![IS_FENCE, OWN_RETENTION, FOLLOWS_LOG_START].contains(&why))
        };
        Reason { command, ..reason.of_topic(topic) }
    };
    by_cause.into_iter().map(reason).collect()
}

/// For a copy that has its own retention. Whoever has raised its retention.ms may not know of a limit of size that
/// comes from the brokers' defaults, or that the copy has taken over from its source.
pub fn size_limit(topic: &str, source: &DescribedTopic, here: LocalTopic<'_>) -> Option<Reason> {
    const BYTES: &str = "retention.bytes";
    let (ms, source_ms) = (here.highest_limit("retention.ms")?, source.value("retention.ms")?);
    let bytes = here.values(BYTES).filter_map(|limit| limit.trim().parse::<u64>().ok()).min()?;
    let is_chosen = here.own.get(BYTES).is_some_and(|own| !is_same(BYTES, source.value(BYTES), own));
    let deletes = here.values("cleanup.policy").any(|policy| policy.contains("delete"));
    (deletes && !is_chosen && deleting::is_longer(ms, source_ms)).then(|| {
        let detail = format!("retention.ms is {ms}, but {BYTES} limits each partition to {bytes} bytes");
        let lift =
            format!("kagami topic alter {CLUSTER_FLAGS} {} --config {BYTES}=-1", flag("--topic", topic));
        Reason::new(ReasonCode::SizeLimitsHistory, detail).of_topic(topic).mended_by(lift)
    })
}

/// For a copy whose own configs, after the plan, protect acknowledged records less than each broker's defaults do.
pub fn less_durable(
    topic: &str,
    here: LocalTopic<'_>,
    plan: &ConfigPlan,
    is_excluded: impl Fn(&str) -> bool,
    exclusions: Exclusions<'_>,
) -> Option<Reason> {
    let (mut keys, mut details) = (Vec::new(), Vec::new());
    for key in [MIN_IN_SYNC, UNCLEAN_ELECTION] {
        let strength = |value: &str| match key {
            MIN_IN_SYNC => value.trim().parse::<i32>().ok(),
            _ => Some(i32::from(value.trim().eq_ignore_ascii_case("false"))),
        };
        let own = plan.changes.get(key).map_or(here.own.get(key), Option::as_ref);
        let weakest = here.defaults.iter().filter_map(|it| it.get(key)).min_by_key(|it| strength(it));
        if let Some((own, default)) =
            own.zip(weakest).filter(|(own, default)| strength(own) < strength(default))
        {
            keys.push(key);
            details.push(format!("{key} is {own}, and the default is {default}"));
        }
    }
    if keys.is_empty() {
        return None;
    }
    // The mirror would undo a change of the topic.
    let command = if keys.iter().all(|key| is_excluded(key)) {
        let flags = String::from_iter(keys.iter().map(|key| format!(" --delete-config {key}")));
        Some(format!("kagami topic alter {CLUSTER_FLAGS} {}{flags}", flag("--topic", topic)))
    } else {
        exclusions.command_to_add(&[MIN_IN_SYNC, UNCLEAN_ELECTION])
    };
    Some(Reason { command, ..Reason::new(ReasonCode::LessDurable, details.join("; ")).of_topic(topic) })
}

fn keeps_less(key: &str, source: &DescribedTopic, here: LocalTopic<'_>) -> bool {
    let changes = [(key.to_owned(), source.value(key).cloned())].into();
    !here.stricter(&ConfigPlan { changes, ..ConfigPlan::default() }).is_empty()
}

/// The controller sets the source's type of timestamps then, unless that is only the ordinary default.
fn is_taken_when_writable(key: &str, source: &DescribedTopic, here: LocalTopic<'_>) -> bool {
    key == "message.timestamp.type"
        && !here.own.contains_key(key)
        && (source.own.contains_key(key) || source.value(key).is_some_and(|value| value != "CreateTime"))
}

/// No reason advises an operator to protect acknowledged records less.
fn is_safer_here(key: &str, source: &DescribedTopic, here: LocalTopic<'_>) -> bool {
    let count = |value: &String| value.trim().parse::<i32>().ok();
    here.values(key).all(|value| match key {
        MIN_IN_SYNC => count(value) >= source.value(key).and_then(count),
        UNCLEAN_ELECTION => value == "false",
        _ => false,
    }) && here.values(key).next().is_some()
}

fn cause(key: &str, obstacle: Obstacle, source: &DescribedTopic) -> (ReasonCode, &'static str) {
    match obstacle {
        Obstacle::Excluded => (ReasonCode::ConfigDiffers, "in mirror.topic.properties.exclude"),
        Obstacle::Fence => (ReasonCode::ConfigDiffers, IS_FENCE),
        // Kafka before 4.0 allows smaller segments than Kagami. A larger segment refuses no more batches.
        Obstacle::Refused if is_record_key(key) && key != "segment.bytes" => {
            (ReasonCode::ConfigNotCopied, REFUSED)
        }
        Obstacle::Refused => (ReasonCode::ConfigDiffers, REFUSED),
        Obstacle::KeepsLess if source.own.contains_key(key) => {
            (ReasonCode::ConfigDiffers, "waits for the first cut here, or until the source's brokers agree")
        }
        Obstacle::KeepsLess => (ReasonCode::SourceKeepsLess, "the source's value can delete records here"),
    }
}

fn both_values(key: &str, source: &DescribedTopic, here: LocalTopic<'_>) -> String {
    fn shown(value: &str) -> &str {
        if value.is_empty() { "empty" } else { value }
    }
    let here = Vec::from_iter(BTreeSet::from_iter(here.values(key).map(String::as_str))).join(" or ");
    format!(
        "{key} is {} in this cluster and {} at the source",
        shown(&here),
        shown(source.value(key).map_or("", String::as_str))
    )
}

fn command(topic: &str, keys: &[&str], source: &DescribedTopic) -> Option<String> {
    let pair = |key: &&str| {
        let value = source.value(key).filter(|value| validate_topic_config(key, value).is_ok())?;
        Some(format!("--config {}", shell_word(&format!("{key}={value}"))?))
    };
    let pairs = keys.iter().map(pair).collect::<Option<Vec<_>>>()?.join(" ");
    Some(format!("kagami topic alter {CLUSTER_FLAGS} {} {pairs}", flag("--topic", topic)))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::source::SourceSettings;
    use common::config::topic::copying::MayKeepLess;
    use common::metadata::image::ConfigMap;
    use protocol::messages::describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult,
    };
    use protocol::{ErrorCode, StrBytes};

    /// What a source describes: key, value, where it comes from.
    pub(crate) fn source(entries: &[(&'static str, &'static str, i8)]) -> DescribeConfigsResult {
        let mut result = DescribeConfigsResult::default();
        result.configs = entries
            .iter()
            .map(|(key, value, source)| {
                let mut entry = DescribeConfigsResourceResult::default();
                entry.name = StrBytes::from_static_str(key);
                entry.value = Some(StrBytes::from_static_str(value));
                entry.config_source = *source;
                entry
            })
            .collect();
        result
    }

    fn reasons(topic: &str, source: &DescribedTopic, here: LocalTopic<'_>, plan: &ConfigPlan) -> Vec<Reason> {
        super::reasons(
            topic,
            source,
            here,
            plan,
            false,
            &KafkaTools { bootstrap: "paris:9092".into(), ..Default::default() },
            Exclusions { mirror: "dr", list: None },
        )
    }

    #[test]
    fn a_shorter_retention_of_the_source_is_raised_there_and_never_set_here() {
        let source = DescribedTopic::of(&source(&[("retention.ms", "2000", 5)]));
        let copy = LocalTopic { own: &here(&[("retention.ms", "5000")]), defaults: &[ConfigMap::new()] };
        let told = reasons("t", &source, copy, &copy.plan(&source, |_| false, MayKeepLess::OwnValues));
        let raise =
            "kafka-configs.sh --bootstrap-server paris:9092 --alter --topic t --add-config retention.ms=5000";
        assert_eq!(told[0].command.as_deref(), Some(raise));
    }

    #[test]
    fn an_excluded_retention_is_shown_without_advice_at_both_sites() {
        for (own, there, why) in [("5000", "-1", OWN_RETENTION), ("-1", "5000", FOLLOWS_LOG_START)] {
            let source = DescribedTopic::of(&source(&[("retention.ms", there, 1)]));
            let copy = LocalTopic { own: &here(&[("retention.ms", own)]), defaults: &[ConfigMap::new()] };
            let told = reasons("t", &source, copy, &copy.plan(&source, |_| true, MayKeepLess::OwnValues));
            assert_eq!((told.len(), &told[0].command), (1, &None));
            assert!(told[0].detail.ends_with(&format!("({why})")), "{}", told[0]);
        }
    }

    #[test]
    fn a_limit_of_size_that_nobody_chose_for_a_longer_history_is_named() {
        let source = DescribedTopic::of(&source(&[("retention.ms", "50", 5), ("retention.bytes", "9", 4)]));
        let defaults =
            [here(&[("retention.ms", "90"), ("retention.bytes", "9"), ("cleanup.policy", "delete")])];
        for (own, is_named) in [
            (None, true),
            (Some(("retention.bytes", "9")), true),
            (Some(("retention.bytes", "99")), false),
            (Some(("retention.bytes", "-1")), false),
            (Some(("retention.ms", "50")), false),
            (Some(("cleanup.policy", "compact")), false),
        ] {
            let copy = LocalTopic { own: &here(own.as_slice()), defaults: &defaults };
            assert_eq!(size_limit("t", &source, copy).is_some(), is_named, "{own:?}");
        }
    }

    fn default_exclusion() -> impl Fn(&str) -> bool {
        let settings = SourceSettings::of(&here(&[("bootstrap.servers", "a:1")]));
        move |key: &str| settings.excludes(key)
    }

    fn here(pairs: &[(&str, &str)]) -> ConfigMap {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn case_25_what_is_set_on_the_topic_is_copied_except_excluded_keys() {
        let excluded = default_exclusion();
        let source = source(&[
            ("retention.ms", "60000", 1),
            ("min.insync.replicas", "2", 1),
            ("message.timestamp.type", "LogAppendTime", 1),
            ("segment.bytes", "1073741824", 5),
            ("mirror.name", "x", 1),
        ]);
        let own = here(&[("min.insync.replicas", "1"), ("segment.ms", "5"), ("mirror.name", "m")]);
        let defaults = [here(&[("segment.bytes", "1073741824"), ("message.timestamp.type", "CreateTime")])];
        let (source, copy) = (DescribedTopic::of(&source), LocalTopic { own: &own, defaults: &defaults });
        let plan = copy.plan(&source, excluded, MayKeepLess::OwnValues);
        let expected = [("min.insync.replicas", "1"), ("retention.ms", "60000"), ("mirror.name", "m")];
        assert_eq!(plan.applied_to(&own), here(&expected));
        let told = reasons("t", &source, copy, &plan).remove(0);
        assert!(
            told.detail.contains("min.insync.replicas is 1 in this cluster and 2 at the source"),
            "{told}"
        );
        let mend = "--topic t --config min.insync.replicas=2";
        assert!(told.command.unwrap().ends_with(mend));
    }

    #[test]
    fn the_advice_on_an_excluded_key_says_if_it_deletes_records() {
        for (own, there, deletes) in [("delete", "compact,delete", true), ("compact,delete", "delete", false)]
        {
            let source = DescribedTopic::of(&source(&[("cleanup.policy", there, 1)]));
            let copy = LocalTopic { own: &here(&[("cleanup.policy", own)]), defaults: &[ConfigMap::new()] };
            let told = reasons("t", &source, copy, &copy.plan(&source, |_| true, MayKeepLess::OwnValues));
            assert_eq!(told[0].detail.contains("would delete records here"), deletes, "{}", told[0]);
        }
    }

    #[test]
    fn a_source_that_does_not_tell_is_not_one_without_configs() {
        let mut result = source(&[]);
        assert_eq!(refusal(&result), None);
        result.error_code = ErrorCode::TopicAuthorizationFailed.code();
        assert_eq!(refusal(&result).as_deref(), Some("TOPIC_AUTHORIZATION_FAILED"));
    }

    #[test]
    fn a_copy_that_protects_records_better_gets_no_warning() {
        let weak = source(&[("min.insync.replicas", "1", 5), ("unclean.leader.election.enable", "true", 4)]);
        let defaults = [here(&[("min.insync.replicas", "2"), ("unclean.leader.election.enable", "false")])];
        let weak = DescribedTopic::of(&weak);
        let copy = LocalTopic { own: &ConfigMap::new(), defaults: &defaults };
        let plan = copy.plan(&weak, default_exclusion(), MayKeepLess::OwnValues);
        assert_eq!((plan.differing.len(), reasons("t", &weak, copy, &plan)), (2, Vec::new()));
    }

    #[test]
    fn a_refused_value_fails_only_if_it_decides_on_records() {
        for (key, code) in [
            ("cleanup.policy", ReasonCode::ConfigNotCopied),
            ("segment.bytes", ReasonCode::ConfigDiffers),
            ("only.in.kafka", ReasonCode::ConfigDiffers),
        ] {
            let source = DescribedTopic::of(&source(&[(key, "100", 1)]));
            let copy = LocalTopic { own: &ConfigMap::new(), defaults: &[ConfigMap::new()] };
            let told = reasons("t", &source, copy, &copy.plan(&source, |_| false, MayKeepLess::OwnValues));
            let command = told[0].command.clone().unwrap();
            assert_eq!(told[0].code, code);
            assert!(command.contains(&format!(",min.insync.replicas,mirror.name,{key}")), "{command}");
        }
    }

    #[test]
    fn a_weaker_copy_is_first_taken_from_the_mirror_and_then_reset() {
        let weak = source(&[(MIN_IN_SYNC, "1", 5), (UNCLEAN_ELECTION, "true", 4)]);
        let defaults = [here(&[(MIN_IN_SYNC, "2"), (UNCLEAN_ELECTION, "false")])];
        let advice = |own: &[(&str, &str)], is_excluded: bool| {
            let copy = LocalTopic { own: &here(own), defaults: &defaults };
            let plan = copy.plan(&DescribedTopic::of(&weak), |_| is_excluded, MayKeepLess::OwnValues);
            let exclusions = Exclusions { mirror: "dr", list: Some("segment.ms") };
            less_durable("t", copy, &plan, |_| is_excluded, exclusions).and_then(|reason| reason.command)
        };
        let exclude = advice(&[], false).unwrap();
        assert!(exclude.contains(&format!("=segment.ms,{MIN_IN_SYNC},{UNCLEAN_ELECTION}")), "{exclude}");
        let reset = advice(&[(MIN_IN_SYNC, "1")], true).unwrap();
        assert!(reset.ends_with("--topic t --delete-config min.insync.replicas"), "{reset}");
        assert_eq!((advice(&[], true), advice(&[(MIN_IN_SYNC, "3")], true)), (None, None));
    }
}

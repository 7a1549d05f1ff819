use common::ids::MetadataOffset;

use super::*;

fn shown(own: &str) -> Shown {
    let pairs = own.split(' ').filter_map(|pair| pair.split_once('='));
    let own: ConfigMap = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let default = ("compression.type".to_owned(), "producer".to_owned());
    Shown { inherited: [default].into_iter().filter(|(key, _)| !own.contains_key(key)).collect(), own }
}

const OLD: &str = "max.message.bytes=5000";
const FENCED: &str = "max.message.bytes=78 compression.type=gzip";

fn fence(is_being_given_back: bool) -> BorrowedConfigs {
    let keys = take_fence("t", &shown(OLD)).keys.into_iter();
    BorrowedConfigs {
        purpose: Purpose::Fence,
        stage: BorrowStage::Changing,
        keys: keys.map(|key| BorrowedKey { is_being_given_back, ..key }).collect(),
        version: MetadataOffset(1),
        since_ms: 0,
        trouble: String::new(),
        sum_of_ends: -1,
    }
}

fn written(borrowed: &BorrowedConfigs, views: &[&str]) -> String {
    let views = Vec::from_iter(views.iter().map(|own| shown(own)));
    let all = writes(borrowed, &Vec::from_iter(&views)).into_iter();
    Vec::from_iter(all.map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("-")))).join(" ")
}

#[test]
fn old_values_return_also_if_kafka_does_not_show_the_fence_yet() {
    for view in [FENCED, OLD] {
        assert_eq!(written(&fence(true), &[view]), "max.message.bytes=5000 compression.type=-");
    }
    assert!(shown(OLD).has_reached(&fence(true)) && !shown(FENCED).has_reached(&fence(true)));
    assert!(shown(FENCED).has_reached(&fence(false)) && !shown(OLD).has_reached(&fence(false)));
}

#[test]
fn a_value_of_somebody_else_is_not_overwritten() {
    let raised = "max.message.bytes=9000 compression.type=gzip";
    assert_eq!(written(&fence(true), &[raised]), "compression.type=-");
    assert!(shown("max.message.bytes=9000").has_reached(&fence(true)));
    assert_eq!(shown(raised).before(Some(&fence(false))), shown("max.message.bytes=9000"));
}

#[test]
fn readers_see_the_old_values_behind_a_fence() {
    assert_eq!(shown(FENCED).before(Some(&fence(false))), shown(OLD));
}

#[test]
fn one_line_lifts_the_fence() {
    assert_eq!(
        lift_command(&KafkaTools::for_source("a:1, b:2", &ConfigMap::new()), "t", &fence(false).keys),
        "kafka-configs.sh --bootstrap-server 'a:1, b:2' --alter --topic t --add-config max.message.bytes=5000 \
         --delete-config compression.type"
    );
}

//! Normalises values that Java accepts in several spellings, such as `SSL://host:9093`, to the one that mirrors accept.

use super::{BOOTSTRAP_SERVERS, CERTIFICATES, CHAIN, ClientFile, KEY};
use crate::config::ValueType;
use crate::config::definition::split_list;
use crate::config::mirror::{MIRROR_CONFIGS, mirror_config_def};

const VERSIONS: &str = "ssl.enabled.protocols";

/// As in Java, the text before `://` means nothing: only `security.protocol` chooses the protocol.
pub fn without_schemes(list: &str) -> String {
    let is_name =
        |text: &str| text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-%._".contains(letter));
    let addresses = list.split(',').map(|address| {
        address
            .split_once("://")
            .filter(|(scheme, _)| is_name(scheme.trim()))
            .map_or(address, |(_, rest)| rest)
    });
    Vec::from_iter(addresses).join(",")
}

pub(super) fn unify(file: &mut ClientFile) {
    for def in MIRROR_CONFIGS {
        if let (ValueType::OneOf(words), Some(value)) = (def.value_type, file.text(def.name))
            && let Some(word) = known(words, value)
        {
            file.values.set(def.name, word);
        }
    }
    if let Some(list) = file.values.get(BOOTSTRAP_SERVERS).map(without_schemes) {
        file.values.set(BOOTSTRAP_SERVERS, list);
    }
    // openssl writes lines for people before a block.
    for key in [CERTIFICATES, CHAIN, KEY] {
        let text = file.values.get(key).unwrap_or_default();
        if let Some(at) = text.find("-----BEGIN ").filter(|at| !text[..*at].trim().is_empty()) {
            let blocks = text[at..].to_owned();
            file.values.set(key, blocks);
        }
    }
    keep_known_versions(file);
    // The first bytes of a store tell its type, and ssl.enabled.protocols chooses the versions.
    for (key, store) in [
        ("ssl.protocol", None),
        ("ssl.keystore.type", Some("ssl.keystore.location")),
        ("ssl.truststore.type", Some("ssl.truststore.location")),
    ] {
        let is_foreign = mirror_config_def(key)
            .zip(file.values.get(key))
            .is_some_and(|(def, value)| def.validate(value).is_err());
        if is_foreign && store.is_none_or(|store| file.text(store).is_none()) {
            file.skip(key);
        }
    }
    if file.text(KEY).is_some() {
        file.values.set("ssl.keystore.type", "PEM");
    }
}

fn known(words: &[&'static str], value: &str) -> Option<&'static str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(value))
}

/// A list of old versions alone stays, and is refused.
fn keep_known_versions(file: &mut ClientFile) {
    let Some(ValueType::ListOf(words)) = mirror_config_def(VERSIONS).map(|def| def.value_type) else {
        return;
    };
    let Some(list) = file.text(VERSIONS).filter(|list| split_list(list).any(|item| !words.contains(&item)))
    else {
        return;
    };
    let kept = Vec::from_iter(split_list(list).filter_map(|item| known(words, item)));
    let others = Vec::from_iter(split_list(list).filter(|item| known(words, item).is_none())).join(" and ");
    if kept.is_empty() {
        return;
    }
    file.values.set(VERSIONS, kept.join(","));
    if !others.is_empty() {
        file.skipped.insert(format!("{others} of {VERSIONS}"));
    }
}

//! The embedded broker advises the keys of its file, but this user has only a command line.

use std::collections::BTreeSet;
use std::net::IpAddr;

use cli_support::arguments::key_values;
use cli_support::failure::Failure;
use cli_support::output::rename;
use cli_support::site::Site;
use cli_support::store_name;
use common::config::Properties;
use common::config::remote_store::{CHECKSUM, ENCRYPTION, ENDPOINT, KEY_PREFIX, KMS_KEY, REGION, TRUSTSTORE};
use common::config::security::outgoing::{AWS_HOSTS, KERBEROS_HOSTS, KEYTAB};
use common::security::reach::Forbidden;
use common::words::flag;

use super::Arguments;
use crate::embedded::BROKER_ID;

/// Those of `--to` and of `--override`.
pub fn store_keys(arguments: &Arguments) -> Result<Properties, Failure> {
    let mut overrides = key_values(&arguments.overrides)?;
    overrides.retain(|(key, _)| key.starts_with(KEY_PREFIX));
    let keys = store_name::with_overrides(std::slice::from_ref(&arguments.to), &overrides, "--to")?;
    // These are left if no variable stands for them.
    for key in [CHECKSUM, ENCRYPTION, KMS_KEY, ENDPOINT, REGION, TRUSTSTORE] {
        if arguments.to.to_string_lossy().contains("://") {
            rename(key, &format!("--override {key}"));
        }
    }
    Ok(keys)
}

pub fn speak_of_flags(kafka: &Site) {
    let allow = |key: &str| flag("--override", &format!("{key}={}", likely_hosts(&kafka.bootstrap())));
    let identity =
        format!("the backup shows its AWS identity only to listed hosts. Add {}", allow(AWS_HOSTS));
    let keytab = format!(
        "the backup uses a keytab only towards listed hosts. Add {} --override {KEYTAB}=FILE",
        allow(KERBEROS_HOSTS)
    );
    rename(&Forbidden::AwsIdentity.to_string(), &identity);
    rename(&Forbidden::Keytab.to_string(), &keytab);
    rename("the broker key ", "--override ");
    rename("the broker's log says why", "to see why, set the variable RUST_LOG=warn");
    rename(&format!("broker {BROKER_ID} here"), "this machine");
    rename("So the mirror cannot", "So the backup cannot");
}

/// Kafka advertises more brokers than a client file names, usually in the same domain.
fn likely_hosts(bootstrap: &str) -> String {
    let hosts =
        bootstrap.split(',').filter_map(|address| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']'])));
    let widened = hosts.map(|host| match host.split_once('.') {
        Some((_, domain)) if domain.contains('.') && host.parse::<IpAddr>().is_err() => format!("*.{domain}"),
        _ => host.to_owned(),
    });
    Vec::from_iter(BTreeSet::from_iter(widened)).join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_advised_hosts_cover_the_domain_of_the_brokers_and_no_more() {
        let bootstrap =
            "b-1.shop.kafka.amazonaws.com:9098,b-2.shop.kafka.amazonaws.com:9098,10.0.0.1:1,kafka.org:1";
        assert_eq!(super::likely_hosts(bootstrap), "*.shop.kafka.amazonaws.com,10.0.0.1,kafka.org");
    }
}

use super::*;

fn values(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn the_least_is_an_address() {
    let config = MirrorConfig::from_values(&values(&[("bootstrap.servers", "a:1, [::1]:2")])).unwrap();
    assert_eq!(config.bootstrap_servers, [HostPort::new("a", 1), HostPort::new("::1", 2)]);
    assert_eq!(config.request_timeout_ms, 30_000);
    assert_eq!(config.fetch_response_max_bytes, 64 << 20);
    let error = MirrorConfig::from_values(&values(&[])).unwrap_err();
    assert!(error.to_string().contains("Missing required configuration bootstrap.servers"));
}

#[test]
fn offsets_wait_for_all_topics_but_the_excluded() {
    let with = |list| {
        MirrorConfig::from_values(&values(&[("bootstrap.servers", "a:1"), (GROUPS_WAIT_EXCLUDE, list)]))
    };
    let groups = with("audit,x{1,2}").unwrap().groups;
    assert_eq!(["audit", "xx", "audit-2"].map(|topic| groups.waits_for(topic)), [false, false, true]);
    assert!(with("").unwrap().groups.waits_for_all_topics() && with("(").is_err());
}

#[test]
fn nothing_that_reads_reaches_or_runs_passes() {
    for (key, value) in [
        ("ssl.truststore.location", "/etc/passwd"),
        ("sasl.login.class", "java.lang.Runtime"),
        ("sasl.oauthbearer.token.endpoint.url", "file:/token"),
        ("sasl.oauthbearer.token.endpoint.url", "https://user:password@issuer/"),
        ("sasl.login.callback.handler.class", "java.lang.Runtime"),
        ("sasl.jaas.config", "com.sun.security.auth.module.Krb5LoginModule required keyTab=\"/keytab\";"),
        ("interceptor.classes", "x"),
        ("config.providers", "file"),
        ("mirror.name", "m"),
        ("bootstrap.servers", "http://a:1"),
        ("bootstrap.servers", "${env:HOST}:1"),
        ("bootstrap.servers", ""),
        ("bootstrap.servers", "a"),
        ("ssl.truststore.certificates", "/etc/ssl/ca.pem"),
        ("ssl.keystore.key", "file:/key"),
        ("ssl.truststore.type", "JKS"),
        ("mirror.topic.properties.exclude", "/etc"),
        ("mirror.topic.properties.exclude", "a(b"),
        ("mirror.topic.properties.exclude", "a)|(b"),
        ("mirror.topic.properties.exclude", "(a{1000}){1000}"),
        ("sasl.jaas.config", "com.evil.Module required;"),
        ("mirror.groups.include", "a(b"),
        ("mirror.groups.exclude", "a)|(b"),
        ("mirror.groups.idle.ms", "-1"),
        ("mirror.groups.sync.interval.ms", "0"),
        ("request.timeout.ms", "0"),
        ("security.protocol", "TLS"),
        ("ssl.keystore.certificate.chain", "-----BEGIN PRIVATE KEY-----"),
    ] {
        assert!(validate_mirror_config(key, value).is_err(), "{key}={value}");
    }
    let long = "a".repeat(MAX_VALUE_BYTES + 1);
    assert!(validate_mirror_config("bootstrap.servers", &long).is_err());
    for half in [
        ("security.protocol", "SASL_SSL"),
        ("ssl.keystore.key", "k"),
        ("ssl.keystore.certificate.chain", "c"),
    ] {
        assert!(check_secrets(&values(&[half])).is_err(), "{half:?}");
    }
}

#[test]
fn secrets_are_known_and_never_shown() {
    let pem = "-----BEGIN CERTIFICATE-----\nMII//x\n-----END CERTIFICATE-----\n";
    assert_eq!(validate_mirror_config("ssl.truststore.certificates", pem), Ok(()));
    for key in ["sasl.jaas.config", "ssl.keystore.key", "ssl.key.password", "ssl.truststore.certificates"] {
        assert!(mirror_config_def(key).unwrap().sensitive, "{key}");
        let message = validate_mirror_config(key, "hunter2 ${x}").unwrap_err().to_string();
        assert!(!message.contains("hunter2"), "{message}");
    }
}

#[test]
fn exclude_matches_whole_keys_and_always_the_mirrors_name() {
    let excluded = |list: Option<&str>, key: &str| {
        let mut all = values(&[("bootstrap.servers", "a:1")]);
        if let Some(list) = list {
            all.insert(TOPIC_PROPERTIES_EXCLUDE.to_owned(), list.to_owned());
        }
        MirrorConfig::from_values(&all).unwrap().topic_properties_exclude.is_excluded(key)
    };
    assert!(excluded(None, "min.insync.replicas"));
    assert!(!excluded(None, "retention.ms"));
    assert!(excluded(Some(".*throttled.*, retention.(ms|bytes)"), "leader.replication.throttled.replicas"));
    assert!(excluded(Some(".*throttled.*, retention.(ms|bytes)"), "retention.bytes"));
    assert!(!excluded(Some("retention"), "retention.ms"));
    assert!(!excluded(Some("retention.ms"), "min.insync.replicas"), "the list replaces the default");
    assert!(excluded(Some(""), "mirror.name"));
}

#[test]
fn a_group_is_chosen_if_its_whole_id_is_included_and_not_excluded() {
    let groups = |pairs: &[(&str, &str)]| {
        let mut all = values(pairs);
        all.insert(BOOTSTRAP_SERVERS.to_owned(), "a:1".to_owned());
        MirrorConfig::from_values(&all).unwrap().groups
    };
    assert!(groups(&[]).is_chosen("any") && groups(&[]).is_chosen("") && !groups(&[]).is_off());
    let some = groups(&[(GROUPS_INCLUDE, "app-.*, billing"), (GROUPS_EXCLUDE, ".*-test")]);
    let ids = ["app-1", "billing", "billing-2", "app-test"];
    assert_eq!(ids.map(|id| some.is_chosen(id)), [true, true, false, false]);
    assert!(groups(&[(GROUPS_INCLUDE, "")]).is_off());
}

#[test]
fn too_many_unicode_classes_are_refused_before_any_item_is_parsed() {
    let value = format!("(,{}", r"\pL,".repeat(33));
    let error = validate_mirror_config(GROUPS_INCLUDE, &value).unwrap_err();
    assert!(error.to_string().contains("too large"), "{error}");
}

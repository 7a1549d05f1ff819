//! The files of clusters, and the file of `mirror apply`.

use std::path::Path;
use std::process::Command;

use super::text;

/// The command must end with exit code 2 before it asks a cluster. Gives the message.
fn refusal(directory: &Path, default_cluster: &str, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kagami"));
    command.env("KAGAMI_CLUSTERS", directory).env("KAGAMI_CLUSTER", default_cluster).current_dir(directory);
    let output = command.args(line.split(' ')).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{line}: {}", text(&output.stderr));
    text(&output.stderr)
}

#[test]
fn a_wrong_cluster_is_told_with_its_cure() {
    let directory = tempfile::tempdir().unwrap();
    for (name, content) in [("empty", ""), ("half", "bootstrap.servers=a:1\nsasl.mechanism=PLAIN")] {
        std::fs::write(directory.path().join(format!("{name}.properties")), content).unwrap();
    }
    std::fs::write(directory.path().join("elsewhere"), "bootstrap.servers=b:1").unwrap();
    for (default, line, says) in [
        ("", "topic list", "give --cluster NAME"),
        ("half", "topic list", "no security.protocol"),
        ("half", "topic list --cluster empty", "names no address"),
        ("", "topic list --command-config half.properties", "--command-config: the file has security keys"),
        ("half", "topic list --command-config elsewhere", "names other brokers"),
        ("", "topic list --cluster rome", "Known clusters: empty, half"),
        ("", "topic list --cluster ../half", "not the name of a cluster"),
        ("", "topic list --cluster half --cluster empty", "multiple times"),
        ("", "acl list --cluster half --cluster empty", "only one name"),
        ("", "mirror create --mirror m --source paris-1", "NAME or HOST:PORT"),
    ] {
        let said = refusal(directory.path(), default, line);
        assert!(said.contains(says), "{line}: {said}");
    }
}

#[test]
fn a_wrong_file_of_mirrors_is_told_with_its_place_and_without_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let entry = |rest: &str| format!("[dr]\nsource = 'a:1'\n{rest}");
    for (content, says) in [
        (String::new(), "names no mirror"),
        ("ssl.key.password=hunter2".to_owned(), "line 1"),
        ("[dr]".to_owned(), "missing field `source`"),
        (entry("topic = ['a']"), "line 3: unknown field `topic`"),
        (entry("topics = ['(']"), "regular expression"),
        (entry("topics = ['a,b']"), "without a comma"),
        (entry("config = { request.timeout.ms = 1 }"), "in quotes"),
        (entry("config = { 'request.timeout' = 1 }"), "request.timeout.ms"),
        (entry("config = { 'ssl.key.password' = 'hunter2' }"), "belongs in the properties file"),
        (entry("config = { 'security.protocol' = 'SASL_PLAINTEXT' }"), "belongs in the properties file"),
        (entry("config = { 'sasl.mechanism' = 'PLAIN' }"), "belongs in the properties file"),
        (
            entry("config = { 'ssl.endpoint.identification.algorithm' = '' }"),
            "belongs in the properties file",
        ),
        (entry(&format!("topics = {}", "[".repeat(100_000))), "line 3"),
        ("#".repeat(2 << 20), "larger than"),
    ] {
        std::fs::write(directory.path().join("m.toml"), &content).unwrap();
        let said = refusal(directory.path(), "", "mirror apply -f m.toml");
        assert!(said.contains(says) && !said.contains("hunter2"), "{content:.80}: {said}");
    }
}

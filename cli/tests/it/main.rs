//! The command as a program: usage, exit codes, and the demo.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![allow(clippy::disallowed_methods)]

#[cfg(feature = "embedded")]
mod dev;
mod files;
#[cfg(feature = "embedded")]
mod lost_answers;

use std::process::{Command, Output};

fn kagami(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kagami")).args(arguments).output().expect("the program starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn random_uuids_are_valid_cluster_ids_and_never_look_like_flags() {
    for _ in 0..20 {
        let output = kagami(&["storage", "random-uuid"]);
        let id = text(&output.stdout).trim().to_owned();
        assert!(output.status.success());
        assert!(!id.starts_with('-') && common::ids::TopicId::parse(&id).is_some(), "{id}");
    }
}

#[test]
fn format_takes_an_id_that_begins_with_a_dash_and_refuses_a_second_time() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let properties = directory.path().join("node.properties");
    std::fs::write(
        &properties,
        format!(
            "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:9092\ncontroller.quorum.voters=100@127.0.0.1:9093\nlog.dirs={}\n",
            data.display()
        ),
    )
    .unwrap();
    let file = properties.display().to_string();
    let id = "-AAAAAAAAAAAAAAAAAAAAA";
    let format = ["storage", "format", "--config", &file, "--cluster-id", id];
    let first = kagami(&format);
    assert!(first.status.success(), "{}", text(&first.stderr));
    assert!(std::fs::read_to_string(data.join("meta.properties")).unwrap().contains(id));
    let second = kagami(&format);
    assert_eq!(second.status.code(), Some(1));
    assert!(text(&second.stderr).contains("formatted"), "{}", text(&second.stderr));
    let again = kagami(&[&format[..], &["--ignore-formatted"]].concat());
    assert!(again.status.success(), "{}", text(&again.stderr));
}

#[test]
fn wrong_usage_ends_with_2_and_says_what_is_wrong() {
    for (arguments, says) in [
        (&["mirror", "create", "--mirror", "m", "--source", "a:1"][..], "--bootstrap-server"),
        (&["mirror", "list", "--bootstrap-server", "nowhere"][..], "HOST:PORT"),
        (&["mirror", "failover", "--bootstrap-server", "127.0.0.1:1", "--mirror", "m"][..], "--topic"),
        (
            &["mirror", "add", "--bootstrap-server", "127.0.0.1:1", "--mirror", "m", "--topic", "("][..],
            "--topic",
        ),
        (&["topic", "create", "--bootstrap-server", "a:1", "--topic", "t", "--config", "x"][..], "KEY=VALUE"),
        (
            &["quorum", "describe", "--bootstrap-server", "a:1", "--bootstrap-controller", "b:1"][..],
            "cannot be used",
        ),
        (&["frobnicate"][..], "frobnicate"),
    ] {
        let output = kagami(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", text(&output.stderr));
        assert!(text(&output.stderr).contains(says), "{arguments:?}: {}", text(&output.stderr));
    }
}

/// `kagami ... | head` where `head` has read enough.
#[test]
fn a_closed_pipe_ends_the_output_quietly_and_a_full_disk_is_told() {
    let run = |output: std::process::Stdio| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kagami"));
        command.args(["storage", "random-uuid"]).stdout(output).output().expect("the program starts")
    };
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let closed = run(writer.into());
    assert!(closed.status.success() && closed.stderr.is_empty(), "{}", text(&closed.stderr));
    let full = run(std::fs::File::options().write(true).open("/dev/full").unwrap().into());
    assert_eq!(full.status.code(), Some(1));
    assert!(text(&full.stderr).contains("standard output"), "{}", text(&full.stderr));
}

#[test]
fn nobody_there_ends_with_3_within_the_timeout() {
    let started = std::time::Instant::now();
    let output = kagami(&["topic", "list", "--bootstrap-server", "127.0.0.1:1", "--timeout", "1"]);
    assert_eq!(output.status.code(), Some(3), "{}", text(&output.stderr));
    assert!(started.elapsed() < std::time::Duration::from_secs(5));
}

#[cfg(feature = "embedded")]
/// The demo checks itself: it ends with 0 only if everything held.
#[test]
fn the_demo_mirrors_fails_over_and_finds_both_logs_equal() {
    let output = kagami(&["demo", "--records", "5000"]);
    assert!(output.status.success(), "{}\n{}", text(&output.stdout), text(&output.stderr));
    let out = text(&output.stdout);
    for line in
        ["READ_ONLY_TOPIC", "every partition takes writes", "the group goes on", "equal, byte for byte"]
    {
        assert_eq!(out.matches(line).count(), 1, "{line} in\n{out}");
    }
    assert!(out.contains("To try next:\n  kagami demo --sync"), "{out}");
}

#[cfg(feature = "embedded")]
#[test]
fn the_synchronous_demo_finds_each_acknowledged_record_at_the_copy() {
    let output = kagami(&["demo", "--sync", "--records", "5000", "-o", "json"]);
    assert!(output.status.success(), "{}\n{}", text(&output.stdout), text(&output.stderr));
    let told: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(told["acknowledged"].as_u64() > Some(0) && told["at_copy"] == told["acknowledged"], "{told}");
}

#[cfg(feature = "embedded")]
#[test]
fn the_backup_demo_finds_both_topics_and_the_group_in_the_rebuilt_cluster() {
    let output = kagami(&["demo", "--backup", "--records", "5000"]);
    let out = text(&output.stdout);
    assert!(output.status.success(), "{out}\n{}", text(&output.stderr));
    for line in [" 54 of 54 batches", " 4 of 4 batches", "read 800 of 800 unread records"] {
        assert!(out.contains(line), "{line} in\n{out}");
    }
}

#[cfg(feature = "embedded")]
#[test]
fn the_witness_demo_survives_a_lost_link_and_a_lost_source_without_a_command() {
    let output = kagami(&["demo", "--witness", "--records", "5000"]);
    let out = text(&output.stdout);
    assert!(output.status.success(), "{out}\n{}", text(&output.stderr));
    for line in
        ["continue alone", "armed again", "started by witness, nothing_lost: true", "each at its offset"]
    {
        assert!(out.contains(line), "{line} in\n{out}");
    }
}

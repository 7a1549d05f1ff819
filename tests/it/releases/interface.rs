//! Scripts and dashboards that were written against a release keep working.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::process::telemetry::Metrics;
use kagami_tests::cluster::binary;
use kagami_tests::http::get;
use serde_json::Value;

use super::fixture::{Fixture, Interface, Recorded, api_address, commits, kagami};

#[test]
fn the_flags_of_each_release_are_still_taken() -> Result<()> {
    // Each page of the help takes a process, so the releases share it.
    let mut released: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for commit in commits() {
        for (verb, flags) in Interface::of(commit)?.flags {
            released.entry(verb).or_default().extend(flags.split_whitespace().map(str::to_owned));
        }
    }
    for (verb, flags) in released {
        let words: Vec<&str> = verb.split(' ').collect();
        let program = binary(words[0])?;
        let help =
            |flag: Option<&str>| Command::new(&program).args(&words[1..]).args(flag).arg("--help").output();
        let page = help(None)?;
        ensure!(page.status.success(), "{verb} is gone");
        let page = String::from_utf8(page.stdout)?;
        let options = page.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
        let shown: BTreeSet<&str> = options
            .flat_map(|line| line.split_whitespace().take(2))
            .map(|flag| flag.trim_end_matches(','))
            .collect();
        // The help may hide an old flag.
        for flag in flags.iter().filter(|flag| !shown.contains(flag.as_str())) {
            let errors = String::from_utf8(help(Some(flag))?.stderr)?;
            ensure!(!errors.contains("unexpected argument"), "{verb} {flag}: {errors}");
        }
    }
    Ok(())
}

/// Another test keeps that page equal to the tables of the code.
#[test]
fn the_keys_of_each_release_are_still_in_the_reference() -> Result<()> {
    let page = std::fs::read_to_string(crate::structure::root().join("docs/reference/keys.md"))?;
    for commit in commits() {
        let mut gone = Interface::of(commit)?.keys;
        gone.retain(|key| !page.contains(&format!("\n| `{key}` |")));
        ensure!(gone.is_empty(), "{commit}: {gone:?}");
    }
    Ok(())
}

/// Each path, with and without the type of its value.
pub fn fields(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    found.insert(path.to_owned());
    let kind = match value {
        Value::Object(map) => {
            return map.iter().for_each(|(key, inner)| fields(inner, &format!("{path}.{key}"), found));
        }
        Value::Array(list) => {
            return list.iter().for_each(|inner| fields(inner, &format!("{path}[]"), found));
        }
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "text",
    };
    found.insert(format!("{path}:{kind}"));
}

/// The recorded fields that today's output lacks.
pub fn missing(recorded: &Recorded, output: &str) -> Result<Vec<String>> {
    let mut found = BTreeSet::new();
    fields(&serde_json::from_str(output).context(recorded.line.clone())?, "", &mut found);
    // A value may be unknown at this moment.
    let is_null =
        |field: &str| field.rsplit_once(':').is_some_and(|(path, _)| found.contains(&format!("{path}:null")));
    let missing = recorded.fields.iter().filter(|field| !found.contains(*field) && !is_null(field));
    Ok(missing.map(|field| format!("{}: {field}", recorded.line)).collect())
}

/// What the HTTP API of a release had, and today's lacks.
async fn missing_in_api(interface: &Interface, address: &str) -> Result<Vec<String>> {
    let mut gone = Vec::new();
    let document: Value = serde_json::from_str(&get(address, "/v1/openapi.json").await?.body)?;
    for route in &interface.routes {
        let (method, path) = route.split_once(' ').context("a route without a method")?;
        if document["paths"][path][method].is_null() {
            gone.push(route.clone());
        }
    }
    for page in &interface.pages {
        gone.extend(missing(page, &get(address, &page.line).await?.body)?);
    }
    Ok(gone)
}

#[tokio::test]
async fn the_json_fields_routes_and_metrics_of_each_release_are_still_there() -> Result<()> {
    let mut gone = Vec::new();
    for commit in commits() {
        let (interface, fixture) = (Interface::of(commit)?, Fixture::start(commit).await?);
        for command in &interface.commands {
            let output = kagami(&fixture.berlin, &command.line).await.context(commit)?;
            gone.extend(missing(command, &output)?.iter().map(|field| format!("{commit}: {field}")));
        }
        let api = api_address(&fixture.berlin);
        gone.extend(missing_in_api(&interface, &api).await?.iter().map(|field| format!("{commit}: {field}")));
        for (node, metrics) in interface.metrics {
            let page = get(&fixture.berlin.cluster.metrics_address(node), "/metrics").await?.body;
            let missing = metrics.iter().filter(|metric| !page.contains(&format!("# TYPE {metric}\n")));
            gone.extend(missing.map(|metric| format!("{commit}: node {node}: {metric}")));
        }
    }
    ensure!(gone.is_empty(), "{gone:#?}");
    Ok(())
}

#[test]
fn a_deprecated_metric_has_its_old_labels_and_unit() {
    let metrics = Metrics::new();
    metrics.network("PLAINTEXT").bytes_in.inc_by(7);
    metrics.requests().observe("Produce", Duration::from_millis(1));
    metrics.on_scrape(|page| {
        page.gauge("log_cleaner_last_failure_timestamp_seconds", "When").set(1_700_000_000.123);
        let mut errors = page.counter("mirror_errors", "Errors");
        for (mirror, step, count) in [("a", "fetch", 1.0), ("a", "acls", 2.0), ("b", "fetch", 4.0)] {
            errors.add(&[("mirror", mirror), ("step", step)], count);
        }
    });
    let page = metrics.encode();
    for line in [
        "# HELP kagami_bytes_in Deprecated: use kagami_network_received_bytes_total.",
        r#"kagami_bytes_in_total{listener="PLAINTEXT"} 7"#,
        r#"kagami_request_seconds_bucket{le="+Inf",api="Produce"} 1"#,
        "kagami_log_cleaner_last_failure_milliseconds 1700000000123",
        "kagami_mirror_fetch_connection_errors_total 5",
        "kagami_mirror_config_sync_errors_total 0",
    ] {
        assert!(page.lines().any(|served| served == line), "{line} in\n{page}");
    }
    assert!(page.ends_with("# EOF\n"));
}

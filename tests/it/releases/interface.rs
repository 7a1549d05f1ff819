//! Scripts and dashboards that were written against the last release keep working.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::binary;
use kagami_tests::http::get;
use serde_json::Value;

use super::fixture::{Fixture, Interface, Recorded, api_address, kagami, last_release};

#[test]
fn the_flags_of_the_last_release_are_still_taken() -> Result<()> {
    for (verb, flags) in Interface::of(last_release())?.flags {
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
        for flag in flags.split_whitespace().filter(|flag| !shown.contains(flag)) {
            let errors = String::from_utf8(help(Some(flag))?.stderr)?;
            ensure!(!errors.contains("unexpected argument"), "{verb} {flag}: {errors}");
        }
    }
    Ok(())
}

/// Another test keeps that page equal to the tables of the code.
#[test]
fn the_keys_of_the_last_release_are_still_in_the_reference() -> Result<()> {
    let page = std::fs::read_to_string(crate::structure::root().join("docs/reference/keys.md"))?;
    let mut gone = Interface::of(last_release())?.keys;
    gone.retain(|key| !page.contains(&format!("\n| `{key}` |")));
    ensure!(gone.is_empty(), "{gone:?}");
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
async fn the_json_fields_routes_and_metrics_of_the_last_release_are_still_there() -> Result<()> {
    let (interface, fixture) = (Interface::of(last_release())?, Fixture::start(last_release()).await?);
    let mut gone = Vec::new();
    for command in &interface.commands {
        gone.extend(missing(command, &kagami(&fixture.berlin, &command.line).await?)?);
    }
    gone.extend(missing_in_api(&interface, &api_address(&fixture.berlin)).await?);
    for (node, metrics) in interface.metrics {
        let page = get(&fixture.berlin.cluster.metrics_address(node), "/metrics").await?.body;
        let missing = metrics.iter().filter(|metric| !page.contains(&format!("# TYPE {metric}\n")));
        gone.extend(missing.map(|metric| format!("node {node}: {metric}")));
    }
    ensure!(gone.is_empty(), "{gone:#?}");
    Ok(())
}

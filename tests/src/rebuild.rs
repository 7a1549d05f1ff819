//! A new cluster from the bucket that its brokers' files name. The cluster that wrote there may still run.

use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::{Cluster, ClusterSpec, binary};
use crate::json_schema;

const CONTROLLER: i32 = 101;

/// The files of all nodes. The first controller has no directory.
pub fn machines(spec: ClusterSpec) -> Result<Cluster> {
    let cluster = Cluster::format(spec)?;
    fs::remove_dir_all(cluster.data_directory(CONTROLLER))?;
    Ok(cluster)
}

/// Runs `storage format --rebuild-from` for all brokers of the cluster, and gives the exit code and both outputs.
pub fn command(cluster: &Cluster, flags: &[&str]) -> Result<(i32, String, String)> {
    let brokers = Vec::from_iter(cluster.brokers().iter().map(i32::to_string)).join(",");
    let output = Command::new(binary("kagami")?)
        .args(["storage", "format", "--keep", &CONTROLLER.to_string(), "--brokers", &brokers, "--config"])
        .arg(cluster.properties(CONTROLLER))
        .arg("--rebuild-from")
        .arg(cluster.properties(1))
        .args(flags)
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .envs(&cluster.spec().environment)
        .stdin(Stdio::null())
        .output()?;
    Ok((
        output.status.code().unwrap_or(-1),
        String::from_utf8(output.stdout)?,
        String::from_utf8(output.stderr)?,
    ))
}

/// The JSON of a `command` that must succeed.
pub fn report(cluster: &Cluster, flags: &[&str]) -> Result<Value> {
    let (code, output, errors) = command(cluster, &[flags, &["--json"]].concat())?;
    ensure!(code == 0, "the rebuild has ended with {code}: {output}{errors}");
    let told = serde_json::from_str(&output)?;
    json_schema::check("storage format", &told);
    Ok(told)
}

/// Rebuilds the first controller and formats the other nodes. None of them runs.
pub fn format(spec: ClusterSpec, flags: &[&str]) -> Result<(Cluster, Value)> {
    let mut cluster = machines(spec)?;
    let told = report(&cluster, flags)?;
    cluster.set_cluster_id(told["cluster_id"].as_str().context("no cluster id")?);
    for node in [&cluster.controllers()[1..], &cluster.brokers()[..]].concat() {
        cluster.wipe(node)?;
    }
    Ok((cluster, told))
}

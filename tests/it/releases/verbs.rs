//! The JSON of each verb that changes a mirror, and of its dry run, at the metadata level of the last release.
//!
//! `KAGAMI_RECORD_FROM=FOLDER` runs the programs in that folder instead, and writes `tests/releases/verbs.json`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use common::metadata::features::{FLOOR_LEVEL, METADATA_FEATURE};
use kagami_tests::cluster::{ClusterSpec, binary};
use kagami_tests::process;
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::outcome::first_error;
use serde_json::json;
use tokio::process::Command;

use super::fixture::Recorded;
use super::interface::{fields, missing};
use crate::http_api::start;
use crate::structure::root;
use crate::support::{LIMIT, Pair, Side, batch};

const UNSAFE_DOWNGRADE: i8 = 3;
const TOPIC: &str = "orders";

/// The site, the exit code and the line. `write` gives that site one more record, and `wait` waits until it is ready.
const WALK: &str = "
    berlin 0 mirror create --mirror dr --source OTHER --config mirror.topic.properties.exclude=retention.ms --dry-run
    berlin 0 mirror create --mirror dr --source OTHER --config mirror.topic.properties.exclude=retention.ms
    berlin 0 mirror add --topic orders --dry-run
    berlin 0 mirror add --topic orders --wait
    berlin 0 wait
    berlin 0 mirror alter --config mirror.topic.properties.exclude=segment.ms --dry-run
    berlin 0 mirror alter --config mirror.topic.properties.exclude=segment.ms --yes
    berlin 0 mirror pause --dry-run
    berlin 0 mirror pause --for 1h
    berlin 0 mirror resume --dry-run
    berlin 0 mirror resume
    berlin 0 wait
    berlin 0 mirror drill --for 1s --dry-run
    berlin 0 mirror drill --for 1s --yes
    berlin 0 wait
    berlin 0 mirror failover --all --dry-run
    berlin 0 mirror failover --all
    berlin 0 write
    berlin 1 mirror add --topic orders --dry-run
    berlin 0 mirror add --topic orders --delete-local-records --dry-run
    berlin 0 mirror failover --all --undo --dry-run
    berlin 0 mirror failover --all --undo --yes
    berlin 0 wait
    berlin 0 mirror failover --topic orders
    berlin 0 write
    paris 0 write
    paris 0 mirror failback --from OTHER --dry-run
    paris 0 mirror failback --from OTHER --yes
    paris 0 wait
    paris 0 mirror switchover --from OTHER --dry-run
    paris 0 mirror switchover --from OTHER
    paris 0 mirror delete --dry-run
";

async fn kagami(program: &Path, side: &Side, line: &str) -> Result<process::Outcome> {
    let mut command = Command::new(program);
    command.args(line.split(' ')).args(["--json", "--bootstrap-server", &side.bootstrap()]);
    process::run(line, command, LIMIT * 2).await
}

/// Each line of the walk with its output.
async fn walk(level: i16, programs: Option<&Path>) -> Result<Vec<(&'static str, String)>> {
    let spec = || ClusterSpec { programs: programs.map(Path::to_owned), ..ClusterSpec::new(1, 1) };
    let Pair { source: mut paris, here: mut berlin } = start(spec(), spec()).await?;
    for side in [&mut paris, &mut berlin] {
        let update = FeatureUpdateKey::default().with_feature(METADATA_FEATURE.into());
        let update = update.with_max_version_level(level).with_upgrade_type(UNSAFE_DOWNGRADE);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let answer = side.client.call_any(request.into(), 1).await?;
        ensure!(first_error(&answer).is_none(), "{answer:?}");
    }
    let program = programs.map_or_else(|| binary("kagami"), |folder| Ok(folder.join("kagami")))?;
    let mut outputs = Vec::new();
    for step in WALK.trim().lines().map(str::trim) {
        let (site, rest) = step.split_once(' ').context("no site")?;
        let (code, line) = rest.split_once(' ').context("no exit code")?;
        let (side, other) = if site == "paris" { (&mut paris, &berlin) } else { (&mut berlin, &paris) };
        match line {
            "write" => side.write(TOPIC, 0, batch(&[site])).await.map(drop)?,
            "wait" => drop(kagami(&program, side, "status --wait").await?.success(step)?),
            _ => {
                let outcome = kagami(&program, side, &line.replace("OTHER", &other.bootstrap())).await?;
                ensure!(outcome.code.to_string() == code, "{step}: {outcome:?}");
                outputs.push((step, outcome.output));
            }
        }
    }
    Ok(outputs)
}

/// A field counts only if two walks have it, and a null has any type.
async fn record(level: i16, programs: &Path, file: &Path) -> Result<()> {
    let (first, second) =
        (Box::pin(walk(level, Some(programs))).await?, Box::pin(walk(level, Some(programs))).await?);
    let mut recorded = Vec::new();
    for ((line, first), (_, second)) in first.iter().zip(&second) {
        let (mut found, mut again) = (BTreeSet::new(), BTreeSet::new());
        fields(&serde_json::from_str(first)?, "", &mut found);
        fields(&serde_json::from_str(second)?, "", &mut again);
        // A path that only leads to other fields says nothing more.
        let is_told = |field: &str| {
            let leads_on = |other: &String| {
                other.strip_prefix(field).is_some_and(|rest| rest.starts_with(['.', '[', ':']))
            };
            let mut kept = found.intersection(&again).filter(|other| !other.ends_with(":null"));
            !field.ends_with(":null") && !kept.any(leads_on)
        };
        let fields = Vec::from_iter(found.intersection(&again).filter(|field| is_told(field)));
        recorded.push(json!({ "line": line, "fields": fields }));
    }
    Ok(fs::write(file, format!("{:#}\n", json!(recorded)))?)
}

#[tokio::test]
async fn each_verb_keeps_its_json() -> Result<()> {
    let (level, file) = (FLOOR_LEVEL, root().join("tests/releases/verbs.json"));
    if let Some(programs) = std::env::var_os("KAGAMI_RECORD_FROM").map(PathBuf::from) {
        return record(level, &programs, &file).await;
    }
    let recorded: Vec<Recorded> = serde_json::from_slice(&fs::read(file)?)?;
    let (outputs, mut gone) = (Box::pin(walk(level, None)).await?, Vec::new());
    ensure!(
        recorded.iter().map(|one| &*one.line).eq(outputs.iter().map(|(line, _)| *line)),
        "record the walk again"
    );
    for (recorded, (_, output)) in recorded.iter().zip(&outputs) {
        gone.extend(missing(recorded, output)?);
    }
    ensure!(gone.is_empty(), "{gone:#?}");
    Ok(())
}

//! If the cores are busy, the clients of a broker go before its mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;

use crate::support::{Pair, batch};

/// The name and the nice value of a process or a thread, from its directory in /proc.
fn name_and_nice(directory: &Path) -> Option<(String, i32)> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
    Some((name.to_owned(), fields.split(' ').nth(16)?.parse().ok()?))
}

#[tokio::test]
async fn only_the_threads_of_mirrors_have_a_lower_priority() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic("orders", 1, 1, &[]).await?;
    pair.source.write("orders", 0, batch(&["a", "b"])).await?;
    pair.mirror("orders", 1).await?;
    pair.caught_up("orders", 0).await?;

    let process = Path::new("/proc").join(pair.here.cluster.pid(1)?.to_string());
    let (_, ordinary) = name_and_nice(&process).context("the broker is gone")?;
    let lower = (ordinary + 5).min(19);
    let mut values: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for (name, nice) in fs::read_dir(process.join("task"))?.filter_map(|of| name_and_nice(&of.ok()?.path())) {
        values.entry(name).or_default().insert(nice);
    }
    for name in ["mirror", "mirror-replica"] {
        // A thread that is just starting still has the value that it has inherited.
        let found = values.remove(name).context(name)?;
        ensure!(found.last() == Some(&lower), "{name}: {found:?}, and the broker has {ordinary}");
    }
    ensure!(values.values().flatten().all(|nice| *nice == ordinary), "{values:?}");
    Ok(())
}

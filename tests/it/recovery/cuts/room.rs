//! A change of sides whose salvage files would not fit is refused, and the printed advice works.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::sites::salvage_directory;
use kagami_tests::small_disk::SmallDisk;

use super::{FullDisk, action};
use crate::recovery::Stage;
use crate::support::{Side, batch};

const DISK_BYTES: usize = 256 << 10;

fn small_salvage_disk(side: &Side) -> Result<Option<SmallDisk>> {
    SmallDisk::mount(salvage_directory(&side.cluster, 1), DISK_BYTES)
}

/// One such record fits a small disk, and two do not.
async fn write_large(side: &mut Side, topic: &str) -> Result<()> {
    side.write(topic, 0, batch(&["x".repeat(DISK_BYTES * 2 / 5)])).await.map(drop)
}

/// The command line that the text advises after `line`, for the same cluster.
fn advised(line: &str, cluster: &str, text: &str) -> Result<String> {
    let (_, advice) =
        text.split_once("mirror.salvage.dir, or ").with_context(|| format!("no advice: {text}"))?;
    let (command, flag) = advice.split_once(" with ").context("no flag")?;
    let flag: String = flag.chars().take_while(|letter| *letter == '-' || letter.is_alphabetic()).collect();
    Ok(match command.strip_prefix("run `kagami ") {
        Some(other) => format!("{} --cluster {cluster} {flag} --yes", other.trim_end_matches('`')),
        None => format!("{line} {flag}"),
    })
}

/// The dry run and the command refuse alike. Gives the advised command line.
async fn advice_of_refusal(stage: &Stage, line: &str, cluster: &str) -> Result<String> {
    let (dry_run, real) =
        (stage.sites.run(&format!("{line} --dry-run")).await?, stage.sites.run(line).await?);
    ensure!((dry_run.code, real.code) == (1, 1), "{dry_run:?}\n{real:?}");
    let advice = advised(line, cluster, &real.errors)?;
    ensure!(advised(line, cluster, &dry_run.errors)? == advice, "{dry_run:?}");
    Ok(advice)
}

async fn advice_of_leader(stage: &Stage, line: &str, cluster: &str) -> Result<String> {
    let describe = format!("mirror describe --cluster {cluster}");
    let told = stage.sites.run_until(&describe, |told| told.output.contains("cannot be saved")).await?;
    advised(line, cluster, &told.output)
}

#[tokio::test]
async fn an_undo_and_a_failback_are_refused_if_their_files_do_not_fit_together() -> Result<()> {
    let mut stage = Stage::small().await?;
    let disks = [small_salvage_disk(&stage.paris)?, small_salvage_disk(&stage.berlin)?];
    if disks.iter().any(Option::is_none) {
        return Ok(());
    }
    stage.mirror(&[("a", 1), ("b", 1)]).await?;
    for (line, cluster) in [
        ("mirror failover --cluster berlin --undo --yes", "berlin"),
        ("mirror failback --cluster paris --from berlin --yes", "paris"),
    ] {
        action(&stage, "failover --cluster berlin --all", 0).await?;
        let side = if cluster == "paris" { &mut stage.paris } else { &mut stage.berlin };
        write_large(side, "a").await?;
        write_large(side, "b").await?;
        stage.sites.kagami(&format!("{line} --topic a --dry-run")).await?;
        let advice = advice_of_refusal(&stage, line, cluster).await?;
        let side = if cluster == "paris" { &mut stage.paris } else { &mut stage.berlin };
        assert_eq!(side.write("a", 0, batch(&["still writable"])).await?, 1);
        stage.sites.kagami(&advice).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_undo_passes_if_each_truncation_makes_room_for_the_next_file() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let Some(disk) = SmallDisk::mount(folder.path().join("disk"), 32 << 20)? else { return Ok(()) };
    let salvage = disk.path.join("salvage");
    let mut berlin = ClusterSpec::new(1, 1).with("mirror.salvage.dir", &salvage.to_string_lossy());
    berlin.data.insert(1, disk.path.join("data"));
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    stage.mirror(&[("orders", 6)]).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    // These 19 MB do not fit the disk twice.
    for index in (0..6).flat_map(|index| [index; 4]) {
        stage.berlin.write("orders", index, batch(&["x".repeat(800_000)])).await?;
    }
    stage.sites.kagami("mirror failover --cluster berlin --undo --yes").await?;
    for index in 0..6 {
        stage.berlin.await_end("orders", index, 0).await?;
        ensure!(kagami_tests::salvage::batches(&salvage, "orders", index)?.len() > 4 * 800_000);
    }
    Ok(())
}

#[tokio::test]
async fn the_end_of_a_drill_that_waits_for_room_goes_on_by_the_advice() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let _disk = FullDisk::under(&stage.berlin, "orders")?;
    let line = "mirror drill --cluster berlin --for 1h --yes";
    let mut drill = stage.sites.spawn(line)?;
    drill.await_text("test now").await?;
    stage.berlin.write("orders", 0, batch(&["test"])).await?;
    drill.signal("INT")?;
    stage.sites.kagami(&advice_of_leader(&stage, line, "berlin").await?).await?;
    stage.berlin.await_end("orders", 0, 0).await
}

#[tokio::test]
async fn a_switchover_needs_room_for_the_older_records_and_the_advice_works() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1).with("log.retention.ms", "-1");
    let mut stage = Stage::start(spec(), spec()).await?;
    // Else the copy would fetch the older records again.
    stage.berlin.faults(1).hold("replica.refill.swap")?;
    stage.mirror(&[("orders", 1)]).await?;
    for _ in 0..3 {
        write_large(&mut stage.paris, "orders").await?;
    }
    stage.caught_up("orders", 0).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    stage.berlin.delete_records("orders", 0, 2).await?;
    action(&stage, "failover --cluster berlin --undo --yes", 0).await?;

    let line = "mirror switchover --cluster berlin --from paris --delete-older-records";
    let Some(disk) = small_salvage_disk(&stage.paris)? else { return Ok(()) };
    let advice = advice_of_refusal(&stage, line, "berlin").await?;
    stage.sites.kagami(&format!("{advice} --dry-run")).await?;
    assert_eq!(stage.paris.write("orders", 0, batch(&["still writable"])).await?, 3);

    // The room goes after the check.
    drop(disk);
    let _disk = FullDisk::under(&stage.paris, "orders")?;
    let first = stage.sites.spawn(line)?;
    stage.sites.kagami(&advice_of_leader(&stage, line, "paris").await?).await?;
    first.finish().await?.success(line).map(drop)
}

//! Full disks at the controllers. The tests need the permission to mount.

use kagami_tests::small_disk::SmallDisk;
use tempfile::TempDir;

use super::status::await_one_answer;
use super::*;

const DISK_BYTES: usize = 64 << 20;
const FAILOVER_RESERVE: &str = "data/failover.reserve";
const USES_RESERVE: &str = "now uses its reserve";

fn on_small_disks(folder: &TempDir, controllers: i32) -> Result<Option<(ClusterSpec, Vec<SmallDisk>)>> {
    let (mut spec, mut disks) = (spec(controllers), Vec::new());
    for id in 101..101 + controllers {
        let Some(disk) = SmallDisk::mount(folder.path().join(id.to_string()), DISK_BYTES)? else {
            return Ok(None);
        };
        spec.data.insert(id, disk.path.join("data"));
        disks.push(disk);
    }
    Ok(Some((spec, disks)))
}

async fn await_reserve_file(disk: &SmallDisk, is_wanted: bool) -> Result<()> {
    let file = disk.path.join("data/disk.reserve");
    eventually("the reserve file", LIMIT, || async { Ok((file.exists() == is_wanted).then_some(())) }).await
}

#[tokio::test]
async fn a_failover_finishes_though_another_program_keeps_the_disks_of_all_controllers_full() -> Result<()> {
    let folder = TempDir::new()?;
    let Some((small, disks)) = on_small_disks(&folder, 3)? else { return Ok(()) };
    let Pair { mut source, mut here } = start(spec(1), small).await?;
    source.client.create_topic("wide", 50, 1, &[]).await?;
    let api = Api::of(&here.cluster, 101);
    api.mirror(&source).await?;
    for disk in &disks {
        disk.fill()?;
        await_reserve_file(disk, false).await?;
        ensure!(std::fs::write(disk.path.join("more"), vec![1; DISK_BYTES / 4]).is_err());
        ensure!(disk.path.join(FAILOVER_RESERVE).exists());
    }

    here.kagami(&["mirror", "failover", "--bootstrap-server", &here.bootstrap(), "--all"]).await?;
    here.write(TOPIC, 0, batch(&["after"])).await?;
    api.get_until("/v1/status", |status| {
        let findings = status["findings"].to_string();
        (101..=103).all(|id| findings.contains(&format!("controller {id} is 100 % full")))
    })
    .await?;
    ensure!(disks.iter().any(|disk| !disk.path.join(FAILOVER_RESERVE).exists()));
    ensure!((101..=103).all(|id| here.cluster.is_running(id)));
    Ok(())
}

#[tokio::test]
async fn a_drill_does_not_pass_while_the_disk_of_a_controller_is_full() -> Result<()> {
    let folder = TempDir::new()?;
    let Some((small, disks)) = on_small_disks(&folder, 1)? else { return Ok(()) };
    let Pair { source, here } = start(spec(1), small).await?;
    Api::of(&here.cluster, 101).mirror(&source).await?;
    disks[0].fill()?;
    await_reserve_file(&disks[0], false).await?;
    let drill = ["mirror", "drill", "--bootstrap-server", &here.bootstrap(), "--for", "1s", "--yes"];
    let (code, report, errors) = here.cluster.kagami(&drill)?;
    ensure!(code == 1 && report.contains("disk_full"), "{report}{errors}");
    Ok(())
}

#[tokio::test]
async fn a_controller_starts_on_a_full_disk_and_reports_it_until_there_is_room() -> Result<()> {
    let folder = TempDir::new()?;
    let Some((small, disks)) = on_small_disks(&folder, 1)? else { return Ok(()) };
    let mut side = Side::start(small).await?;
    ensure!(await_one_answer(&side, None).await?);
    side.stop(101)?;
    disks[0].fill()?;
    side.restart(101)?;

    ensure!(!await_one_answer(&side, Some("disk_full")).await?);
    side.await_told(USES_RESERVE).await?;
    side.await_gauge(101, "log_directory_free_bytes", ..DISK_BYTES as f64 * 0.02).await?;
    side.client.create_topic("new", 1, 1, &[]).await?;

    disks[0].empty()?;
    ensure!(await_one_answer(&side, None).await?);
    await_reserve_file(&disks[0], true).await
}

#[tokio::test]
async fn a_controller_whose_start_has_failed_on_a_full_disk_starts_when_there_is_room() -> Result<()> {
    let folder = TempDir::new()?;
    let Some((small, disks)) = on_small_disks(&folder, 1)? else { return Ok(()) };
    let mut side = Side::start(small).await?;
    side.client.create_topic("old", 1, 1, &[]).await?;
    side.stop(101)?;
    for reserve in ["data/disk.reserve", FAILOVER_RESERVE] {
        std::fs::remove_file(disks[0].path.join(reserve))?;
    }
    let filler = disks[0].path.join("more");
    ensure!(std::fs::write(&filler, vec![1; DISK_BYTES]).is_err());
    side.restart(101)?;
    side.cluster.await_exit(101).await?;

    std::fs::remove_file(filler)?;
    side.restart(101)?;
    side.client.create_topic("new", 1, 1, &[]).await?;
    side.write("old", 0, batch(&["after"])).await.map(drop)
}

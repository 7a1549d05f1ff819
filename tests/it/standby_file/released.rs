//! The folder that `kagami standby render` of a release has written.

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::install::{INSTALL, MACHINE, PATHS, start_daemons};
use super::{RENDER, Workstation};
use crate::releases::fixture::{commits, file, lock_addresses};

const STATUS: &str = "kagami status --cluster berlin --wait --timeout 100";

#[tokio::test]
async fn the_folder_of_a_release_runs_todays_nodes_and_is_rendered_again_with_its_keys() -> Result<()> {
    let with_folder = Vec::from_iter(commits().filter(|commit| file(commit, "standby.tar.gz").exists()));
    ensure!(!with_folder.is_empty());
    for commit in with_folder {
        Box::pin(install_and_render_again(commit)).await.context(commit)?;
    }
    Ok(())
}

async fn install_and_render_again(commit: &str) -> Result<()> {
    let _addresses = lock_addresses(&format!("standby-{commit}")).await?;
    let station = Workstation(TempDir::new()?);
    station.run(&format!("tar -xzmf '{}' --no-same-owner", file(commit, "standby.tar.gz").display())).await?;
    let unchanged = "berlin/keys clusters";
    let before = station.checksums(unchanged).await?;
    station.run(&format!("cp -a berlin released; {RENDER}")).await?;
    assert_eq!(station.checksums(unchanged).await?, before);
    // Version 0.5.0 listed only the brokers of the file as super users. Nothing else may change in a node's keys.
    let keys = |folder| format!("cat {folder}/*/*.properties | sed -E 's/(;User:CN=broker-[0-9]+)+$//'");
    assert_eq!(station.run(&keys("berlin")).await?, station.run(&keys("released")).await?);

    // The stored certificates of the nodes expire, so the release's folder gets new ones from its own CA.
    station.run(&format!("{RENDER} --renew; mv berlin today; mv released berlin")).await?;
    station.run("for file in broker-1/broker.pem controller-101/controller.pem; do cp today/$file berlin/$file; done").await?;
    station.run(&format!("{MACHINE}; {PATHS}; {INSTALL}")).await?;
    let daemons = start_daemons(&station)?;
    station.expect(STATUS, 0, "2 of 2 nodes").await?;
    station.run("kagami topic create --cluster berlin --topic orders").await?;

    station.run(&format!("rm -r berlin; mv today berlin; {PATHS}; {INSTALL}")).await?;
    for mut daemon in daemons {
        daemon.kill().await?;
    }
    let _daemons = start_daemons(&station)?;
    station.expect(STATUS, 0, "2 of 2 nodes").await?;
    station.expect("kagami topic list --cluster berlin", 0, "orders").await
}

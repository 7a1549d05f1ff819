//! The scripts install real nodes below a temporary directory. Small scripts stand for ssh, sudo and systemd.

use anyhow::Result;
use kagami_tests::ports;
use tokio::process::Child;

use super::{RENDER, Workstation};

pub const INSTALL: &str = "sh berlin/install.sh";
pub const MACHINE: &str = r#"mkdir -p bin etc/kagami var/lib/kagami/salvage
    program() { printf '#!/bin/sh\n%s\n' "$2" >bin/$1; chmod +x bin/$1; }
    program ssh "echo \$1 >>$PWD/hosts; exec sh -c \"\$2\""
    program sudo '[ "$1" != -n ] || shift; exec "$@"'
    program runuser 'shift 3; exec "$@"'
    program systemctl "echo \$* >>$PWD/units"
    echo '# The example of the package.' >etc/kagami/broker.properties"#;
/// Points the rendered files to the temporary directory.
pub const PATHS: &str = r#"sed -i -E "s#/(etc|var/lib)/kagami#$PWD&#; s/^user=.*/user=$(id -u)/" berlin/*/install.sh berlin/*/*.properties"#;

async fn machine(host: &str) -> Result<Workstation> {
    let station = Workstation::new(&[host], &[host])?;
    station.expect(RENDER, 0, INSTALL).await?;
    station.run(&format!("{MACHINE}; {PATHS}")).await?;
    Ok(station)
}

pub(super) fn start_daemons(station: &Workstation) -> Result<Vec<Child>> {
    let line = |role| format!("exec kagami-{role} --config etc/kagami/{role}.properties >{role}.log 2>&1");
    ["controller", "broker"].into_iter().map(|role| Ok(station.shell(&line(role))?.spawn()?)).collect()
}

#[tokio::test]
async fn one_command_installs_a_secured_cluster_on_one_machine() -> Result<()> {
    let station = machine(&ports::cluster_host()).await?;
    station.run(INSTALL).await?;
    let units = "enable --now --no-block kagami-controller\nenable --now --no-block kagami-broker\n";
    assert_eq!(station.read("units")?, units);
    station.run("! grep -r -f berlin/keys/admin.password etc var").await?;
    let _daemons = start_daemons(&station)?;
    station.expect("kagami status --cluster berlin --wait --timeout 100", 0, "2 of 2 nodes").await?;

    station.expect(INSTALL, 0, "Nothing to change.").await?;
    station.append("berlin/broker-1/broker.properties", "num.partitions=6")?;
    station.expect(INSTALL, 0, "systemctl restart kagami-broker").await?;
    assert_eq!(station.read("units")?, units);

    station.run("sed -i '/^log.dirs/s#.*=\\(.*\\)#&,\\1 2#' berlin/broker-1/broker.properties").await?;
    station.expect(INSTALL, 1, "broker 2 is not formatted").await?;
    station.run(&format!("{INSTALL} 2>&1 | sed -n 's/.*install again: //p' | sh")).await?;
    station.expect(INSTALL, 0, "systemctl restart kagami-broker").await?;

    station.run("kagami storage random-uuid >berlin/broker-1/cluster.id").await?;
    station.expect(INSTALL, 1, "this machine has the keys of the cluster").await?;
    station
        .run("cp berlin/broker-1/cluster.id berlin/controller-101; rm etc/kagami/.installed/cluster.id")
        .await?;
    station.expect(&format!("{INSTALL} --overwrite"), 1, "do not fit this node").await
}

#[tokio::test]
async fn a_key_that_was_added_on_a_machine_is_not_lost() -> Result<()> {
    let station = machine("backup.invalid").await?;
    station.run(&format!("{INSTALL} --files-only")).await?;
    assert_eq!(station.read("hosts")?, "backup.invalid\n".repeat(2));
    assert!(!station.path("var/lib/kagami/controller").exists() && !station.path("units").exists());

    station.run("kagami master-key new --file etc/kagami/master.keys").await?;
    let keys = station.read("etc/kagami/master.keys")?;
    station.expect(INSTALL, 1, "master.keys was edited on this machine").await?;
    assert_eq!(station.read("etc/kagami/master.keys")?, keys);
    station.run(&format!("{INSTALL} --overwrite")).await?;
    assert_eq!(station.read("etc/kagami/master.keys.~1~")?, keys);
    Ok(())
}

#[tokio::test]
async fn a_new_master_key_needs_a_restart_of_both_nodes_of_a_machine() -> Result<()> {
    let station = machine("backup.invalid").await?;
    station
        .run(&format!("{INSTALL}; kagami master-key new --file berlin/keys/master.keys; {RENDER}"))
        .await?;
    let said = station.run(INSTALL).await?;
    assert!(said.contains("restart kagami-controller") && said.contains("restart kagami-broker"), "{said}");
    assert_eq!(station.run(INSTALL).await?.matches("Nothing to change.").count(), 2);
    Ok(())
}

#[tokio::test]
async fn a_fresh_checkout_cannot_replace_the_keys_of_a_machine() -> Result<()> {
    let station = machine("backup.invalid").await?;
    station
        .run(&format!("{INSTALL} --files-only; rm -r berlin clusters; {RENDER}; {MACHINE}; {PATHS}"))
        .await?;
    let (before, overwrite) = (station.checksums("etc").await?, format!("{INSTALL} --overwrite"));
    station.expect(&overwrite, 1, "this machine has the keys of the cluster").await?;
    assert_eq!(station.checksums("etc").await?, before);
    station.expect(&format!("rm -r etc/kagami/.installed; {overwrite}"), 0, "kagami-broker is starting").await
}

//! `kagami standby apply` on one machine. A second standby stands for Kafka, and machine.sh for sudo and systemd.

use anyhow::Result;
use kagami_tests::{json_schema, ports};
use serde_json::Value;

use super::install::{INSTALL, MACHINE, PATHS, start_daemons};
use super::{RENDER, Workstation};

const APPLY: &str = "kagami standby apply berlin.toml --timeout 100 --yes";
const PREPARE: &str = concat!("sh '", env!("CARGO_MANIFEST_DIR"), "/it/standby_file/machine.sh'");

/// The nodes outlive the command that starts them.
struct Nodes<'a>(&'a Workstation);

impl Drop for Nodes<'_> {
    fn drop(&mut self) {
        let mut kill = std::process::Command::new("sh");
        let _ = kill.args(["-c", "kill -KILL $(cat kagami-*.pid)"]).current_dir(self.0.path("")).status();
    }
}

/// What a dry run finds owed, as `WHERE ACTION`. Its exit code must agree.
async fn owed(station: &Workstation) -> Result<Vec<String>> {
    let told: Value = station.run(&format!("{APPLY} --dry-run -o json || [ $? = 4 ]")).await?.parse()?;
    json_schema::check("standby apply", &told);
    let steps = told["steps"].as_array().into_iter().flatten().filter(|step| step["where"] != "this machine");
    let owed =
        Vec::from_iter(steps.map(|step| format!("{} {}", step["where"], step["action"]).replace('"', "")));
    assert_eq!(told["result"], if owed.is_empty() { "done" } else { "differs" }, "{told}");
    Ok(owed)
}

#[tokio::test]
async fn apply_installs_a_standby_and_follows_each_later_change() -> Result<()> {
    let [of_source, host] = [ports::cluster_host(), ports::cluster_host()];
    let source = Workstation::new(&[of_source.as_str()], &[of_source.as_str()])?;
    source.run(&format!("{RENDER}; {MACHINE}; {PATHS}; {INSTALL}")).await?;
    let _daemons = start_daemons(&source)?;
    source.run("kagami status --cluster berlin --wait --timeout 100").await?;
    source.run("kagami topic create --cluster berlin --topic orders").await?;

    let station = Workstation::new(&[host.as_str()], &[host.as_str()])?;
    let _nodes = Nodes(&station);
    station.append("kafka.properties", &source.read("berlin/admin.properties")?)?;
    station
        .run(r#"sed -i 's/^allow.*/allow = ["copy"]/; /^.mirrors/a topics = ["orders"]' berlin.toml"#)
        .await?;
    station.run(&format!("{PREPARE}; cp \"$(command -v kagami-controller)\" bin")).await?;
    assert_eq!(owed(&station).await?[..3], ["controller-101 start", "broker-1 start", "paris create"]);
    assert!(!station.path("berlin").exists() && !station.path("units").exists());
    station.expect(APPLY, 0, "berlin is ready.").await?;

    // A colleague has only the file and the keys. The administrator's file gets another CA and another address.
    station.run("mv berlin/keys .; rm -r berlin clusters; mkdir berlin; mv keys berlin").await?;
    assert_eq!(owed(&station).await?, [""; 0]);
    station.append("both.pem", &(source.read("berlin/ca.pem")? + &station.read("berlin/keys/ca.pem")?))?;
    station
        .run(&format!("sed -i '/^ssl.truststore/d; /^bootstrap/s/$/,{of_source}:1/' kafka.properties"))
        .await?;
    station.append(
        "kafka.properties",
        &format!("ssl.truststore.location={}", station.path("both.pem").display()),
    )?;
    station.expect(&format!("{APPLY} --dry-run"), 4, "config ssl.truststore.certificates").await?;
    let login = station.run("grep jaas berlin/keys/mirror.properties").await?;
    station.expect(&format!("{APPLY} --new-password"), 0, &format!("{of_source}:1 of mirror dr")).await?;
    assert_ne!(station.run("grep jaas berlin/keys/mirror.properties").await?, login);
    assert_eq!(station.read("clusters/paris.properties")?, station.read("berlin/keys/mirror.properties")?);
    assert_eq!(station.read("units")?.lines().count(), 2);

    // The machine compares a file's time with the node's start in whole seconds.
    station
        .run("until [ $(date +%s) -gt $(($(stat -c %Y kagami-broker.pid) + 1)) ]; do sleep 0.1; done")
        .await?;
    station.append("berlin.toml", "'num.partitions' = 6")?;
    station.run("rm bin/kagami-controller; touch kagami-controller.fails").await?;
    station.expect(APPLY, 1, "controller-101 has not come back").await?;
    assert_eq!(owed(&station).await?, ["controller-101 restart", "broker-1 restart"]);
    station.expect(&format!("rm kagami-controller.fails; {APPLY}"), 0, "Made 2 changes.").await?;
    assert_eq!(owed(&station).await?, [""; 0]);

    station.run("kagami mirror failover --cluster berlin --all --yes").await?;
    station.expect(&format!("{APPLY} --renew"), 0, "broker-1: install broker.pem").await?;
    let units = station.read("units")?;
    station.run("kagami master-key new --file berlin/keys/master.keys").await?;
    station.expect(APPLY, 4, "--yes does not cover that").await?;
    assert_eq!(station.read("units")?, units + "restart kagami-controller\n");

    station.run("rm berlin/keys/master.keys; kagami master-key new --file berlin/keys/master.keys").await?;
    station.expect(&format!("{APPLY} --overwrite"), 1, "lacks the key with which this machine encrypts").await
}

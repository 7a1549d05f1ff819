//! `kagami standby apply` on one machine. A second standby stands for Kafka, and machine.sh for sudo and systemd.

use anyhow::{Context, Result};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{self, S3};
use kagami_tests::{json_schema, ports};
use serde_json::Value;
use tokio::process::Child;

use super::install::{INSTALL, MACHINE, PATHS, start_daemons};
use super::{LIMIT, RENDER, Workstation};

const APPLY: &str = "kagami standby apply berlin.toml --timeout 100 --yes";
const PREPARE: &str = concat!("sh '", env!("CARGO_MANIFEST_DIR"), "/it/standby_file/machine.sh'");

/// The nodes outlive the command that starts them.
struct Nodes<'a>(&'a Workstation);

impl Drop for Nodes<'_> {
    fn drop(&mut self) {
        let mut kill = std::process::Command::new("sh");
        let _ = kill
            .args(["-c", "kill -KILL $(cat kagami-*.pid second/*.pid 2>/dev/null)"])
            .current_dir(self.0.path(""))
            .status();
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

/// It has the topic `orders`.
async fn start_source(host: &str) -> Result<(Workstation, Vec<Child>)> {
    let source = Workstation::new(&[host], &[host])?;
    source.run(&format!("{RENDER}; {MACHINE}; {PATHS}; {INSTALL}")).await?;
    let daemons = start_daemons(&source)?;
    source.run("kagami status --cluster berlin --wait --timeout 100").await?;
    source.run("kagami topic create --cluster berlin --topic orders").await?;
    Ok((source, daemons))
}

#[tokio::test]
async fn apply_installs_a_standby_and_follows_each_later_change() -> Result<()> {
    let [of_source, host] = [ports::cluster_host(), ports::cluster_host()];
    let (source, _daemons) = start_source(&of_source).await?;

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

    station
        .run("cp -r berlin/keys old-keys; kagami certificate ca --dir new; cp new/ca.* berlin/keys")
        .await?;
    station.expect(&format!("{APPLY} --renew"), 1, "the certificate with which controller-101 runs").await?;
    station.run("cat old-keys/ca.pem >>berlin/keys/ca.pem").await?;
    station
        .expect(&format!("{APPLY} --renew"), 1, "does not trust the CA of the new certificates yet")
        .await?;
    station.expect(APPLY, 0, "broker-1: install ca.pem").await?;
    station.expect(&format!("{APPLY} --renew --dry-run"), 4, "broker.pem").await?;
    station.expect(&format!("cp old-keys/ca.* berlin/keys; {APPLY}"), 0, "broker-1: install ca.pem").await?;

    station.run("kagami mirror failover --cluster berlin --all --yes").await?;
    station.expect(&format!("{APPLY} --renew"), 0, "broker-1: install broker.pem").await?;
    let units = station.read("units")?;
    station.run("kagami master-key new --file berlin/keys/master.keys").await?;
    station.expect(APPLY, 4, "--yes does not cover that").await?;
    assert_eq!(station.read("units")?, units + "restart kagami-controller\n");

    station.run("rm berlin/keys/master.keys; kagami master-key new --file berlin/keys/master.keys").await?;
    station.expect(&format!("{APPLY} --overwrite"), 1, "lacks the key with which this machine encrypts").await
}

#[tokio::test]
async fn apply_keeps_the_bucket_and_stops_at_the_first_broker_that_gets_worse() -> Result<()> {
    let [of_source, first, second] = [(); 3].map(|()| ports::cluster_host());
    let ((source, _daemons), store, empty_store) =
        (start_source(&of_source).await?, S3::start()?, S3::start()?);
    let station = Workstation::new(&[&first], &[&first, &second])?;
    let nodes = Nodes(&station);
    station.append("kafka.properties", &source.read("berlin/admin.properties")?)?;
    let (url, endpoint) = (format!("s3://{}/berlin", s3::BUCKET), &store.endpoint);
    station.append(
        "berlin.toml",
        &format!("[bucket]\nurl = '{url}'\nendpoint = '{endpoint}'\ncredentials = 'store'"),
    )?;
    let keys =
        format!("remote.log.store.access.key.id={}\nremote.log.store.secret.access.key=wrong", s3::KEY_ID);
    station.append("store", &keys)?;
    station.run(r#"sed -i 's/^allow.*/allow = ["copy"]/; /^.mirrors/a topics = [".*"]' berlin.toml"#).await?;
    station.run(&format!("{PREPARE}; cp berlin.toml good.toml")).await?;
    let edited = |edit: &str, flags: &str| format!("sed '{edit}' good.toml >berlin.toml; {APPLY} {flags}");

    station.expect(&edited("", "--dry-run"), 1, "is not usable").await?;
    station.run(&format!("sed -i 's/=wrong/={}/' store; [ -z \"$(ls etc/kagami)\" ]", s3::SECRET)).await?;
    station.expect(APPLY, 0, "berlin is ready.").await?;

    let (moved, in_use) =
        (edited("s#/berlin#/other#", "--dry-run"), format!("keeps its records in {url}, but"));
    eventually("the bucket is in use", LIMIT, || async {
        station.expect(&moved, 1, &in_use).await.map(Some)
    })
    .await?;
    station.expect(&edited("/^.bucket/,$d", ""), 1, &format!("{in_use} the file has no [bucket]")).await?;

    // This store passes the check, but lacks the cluster's objects.
    let (elsewhere, units) =
        (format!("s#{endpoint}#{}#", empty_store.endpoint), station.read("second/units")?);
    station.expect(&edited(&elsewhere, ""), 1, "So broker-2 was not restarted. To go back, undo").await?;
    assert_eq!(station.read("second/units")?, units);
    station.expect(&edited("", ""), 0, "berlin is ready.").await?;

    for site in [&station, &source] {
        site.run("kagami topic create --cluster berlin --topic audit.v1").await?;
    }
    let line = eventually("the line for the file", LIMIT, || async {
        let status: Value = station.run("kagami status --cluster berlin -o json || true").await?.parse()?;
        let found =
            status["findings"].as_array().into_iter().flatten().find(|it| it["code"] == "topic_skipped");
        let line = found.and_then(|found| found["advice"].as_str()?.split('`').nth(1));
        Ok(Some(line.with_context(|| status.to_string())?.to_owned()))
    })
    .await?;
    let file = station.read("berlin.toml")?.replace("[broker]", &format!("config = {{ {line} }}\n[broker]"));
    std::fs::write(station.path("berlin.toml"), file)?;
    station.expect(APPLY, 0, "berlin is ready.").await?;

    drop(nodes);
    station.run("rm kagami-*.pid second/*.pid").await?;
    station.expect(&moved, 1, "has run with another bucket").await
}

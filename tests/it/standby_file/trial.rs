//! `kagami standby up`.

use std::net::TcpListener;

use anyhow::{Context, Result};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{self, S3};
use kagami_tests::{json_schema, ports};
use serde_json::Value;
use tokio::process::Child;

use super::{LIMIT, RENDER, Workstation};

const UP: &str = "kagami standby up berlin.toml";

pub(super) async fn start(station: &Workstation, flags: &str) -> Result<(Child, Value)> {
    std::fs::write(station.path("up.json"), "")?;
    let child = station.shell(&format!("exec {UP} {flags} -o json >up.json"))?.spawn()?;
    let told: Value =
        eventually("the trial runs", LIMIT, || async { Ok(Some(station.read("up.json")?.parse()?)) }).await?;
    json_schema::check("standby up", &told);
    assert_eq!(told["cluster"], "berlin-trial", "{told}");
    Ok((child, told))
}

fn add_bucket(station: &Workstation, store: &S3) -> Result<()> {
    let (_, ca) = store
        .properties()
        .into_iter()
        .find(|(key, _)| key.ends_with("truststore.location"))
        .context("a CA")?;
    station.append("store", &format!("remote.log.store.access.key.id={}", s3::KEY_ID))?;
    station.append("store", &format!("remote.log.store.secret.access.key={}", s3::SECRET))?;
    let (url, endpoint) = (format!("s3://{}/{}berlin", s3::BUCKET, s3::PREFIX), &store.endpoint);
    station.append(
        "berlin.toml",
        &format!("[bucket]\nurl = '{url}'\nendpoint = '{endpoint}'\nca = '{ca}'\ncredentials = 'store'"),
    )
}

#[tokio::test]
async fn a_trial_is_a_cluster_of_its_own_and_starts_again_with_its_data() -> Result<()> {
    let (host, store) = (ports::cluster_host(), S3::start_with_tls()?);
    let station = Workstation::new(&[&host], &[&host])?;
    station.append("berlin.toml", &format!("'log.dirs' = '{}'", station.path("real").display()))?;
    station.append("berlin.toml", "'remote.log.restore.interval.ms' = 1000")?;
    add_bucket(&station, &store)?;
    station.run(RENDER).await?;
    let real = station.checksums("berlin clusters/berlin.properties").await?;
    let _taken = [9092, 9093, 19100].map(|port| TcpListener::bind((host.as_str(), port)));
    station.expect(UP, 1, "other ports with --port").await?;

    let (mut up, first) = start(&station, "--port 19200").await?;
    station.expect(UP, 1, "is using berlin-trial").await?;
    station.run("kagami topic create --cluster berlin-trial --topic orders").await?;
    let curl = format!(
        "curl -sS -o /dev/null -w '%{{http_code}}' --noproxy '*' --cacert berlin-trial/ca.pem {}/v1/mirrors",
        first["http"][0]
    );
    station.expect(&curl, 0, "401").await?;
    station
        .expect(&format!("{curl} -u kagami-admin:$(cat berlin-trial/keys/admin.password)"), 0, "200")
        .await?;
    eventually("a backup", LIMIT, || async { Ok(store.keys("berlin-trial/").pop()) }).await?;
    station.run(&format!("kill -INT {}", up.id().context("the command runs")?)).await?;
    assert!(tokio::time::timeout(LIMIT, up.wait()).await??.success());

    station.expect(&format!("{UP} --port 19300"), 1, "cannot change").await?;
    let (mut up, second) = start(&station, "").await?;
    assert_eq!(first["brokers"], second["brokers"]);
    station.expect("kagami topic list --cluster berlin-trial", 0, "orders").await?;
    up.kill().await?;
    let have_ended = || async {
        Ok((station.run("cat berlin-trial/*/log").await?.matches("daemon.stopped").count() == 4)
            .then_some(()))
    };
    eventually("the nodes end with a command that was killed", LIMIT, have_ended).await?;

    assert_eq!(station.checksums("berlin clusters/berlin.properties").await?, real);
    for key in ["cluster.id", "ca.pem", "master.keys", "admin.password"] {
        assert_ne!(
            station.read(&format!("berlin/keys/{key}"))?,
            station.read(&format!("berlin-trial/keys/{key}"))?
        );
    }
    assert!(store.keys("berlin/").is_empty() && !station.path("real").exists());
    Ok(())
}

#[tokio::test]
async fn a_node_that_cannot_start_ends_the_trial_with_its_reason() -> Result<()> {
    let host = ports::cluster_host();
    let station = Workstation::new(&[&host], &[&host])?;
    station.append("berlin.toml", "'listener.name.clients.ssl.keystore.location' = 'missing.pem'")?;
    station.expect(UP, 1, "keystore.location: cannot read the file").await?;
    TcpListener::bind((host.as_str(), 19105)).context("the controller has stopped")?;
    Ok(())
}

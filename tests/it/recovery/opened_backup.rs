//! `kagami dev --from` serves a restore point, and leaves the bucket and the source alone.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use common::network::ports::unused_ports;
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::s3::{Call, S3};
use kagami_tests::transactional::read_to_end;
use serde_json::Value;

use super::{DR, Stage};
use crate::support::{LIMIT, keyed};

const TOPICS: [(&str, &str); 2] = [("orders", "delete"), ("customers", "compact")];
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: "orders" };

/// Gives a point with two records of each topic. A later point has three.
async fn back_up(stage: &mut Stage) -> Result<i64> {
    stage.berlin.create_mirror(DR, &stage.paris.bootstrap()).await?;
    std::fs::write(stage.sites.directory().join("secret.properties"), "ssl.key.password=sealed\n")?;
    for (topic, policy) in TOPICS {
        stage.paris.client.create_topic(topic, 1, 1, &[("cleanup.policy", policy)]).await?;
        stage.paris.write(topic, 0, keyed(&[("a", Some("first")), ("b", Some("second"))])).await?;
        stage.berlin.add(DR, topic).await?;
        stage.caught_up(topic, 0).await?;
    }
    stage.sites.kagami("mirror alter --cluster berlin --mirror dr --mirror-config secret.properties").await?;
    BILLING.commit(&stage.paris.bootstrap(), 1, -1).await?;
    BILLING.becomes(&stage.berlin.bootstrap(), 1).await?;
    let point = stage.sites.await_next_point().await?;
    for (topic, _) in TOPICS {
        stage.paris.write(topic, 0, keyed(&[("a", Some("after the point"))])).await?;
        stage.caught_up(topic, 0).await?;
    }
    stage.sites.await_next_point().await?;
    Ok(point)
}

#[tokio::test]
async fn dev_serves_a_point_without_the_master_key_and_touches_neither_bucket_nor_source() -> Result<()> {
    let s3 = S3::start()?;
    let berlin =
        s3.tiering(ClusterSpec::new(1, 1)).with_master_key().with("log.remote.storage.enable", "true");
    let berlin = berlin.with("remote.log.backup.compacted.enable", "true");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    let point = back_up(&mut stage).await?;
    let Stage { sites, paris, berlin } = &mut stage;
    berlin.kill(1)?;
    // Its controller would dial the address of the dead broker.
    paris.kill(101)?;
    paris.kill(1)?;
    let source = TcpListener::bind(paris.cluster.broker_address(1))?;
    source.set_nonblocking(true)?;

    let refusal = sites.run("dev --from secret.properties").await?;
    ensure!(refusal.code == 1 && refusal.errors.contains("remote.log.store.url"), "{refusal:?}");
    let changes = || [Call::Put, Call::Delete].map(|call| s3.requests(call, ""));
    let (before, port, file) = (changes(), unused_ports(3)?, berlin.cluster.properties(1).display());
    let often = "--override log.remote.upload.deadline.ms=1 --override remote.log.sweep.interval.ms=100";
    let line = format!("dev --from {file} --point {point} --port {port} --directory look --open {often}");
    let mut dev = sites.spawn(&format!("{line} -o json"))?;
    dev.await_text("\"point\"").await?;
    let address = format!("127.0.0.1:{port}");
    use_as_application(&address).await.with_context(|| dev.errors())?;

    let at = format!("--bootstrap-server {address}");
    sites.kagami(&format!("status {at} --wait")).await?;
    assert_eq!(sites.json(&format!("mirror list {at}")).await?.1, Value::Array(Vec::new()));
    // Even an operator who asks for a change of the bucket gets none.
    sites.kagami(&format!("topic alter {at} --topic orders --delete-config remote.log.copy.disable")).await?;
    sites.run_until(&format!("status {at} -o json"), |told| told.output.contains("upload_behind")).await?;
    let (_, points) = sites.json(&format!("remote points {at}")).await?;
    for owner in points["owners"].as_array().with_context(|| points.to_string())? {
        let refusal =
            sites.run(&format!("remote adopt {at} --owner={} --accept-loss --yes", owner["owner"])).await?;
        ensure!(refusal.code == 1, "{refusal:?}");
    }
    dev.signal("TERM")?;
    let told: Value = serde_json::from_str(&dev.finish().await?.success("dev")?)?;
    json_schema::check("dev", &told);
    assert_eq!((told["point"].as_i64(), changes()), (Some(point), before));
    assert_eq!(source.accept().err().map(|error| error.kind()), Some(ErrorKind::WouldBlock));

    let refusal = sites.run(&line).await?;
    ensure!(refusal.code == 1 && refusal.errors.contains("Choose another --directory"), "{refusal:?}");
    Ok(())
}

#[tokio::test]
async fn dev_serves_a_backup_only_to_those_who_can_read_its_private_directory() -> Result<()> {
    let s3 = S3::start()?;
    let berlin =
        s3.tiering(ClusterSpec::new(1, 1)).with_master_key().with("log.remote.storage.enable", "true");
    let berlin = berlin.with("remote.log.backup.compacted.enable", "true");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    let point = back_up(&mut stage).await?;
    let Stage { sites, berlin, .. } = &stage;
    let (_, listed) = sites.json("remote points --cluster berlin").await?;
    let listed = listed["points"].as_array().and_then(|all| all.iter().find(|it| it["point"] == point));
    let time = listed.and_then(|it| it["time"].as_str()).context("no time")?;
    let (port, file) = (unused_ports(3)?, berlin.cluster.properties(1).display());
    for verb in ["topic restore --topic orders --as old", "group restore"] {
        let (_, told) = sites.json(&format!("{verb} --cluster berlin --at {time} --dry-run")).await?;
        assert_eq!(told["restore"]["point"], point, "{told:#}");
    }

    let mut dev = sites.spawn(&format!("dev --from {file} --at {time} --port {port} -o json"))?;
    dev.await_text("}").await?;
    let told: Value = serde_json::from_str(&dev.output())?;
    json_schema::check("dev", &told);
    assert_eq!(told["point"], point);
    let client_file = told["client_file"].as_str().context("no client file")?;
    for (path, mode) in [(client_file, 0o600), (told["directory"].as_str().context("no directory")?, 0o700)] {
        assert_eq!(std::fs::metadata(path)?.permissions().mode() & 0o777, mode, "{path}");
    }
    let at = format!("--bootstrap-server 127.0.0.1:{port}");
    sites.kagami(&format!("status {at} --command-config {client_file} --wait")).await?;
    for port in [port, port + 1] {
        let answer = Client::new(&format!("127.0.0.1:{port}")).metadata(None).await;
        ensure!(answer.is_err(), "port {port} answers without the client file");
    }
    dev.signal("TERM")?;
    dev.finish().await?.success("dev").map(drop)
}

async fn use_as_application(address: &str) -> Result<()> {
    assert_eq!(BILLING.read(address).await?.0, 1);
    for (topic, _) in TOPICS {
        eventually("a local write", LIMIT, || async {
            let produced = Client::new(address).produce(topic, 0, keyed(&[("c", Some("local"))])).await?;
            ensure!(produced.error_code == 0, "{topic}: {produced:?}");
            Ok(Some(()))
        })
        .await?;
        let expected = Vec::from_iter((0_i64..).zip(["first", "second", "local"].map(str::to_owned)));
        assert_eq!(read_to_end(&mut Client::new(address), topic, 0).await?, expected, "{topic}");
    }
    Ok(())
}

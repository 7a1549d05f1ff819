//! Master keys: none, a rotation, and sealed values that somebody has changed.

use std::fs;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::snapshot;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::http;
use kagami_tests::secured::{Access, Protocol, Secured, SecuredSpec, dialer_of};
use protocol::ErrorCode;
use serde_json::{Value, json};

use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Pair, Side, Wanted, Writer, batch, slots};

const CONTROLLER: i32 = 101;
const JAAS: &str = "sasl.jaas.config";
const SCRAM: &str = "SCRAM-SHA-256";

struct Mirrors {
    pair: Pair,
    source: Access,
    here: Access,
}

impl Mirrors {
    /// Each mirror logs in at the source, and copies the topic that has the mirror's name.
    async fn start(here: SecuredSpec, names: &[&str]) -> Result<Mirrors> {
        let source = SecuredSpec::new(1, 1);
        let room = slots::take(&[&source.cluster, &here.cluster]).await?;
        let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
        let mut pair = Pair { source: Side::of(source.cluster), here: Side::of(here.cluster) };
        pair.here.hold(room);
        let mut settings = source.access.settings(Protocol::SaslPlaintext, "alice")?;
        settings.insert("bootstrap.servers".to_owned(), source.access.bootstrap(Protocol::SaslPlaintext));
        let configs: Vec<(&str, &str)> =
            settings.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        for name in names {
            pair.source.client.create_topic(name, 1, 1, &[]).await?;
            let (code, message) = pair.here.try_create_mirror(Some(name), &configs).await?;
            ensure!(code == ErrorCode::None, "{message:?}");
            pair.here.add(name, name).await?;
        }
        for name in names {
            pair.here.await_partitions(name, name, 1, Wanted::State("MIRRORING")).await?;
        }
        Ok(Mirrors { pair, source: source.access, here: here.access })
    }

    async fn restart_with(&mut self, node: i32, keys: &[&str]) -> Result<()> {
        let file = self.here.write(&format!("{node}.keys"), &keys.join("\n"))?.display().to_string();
        self.pair.here.cluster.set_properties(node, &[("secret.keys.file", &file)])?;
        self.pair.here.stop(node)?;
        self.pair.here.restart(node)
    }

    async fn await_keys(&self, wanted: Value) -> Result<()> {
        let wanted = json!({ "master_keys": wanted, "nodes_not_heard": [], "clear": 0, "damaged": 0 });
        let server = self.pair.here.bootstrap();
        eventually("the count of secrets", LIMIT, || async {
            let said = self
                .pair
                .here
                .kagami(&["quorum", "describe", "--json", "--bootstrap-server", &server])
                .await?;
            let found = serde_json::from_str::<Value>(&said)?["secrets"].take();
            ensure!(found == wanted, "{found}, wanted {wanted}");
            Ok(Some(()))
        })
        .await
    }

    /// The mirror copies new records, and a SCRAM user can log in.
    async fn secrets_work(&mut self, writer: &Writer) -> Result<()> {
        writer.more(10).await?;
        self.pair.caught_up_at_least(MIRROR, 0, writer.acknowledged() as i64).await?;
        let dialer = dialer_of(&self.here.scram_settings(Protocol::SaslPlaintext, SCRAM, "bob")?)?;
        dialer.connect(&self.here.bootstrap(Protocol::SaslPlaintext)).await?;
        Ok(())
    }

    async fn await_readiness(&self, status: u16, words: &str) -> Result<()> {
        let address = self.pair.here.cluster.metrics_address(1);
        eventually("/readyz", LIMIT, || async {
            let page = http::get(&address, "/readyz").await?;
            ensure!(page.status == status && page.body.contains(words), "{}", page.body);
            Ok(Some(()))
        })
        .await
    }

    async fn await_failure(&mut self, mirror: &str, words: &str) -> Result<()> {
        let described = self.pair.here.await_described(mirror, words, |partitions| {
            let mut failed = partitions.iter().filter(|partition| partition.state == "FAILED");
            failed.any(|partition| partition.reason.as_ref().is_some_and(|reason| reason.contains(words)))
        });
        described.await.map(drop)
    }
}

#[tokio::test]
async fn case_56_a_rotation_under_load_waits_for_a_node_that_lacks_the_new_key() -> Result<()> {
    let mut mirrors = Mirrors::start(SecuredSpec::new(1, 1).with_scram_user(SCRAM, "bob"), &[MIRROR]).await?;
    let writer = Writer::start(&mirrors.pair.source.bootstrap(), MIRROR, 0);
    let file = mirrors.here.path("master.keys").display().to_string();
    let table = mirrors.pair.here.kagami(&["master-key", "new", "--file", &file]).await?;
    let ids: Vec<&str> = table.lines().skip(1).filter_map(|row| row.split(' ').next()).collect();
    let keys = fs::read_to_string(&file)?;
    let (old, new) = keys.trim().split_once('\n').context("two keys")?;
    let old_row = |values: i32| json!({ "id": ids[0], "seals": false, "values": values, "missing_on": [] });
    let new_row =
        |values: i32, on: &[i32]| json!({ "id": ids[1], "seals": true, "values": values, "missing_on": on });

    mirrors.pair.here.kagami(&["master-key", "promote", ids[1], "--file", &file]).await?;
    let server = mirrors.pair.here.bootstrap();
    let remove = ["master-key", "remove", ids[0], "--file", &file, "--bootstrap-server", &server];

    // The operator has forgotten to give the new key to the broker first.
    mirrors.restart_with(CONTROLLER, &[new, old]).await?;
    let waits = || async { Ok(mirrors.pair.here.cluster.log(CONTROLLER).find("waits until the nodes [1]")) };
    eventually("the controller says that it waits", LIMIT, waits).await?;
    mirrors.await_keys(json!([new_row(0, &[1]), old_row(2)])).await?;
    let (code, _, errors) = mirrors.pair.here.run_kagami(&remove).await?;
    ensure!(code == 1 && errors.contains("still sealed with it: 2"), "{code} {errors}");
    mirrors.secrets_work(&writer).await?;

    mirrors.restart_with(1, &[old, new]).await?;
    mirrors.await_keys(json!([new_row(2, &[]), old_row(0)])).await?;
    for _ in 0..2 {
        mirrors.pair.here.kagami(&remove).await?;
        assert_eq!(fs::read_to_string(&file)?.trim(), new);
    }
    mirrors.secrets_work(&writer).await?;

    // The controller's log still holds entries under the old key.
    mirrors.restart_with(1, &[new]).await?;
    mirrors.restart_with(CONTROLLER, &[new]).await?;
    mirrors.await_keys(json!([new_row(2, &[])])).await?;
    mirrors.secrets_work(&writer).await?;
    let acknowledged = writer.finish().await?;
    Writer::check(acknowledged, &mirrors.pair.equal_to_source(MIRROR, 0).await?)?;
    ensure!(
        !mirrors.pair.here.cluster.log(1).contains("cannot be opened"),
        "a secret was closed for a moment"
    );

    mirrors.await_readiness(200, "").await?;

    mirrors.restart_with(1, &[old]).await?;
    let lack = format!("lacks the master key {}", ids[1]);
    mirrors.await_readiness(503, &lack).await?;
    ensure!(
        mirrors.pair.here.cluster.log(1).contains("secrets of the cluster stay closed"),
        "no error in the log"
    );
    mirrors.await_failure(MIRROR, &lack).await
}

#[tokio::test]
async fn case_57_a_copied_or_damaged_value_fails_only_its_mirror() -> Result<()> {
    let mut mirrors = Mirrors::start(SecuredSpec::new(1, 1), &[MIRROR, "copied", "damaged"]).await?;
    mirrors.pair.here.stop(1)?;
    let file = mirrors.pair.here.cluster.data_directory(1).join("metadata.snapshot");
    let mut image = snapshot::read(&fs::read(&file)?)?;
    let resource =
        |name: &str| ConfigResource { resource_type: ConfigResourceType::Mirror, name: name.into() };
    let [copied, mut damaged] = [MIRROR, "damaged"].map(|name| image.configs[&resource(name)][JAAS].clone());
    let other_letter = if &damaged[80..81] == "A" { "B" } else { "A" };
    damaged.replace_range(80..81, other_letter);
    for (name, value) in [("copied", copied), ("damaged", damaged)] {
        Arc::make_mut(&mut image.configs[&resource(name)]).insert(JAAS.to_owned(), value);
    }
    fs::write(&file, snapshot::write(&image))?;
    mirrors.pair.here.restart(1)?;

    for name in ["copied", "damaged"] {
        mirrors.await_failure(name, "is damaged, or was sealed for another place").await?;
    }
    let login = &mirrors.source.settings(Protocol::SaslPlaintext, "alice")?[JAAS];
    assert_eq!(
        mirrors.pair.here.set_config(MIRROR_RESOURCE, "damaged", JAAS, login).await?.0,
        ErrorCode::None
    );
    for name in [MIRROR, "damaged"] {
        mirrors.pair.source.write(name, 0, batch(&["later"])).await?;
        mirrors.pair.caught_up_at_least(name, 0, 1).await?;
    }
    // A failover needs no secret.
    let server = mirrors.pair.here.bootstrap();
    let remove = format!(
        "mirror failover --mirror copied --topic copied --no-fence-source --yes --bootstrap-server {server}"
    );
    mirrors.pair.here.kagami(&remove.split(' ').collect::<Vec<_>>()).await?;
    Ok(())
}

#[tokio::test]
async fn a_secret_needs_a_master_key_and_is_never_an_argument() -> Result<()> {
    let mut here = Side::start(ClusterSpec::new(1, 1)).await?;
    let (key, value) = ("ssl.key.password", "hunter2");
    let created =
        here.try_create_mirror(Some(MIRROR), &[("bootstrap.servers", "127.0.0.1:1"), (key, value)]).await?;
    here.create_mirror(MIRROR, "127.0.0.1:1").await?;
    for (code, message) in [created, here.set_config(MIRROR_RESOURCE, MIRROR, key, value).await?] {
        let message = message.unwrap_or_default();
        ensure!(
            code == ErrorCode::InvalidConfig && message.contains("kagami master-key new"),
            "{code:?} {message}"
        );
    }
    let (server, config) = (here.bootstrap(), format!("{key}={value}"));
    let alter = ["mirror", "alter", "--mirror", MIRROR, "--bootstrap-server", &server, "--config", &config];
    let (code, _, errors) = here.run_kagami(&alter).await?;
    ensure!(code == 2 && errors.contains("properties file") && !errors.contains(value), "{code} {errors}");
    Ok(())
}

#[tokio::test]
async fn the_checks_of_a_new_mirror_name_a_missing_master_key() -> Result<()> {
    let (spec, keyless) = (SecuredSpec::new(1, 1), ClusterSpec::new(1, 1));
    let _room = slots::take(&[&spec.cluster, &keyless]).await?;
    let (source, mut here) = (Secured::start(spec).await?, Side::launch(keyless)?);
    here.await_start().await?;
    let login = source.command_config(Protocol::SaslPlaintext, "alice")?;
    let line = format!(
        "mirror create --mirror dr --dry-run --force --bootstrap-server {} --source {} --mirror-config {}",
        here.bootstrap(),
        source.bootstrap(Protocol::SaslPlaintext),
        login.display()
    );
    let words: Vec<&str> = line.split(' ').collect();
    eventually("the failed check", LIMIT, || async {
        let (code, table, errors) = here.run_kagami(&words).await?;
        ensure!(code == 1 && table.contains("kagami master-key new"), "{code} {table} {errors}");
        Ok(Some(()))
    })
    .await?;

    let file = source.path("new.keys").display().to_string();
    for step in ["set secret.keys.file", "kagami master-key promote"] {
        let (code, _, errors) = here.run_kagami(&["master-key", "new", "--file", &file]).await?;
        ensure!(code == 0 && errors.contains(step), "{code} {errors}");
    }
    Ok(())
}

#[tokio::test]
async fn a_separated_copy_waits_for_its_master_key() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with_scram_user(SCRAM, "bob");
    let _room = slots::take(&[&spec.cluster]).await?;
    let Secured { mut cluster, access, .. } = Secured::start(spec).await?;
    for node in [1, CONTROLLER] {
        cluster.stop(node)?;
        let (file, id) = (cluster.properties(node).display().to_string(), "MkU3OEVBNTcwNTJENDM2Qg");
        let (code, _, errors) =
            cluster.kagami(&["storage", "separate", "--config", &file, "--cluster-id", id, "--confirm"])?;
        ensure!(code == 0, "{errors}");
    }
    let with_key = fs::read(cluster.properties(CONTROLLER))?;
    cluster.set_properties(CONTROLLER, &[("secret.keys.file", "-")])?;
    cluster.start_node(CONTROLLER)?;
    cluster.await_exit(CONTROLLER).await?;
    ensure!(cluster.log(CONTROLLER).contains("would lose its secrets"), "{}", cluster.log(CONTROLLER));

    fs::write(cluster.properties(CONTROLLER), with_key)?;
    cluster.start_node(CONTROLLER)?;
    cluster.start_node(1)?;
    let dialer = dialer_of(&access.scram_settings(Protocol::SaslPlaintext, SCRAM, "bob")?)?;
    let address = access.bootstrap(Protocol::SaslPlaintext);
    eventually("a login", LIMIT, || async { Ok(Some(dialer.connect(&address).await?)) }).await.map(drop)
}

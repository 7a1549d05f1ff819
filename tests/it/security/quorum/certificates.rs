//! Which certificate a node takes for itself and for a controller, and how certificates change.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::ensure;
use common::security::authority::Authority;
use kagami_tests::client::Client;
use kagami_tests::secured::SecuredSpec;
use tokio::net::TcpListener;

use super::*;
use crate::support::slots;

const KEYSTORE: &str = "quorum.ssl.keystore.location";
const TRUSTSTORE: &str = "quorum.ssl.truststore.location";

#[tokio::test]
async fn a_node_does_not_start_with_a_wrong_key_or_with_an_open_channel() -> Result<()> {
    let mut secured = Secured::format(SecuredSpec::new(1, 1).with_quorum_tls().with_authorizer())?;
    for (node, other) in [(1, 101), (101, 1)] {
        let inside = secured.cluster.data_directory(node).join("key.pem").display().to_string();
        fs::copy(secured.path(&format!("quorum-{node}.pem")), &inside)?;
        let others = secured.path(&format!("quorum-{other}.pem")).display().to_string();
        let open = [(KEYSTORE, "-"), (TRUSTSTORE, "-"), ("controller.quorum.voters", "101@192.0.2.1:9093")];
        let cases: [(&[(&str, &str)], &str); 3] = [
            (&[(KEYSTORE, &others)], "its own keystore"),
            (&[(KEYSTORE, &inside)], "lies in the log directory"),
            (&open, "quorum.ssl.mode=off"),
        ];
        for (changes, reason) in cases {
            secured.cluster.set_properties(node, changes)?;
            secured.cluster.start_node(node)?;
            await_exit(&mut secured, node, reason).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn threat_hostile_broker_cannot_answer_as_a_controller() -> Result<()> {
    let secured = Secured::format(SecuredSpec::new(1, 1))?;
    let elsewhere = Holder { hosts: vec!["elsewhere".into()], ..holder(&secured, NodeName::Controller(101)) };
    secured.issue("elsewhere.pem", &elsewhere)?;
    let listener = TcpListener::bind(secured.cluster.quorum_address(101)).await?;
    for (keystore, reason) in
        [("quorum-1.pem", "is no controller"), ("elsewhere.pem", "TLS of the quorum failed")]
    {
        let (impostor, caller) = (transport(&secured, keystore)?, channel(&secured, "quorum-101.pem")?);
        let answering = async {
            while let Ok((socket, address)) = listener.accept().await {
                impostor.accept(socket, address).await;
            }
        };
        tokio::select! {
            () = answering => bail!("the listener has failed"),
            outcome = refused(reason, async || identify(&secured, &caller).await) => outcome?,
        }
    }
    Ok(())
}

/// The original is down, so only the missing key keeps the copy out.
#[tokio::test]
async fn threat_copied_controller_directory_has_no_say_without_the_key() -> Result<()> {
    let spec = SecuredSpec::new(3, 1).with_quorum_tls();
    let _slots = slots::take(&[&spec.cluster]).await?;
    let mut secured = Secured::start(spec).await?;
    let metrics = &secured.cluster.metrics_address(103);
    eventually("controller 103 has the log", LIMIT, || async {
        Ok(kagami_tests::http::get(metrics, "/metrics")
            .await?
            .body
            .find(r#"kagami_cluster_brokers{state="active"} 1"#))
    })
    .await?;
    secured.cluster.stop(103)?;
    secured.cluster.set_properties(103, &[(KEYSTORE, "-"), (TRUSTSTORE, "-")])?;

    // A recovery does not take controllers for lost because they refuse the question.
    let file = secured.cluster.properties(103).display().to_string();
    let recover = ["quorum", "recover", "--config", &file, "--keep", "103", "--lost", "101,102"];
    eventually("the recovery is refused", LIMIT, || async {
        let (code, _, errors) = secured.cluster.kagami(&recover)?;
        ensure!(code == 1 && errors.contains("could not ask"), "{errors}");
        Ok(Some(()))
    })
    .await?;

    secured.cluster.start_node(103)?;
    await_line(&secured, 103, "quorum.ssl.mode of this controller is off").await?;
    Client::new(&secured.cluster.bootstrap()).create_topic("made-later", 1, 1, &[]).await?;
    let metrics = || async { kagami_tests::http::get(metrics, "/metrics").await.map(Some) };
    let known = eventually("the metrics of the copy", LIMIT, metrics).await?.body;
    ensure!(
        known.contains("kagami_cluster_topics 0\n") && known.contains("kagami_controller_active 0\n"),
        "{known}"
    );
    Ok(())
}

#[tokio::test]
async fn the_ca_changes_while_nodes_run_and_mapping_rules_name_the_nodes() -> Result<()> {
    let spec = SecuredSpec::new(1, 1)
        .with_quorum_tls()
        .with(TRUSTSTORE, "@KEYS@/trust.pem")
        .with("quorum.ssl.reload.interval.ms", "100")
        .with("quorum.ssl.principal.mapping.rules", "RULE:^CN=([^.]*)([.]example)?$/$1/");
    let _slots = slots::take(&[&spec.cluster]).await?;
    let mut secured = Secured::format(spec)?;
    let new = Authority::create("new", 1)?;
    let both = [secured.authority.certificate(), new.certificate()].concat();
    let broker = Holder::server("broker-1.example", &[secured.host()]);
    secured.issue("quorum-1.pem", &broker)?;
    secured.write("trust.pem", &both)?;
    secured.write("ca.pem", &both)?;
    secured.launch().await?;
    secured.issue("old.pem", &broker)?;

    secured.write("quorum-1.pem", &new.issue(&broker)?.keystore())?;
    secured.write("quorum-101.pem", &new.issue(&holder(&secured, NodeName::Controller(101)))?.keystore())?;
    let has_second_key =
        || std::future::ready(Ok(secured.cluster.log(101).matches("has a new key").nth(1).map(drop)));
    eventually("the broker shows its new key", LIMIT, has_second_key).await?;
    await_line(&secured, 101, "new certificates are in use").await?;
    let stream = subscribe(&secured, &channel(&secured, "old.pem")?, 1).await?;
    secured.write("trust.pem", new.certificate())?;
    await_line(&secured, 101, "new_trust=true").await?;
    await_end(stream).await?;
    let thief = channel(&secured, "old.pem")?;
    refused("TLS of the quorum failed", async || identify(&secured, &thief).await).await?;
    Client::new(&secured.cluster.bootstrap()).create_topic("made-later", 1, 1, &[]).await?;

    unregister(&secured, 1)?;
    let thief = channel(&secured, "quorum-1.pem")?;
    refused("barred", async || identify(&secured, &thief).await).await
}

#[test]
fn the_command_makes_private_files_and_replaces_none() -> Result<()> {
    let secured = Secured::format(SecuredSpec::new(1, 0))?;
    let (directory, id) = (secured.path("own").display().to_string(), secured.cluster.cluster_id());
    for (arguments, code, text) in [
        ("client alice", 1, "kagami certificate ca"),
        ("ca", 0, "truststore"),
        ("ca", 1, "exists already"),
        ("client alice", 0, "User:CN=alice"),
        ("client alice", 1, "exists already"),
        ("client ca", 1, "exists already"),
        ("client ../alice", 2, "letters"),
        ("client broker-7", 2, "permissions of a node"),
        ("client bob --days 0", 2, "--days"),
        ("node 7 --host a --cluster-id ID", 2, "broker-7"),
        ("node broker-7 --host a:1 --cluster-id ID", 2, "without a port"),
        ("node broker-7 --host a --cluster-id short", 2, "short"),
        ("node broker-7 --host a,::1 --cluster-id ID", 0, KEYSTORE),
    ] {
        let line = format!("certificate {}", arguments.replace("ID", id));
        let words: Vec<&str> = line.split(' ').chain(["--dir", &directory]).collect();
        let (found, said, errors) = secured.cluster.kagami(&words)?;
        ensure!(
            found == code && (said.contains(text) || errors.contains(text)),
            "{line}: {found} {said} {errors}"
        );
    }
    for file in ["own/ca.key", "own/alice.pem", "own/broker-7.pem"] {
        ensure!(
            fs::metadata(secured.path(file))?.permissions().mode() & 0o077 == 0,
            "others can read {file}"
        );
    }
    Ok(())
}

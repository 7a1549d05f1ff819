//! What all verbs share: JSON, dry runs and questions. And the verbs of version 0.1, which scripts rely on.

use anyhow::{Result, ensure};
use common::network::ports::unused_ports;
use kagami_tests::json_schema;
use serde_json::Value;

use super::{DR, Stage};
use crate::support::{MIRROR_RESOURCE, Wanted, batch, values};

const ID: &str = "--cluster-id q1Sh-9_ISia_zwGINzRvyQ";

/// Standard output must be one JSON value that fits the verb's schema. `@` stands for `--cluster berlin`.
async fn run(stage: &Stage, verb: &str, rest: &str, expected: i32) -> Result<Value> {
    let (code, value) =
        stage.sites.json(&format!("{verb} {}", rest.replace('@', "--cluster berlin"))).await?;
    ensure!(code == expected, "{verb} {rest}: exit code {code}: {value}");
    json_schema::check(verb, &value);
    ensure!(code == 0 || (value["command"] == verb && value["error"].is_string()), "{verb} {rest}: {value}");
    Ok(value)
}

async fn shows(stage: &Stage, verb: &str, word: &str) -> Result<()> {
    stage
        .sites
        .run_until(&format!("{verb} --cluster berlin"), |said| said.output.contains(word))
        .await
        .map(drop)
}

fn assert_fields(object: &Value, names: &str) {
    names.split_whitespace().for_each(|name| assert!(object.get(name).is_some(), "no {name} in {object}"));
}

/// Each of these verbs would be refused if its dry run had done the work.
async fn verbs_of_files(stage: &Stage) -> Result<()> {
    let node = "node.id=1\nlisteners=PLAINTEXT://a:1\ncontroller.quorum.voters=9@a:2\nlog.dirs=data\n";
    std::fs::write(stage.sites.directory().join("node.properties"), node)?;
    for (verb, rest) in [
        ("storage format", &*format!("--config node.properties {ID}")),
        ("certificate ca", "--dir ca"),
        ("certificate node", &format!("broker-1 --dir ca --host a {ID}")),
        ("certificate client", "anna --dir ca"),
    ] {
        assert_eq!(run(stage, verb, &format!("{rest} --dry-run"), 0).await?["dry_run"], true);
        run(stage, verb, rest, 0).await?;
        run(stage, verb, &format!("{rest} --dry-run"), 1).await?;
    }
    for end in ["--dry-run", "", "--dry-run"] {
        run(stage, "master-key new", &format!("--file keys {end}"), 0).await?;
    }
    assert_eq!(run(stage, "master-key list", "--file keys", 0).await?.as_array().map(Vec::len), Some(1));
    let keys = run(stage, "master-key new", "--file keys", 0).await?["keys"].take();
    let [old, new] = [0, 1].map(|index| keys[index]["id"].as_str().unwrap_or_default());
    for (end, first) in [("--dry-run", old), ("", new), ("", new)] {
        let promoted = run(stage, "master-key promote", &format!("{new} --file keys {end}"), 0).await?;
        assert_eq!(promoted["keys"][0]["id"], first);
    }
    run(stage, "master-key promote", "0000000000000000 --file keys", 1).await?;
    // The cluster does not use this file.
    run(stage, "master-key remove", &format!("{old} --file keys @"), 1).await?;
    run(stage, "storage separate", &format!("--config node.properties {ID} --confirm --dry-run"), 0).await?;
    run(stage, "storage random-uuid", "", 0).await?;
    run(stage, "quorum recover", "--config nowhere", 1).await?;
    run(stage, "manual", "--to man", 0).await?;
    assert!(stage.sites.directory().join("man/kagami-mirror-create.1").exists());
    for shell in ["bash", "zsh", "fish"] {
        assert!(run(stage, "completion", shell, 0).await?["script"].to_string().contains("failover"));
    }
    Ok(())
}

async fn verbs_of_the_cluster(stage: &Stage) -> Result<()> {
    let controller = format!("@ --node-id {}", stage.berlin.cluster.controllers()[0]);
    let acl = "@ --principal User:anna --cluster --operation describe";
    for (verb, rest, code) in [
        ("topic create", "@ --topic own --dry-run", 0),
        ("topic create", "@ --topic own", 0),
        ("topic create", "@ --topic own --dry-run", 1),
        ("topic alter", "@ --topic own --config segment.ms=9 --dry-run", 0),
        ("topic list", "@", 0),
        ("topic list", "--cluster nowhere", 2),
        ("topic list", "@ --nonsense", 2),
        ("topic describe", "@ --topic orders", 0),
        ("topic delete", "@ --topic absent --dry-run", 1),
        ("quorum describe", "@", 0),
        ("quorum transfer-leader", &format!("{controller} --dry-run"), 0),
        ("quorum transfer-leader", &controller, 0),
        ("quorum remove", &format!("{controller} --dry-run"), 1),
        ("quorum add", "@ --node-id 77 --directory-id q1Sh-9_ISia_zwGINzRvyQ --dry-run", 1),
        ("quorum unregister-broker", "@ --node-id 77 --dry-run", 1),
        // This cluster checks no rights, so it takes no ACL.
        ("acl add", &format!("{acl} --dry-run"), 1),
        ("acl add", &format!("{acl} --topic orders"), 2),
        ("mirror create", "@ --mirror second --source paris --dry-run", 0),
        ("mirror alter", "@ --config request.timeout.ms=1 --dry-run", 0),
        ("mirror alter", "@ --config request.timeout.ms=0 --dry-run", 1),
        ("mirror add", "@ --topic orders --dry-run", 0),
        ("mirror delete", "@ --dry-run", 1),
        ("mirror verify", "@", 0),
    ] {
        run(stage, verb, rest, code).await?;
    }
    Ok(())
}

/// `dev` prints its object when the cluster serves, and must print nothing at its end.
async fn dev(stage: &Stage) -> Result<()> {
    let port = unused_ports(3)?;
    let mut running = stage.sites.spawn(&format!("dev --port {port} --directory dev -o json"))?;
    running.await_text("\n}").await?;
    running.signal("INT")?;
    let outcome = running.finish().await?;
    // 130: the signal has come before `dev` waits for it.
    ensure!(matches!(outcome.code, 0 | 130), "{outcome:?}");
    let value: Value = serde_json::from_str(&outcome.output)?;
    json_schema::check("dev", &value);
    assert_eq!(value["broker"], format!("127.0.0.1:{port}"));
    Ok(())
}

/// The command lines and the fields are those of version 0.1. Unit tests of the command have the fields inside
/// `group_offsets` and `acls`, because this mirror fills only some of them.
async fn old_script(stage: &Stage) -> Result<()> {
    let old = async |verb: &str, rest: &str| -> Result<Value> {
        let line = format!("{verb} --bootstrap-server {} {rest} --json", stage.berlin.bootstrap());
        let value = serde_json::from_str(&stage.sites.kagami(&line).await?)?;
        json_schema::check(verb, &value);
        Ok(value)
    };
    assert_fields(&old("mirror list", "").await?[0], "mirror topics source_bootstrap source_cluster_id");
    assert_fields(
        &old("mirror add", "--mirror dr --topic orders --wait").await?,
        "mirror added there_already",
    );
    assert_fields(
        &old("mirror describe", "--mirror dr").await?[0],
        "mirror topic partition source_offset destination_offset lag state reason writable source_silent \
         source_answered_ms_ago complete_ms_ago warning group_offsets acls",
    );
    let verified = old("mirror verify", "--mirror dr").await?;
    assert_eq!(verified[0]["result"], "equal");
    assert_fields(&verified[0], "topic partition from to equal compacted differing missing first_difference");
    old("mirror failover", "--mirror dr --all --yes").await?;
    Ok(())
}

/// After the refusals the last run still counts the same records.
async fn asks_first(stage: &Stage, line: &str, count: &str, name: &str) -> Result<()> {
    for (keys, code) in [("yes\n", 1), ("\x04", 1), ("\x03", 130), (&format!("{name}\n"), 0)] {
        let mut running = stage.sites.spawn_on_terminal(line)?;
        running.await_text("name to go on").await?;
        running.type_keys(keys).await?;
        let outcome = running.finish().await?;
        ensure!(outcome.code == code && outcome.output.contains(count), "{line}, {keys:?}: {outcome:?}");
    }
    Ok(())
}

#[tokio::test]
async fn cases_14_31_old_scripts_work_json_fits_and_a_person_is_asked_before_records_go() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("paris", 5))).await?;
    stage.caught_up("orders", 0).await?;
    let refused = stage.berlin.client.produce("orders", 0, batch(&["x"])).await?.message.unwrap_or_default();
    assert!(refused.starts_with("orders is a read-only copy (mirror dr)."), "{refused}");
    assert!(include_str!("../../../docs/outage/applications.md").contains(&refused), "{refused}");

    let configs = stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?;
    verbs_of_files(&stage).await?;
    dev(&stage).await?;
    verbs_of_the_cluster(&stage).await?;
    let shown = stage.sites.spawn_on_terminal("mirror verify --cluster berlin")?.finish().await?;
    ensure!(shown.output.contains("1 of 1 partitions compared, 5 records equal so far"), "{shown:?}");
    old_script(&stage).await?;
    assert_eq!(
        stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?,
        configs,
        "a dry run has changed a config"
    );
    run(&stage, "mirror delete", "@ --dry-run", 0).await?;

    stage.berlin.write("orders", 0, batch(&values("berlin", 3))).await?;
    assert_eq!(run(&stage, "topic delete", "@ --topic orders --dry-run", 0).await?["records_at_most"], 8);
    let add = "mirror add --cluster berlin --topic orders --delete-local-records";
    let preview = stage.sites.kagami(&format!("{add} --dry-run")).await?;
    ensure!(preview.contains("would delete 3 records that only "), "{preview}");
    let mut asking = stage.sites.spawn_on_terminal(add)?;
    ensure!(asking.await_text("name to go on").await?.contains("deletes 3 records"));
    stage.berlin.write("orders", 0, batch(&["after the preview"])).await?;
    asking.type_keys("dr\n").await?;
    let outcome = asking.finish().await?;
    ensure!(
        outcome.code == 1 && outcome.output.contains("did not show all records to cut in orders-0"),
        "{outcome:?}"
    );
    asks_first(&stage, add, "deletes 4 records", DR).await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;

    // A script is not asked, and learns what was cut.
    run(&stage, "mirror failover", "@ --all --yes", 0).await?;
    stage.berlin.write("orders", 0, batch(&values("berlin", 2))).await?;
    let cut = &run(&stage, "mirror add", "@ --topic orders --delete-local-records --wait", 0).await?["cut"];
    ensure!(cut["records"] == 2 && cut["partitions"][0]["file"].is_string(), "{cut}");
    shows(&stage, "topic delete --topic orders --dry-run", "at most 5 records").await?;
    asks_first(&stage, "topic delete --cluster berlin --topic orders", "at most 5 records", "orders").await?;
    assert_eq!(
        run(&stage, "topic delete", "@ --topic own", 0).await?["deleted"],
        true,
        "a script is not asked"
    );
    run(&stage, "mirror delete", "@", 0).await.map(drop)
}

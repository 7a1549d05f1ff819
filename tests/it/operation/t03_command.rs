//! The operator's command against real clusters: what a name means, commands given again, mirrors that go, and
//! addresses of the wrong kind.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::{ClusterSpec, binary};
use kagami_tests::eventually::eventually;
use tokio::process::Command;
use tokio::time::timeout;

use crate::support::{LIMIT, MIRROR, Pair, Wanted, batch, values};

struct Commands {
    pair: Pair,
}

impl Commands {
    async fn start() -> Result<Commands> {
        Ok(Commands { pair: Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await? })
    }

    /// A `mirror` command about the pair's mirror: exit code, output and errors together.
    async fn mirror(&self, verb: &str, arguments: &[&str]) -> Result<(i32, String)> {
        let server = self.pair.here.bootstrap();
        let target = ["mirror", verb, "--bootstrap-server", &server, "--mirror", MIRROR];
        let (code, output, errors) = self.pair.here.run_kagami(&[&target[..], arguments].concat()).await?;
        Ok((code, output + &errors))
    }

    async fn topic(&mut self, name: &str, records: usize) -> Result<()> {
        self.pair.source.client.create_topic(name, 1, 1, &[]).await?;
        self.pair.source.write(name, 0, batch(&values(name, records))).await?;
        Ok(())
    }

    async fn mirrored(&mut self) -> Result<Vec<String>> {
        let partitions = self.pair.here.partitions(MIRROR).await?;
        Ok(partitions.into_iter().map(|partition| partition.topic).collect())
    }
}

#[tokio::test]
async fn an_expression_is_given_again_for_new_topics_and_a_name_means_that_topic() -> Result<()> {
    let mut commands = Commands::start().await?;
    for topic in ["fo.v1", "fo-v1", "orders-a"] {
        commands.topic(topic, 3).await?;
    }
    let (code, said) = commands.mirror("add", &["--topic", "fo.v1", "--wait"]).await?;
    ensure!(code == 0, "{said}");
    assert_eq!(commands.mirrored().await?, ["fo.v1"], "fo-v1 fits the expression, and was not asked for");

    let orders = ["--topic", "orders.*", "--wait"];
    let (code, said) = commands.mirror("add", &orders).await?;
    ensure!(code == 0 && said.contains("Added 1 topic"), "{said}");
    commands.topic("orders-b", 2_000).await?;
    let (code, said) = commands.mirror("add", &orders).await?;
    ensure!(code == 0 && said.contains("Added 1 topic to mirror m1; 1 was there already."), "{said}");
    // To wait means that everything is here.
    assert_eq!(commands.pair.here.end("orders-b", 0).await?, 2_000);
    let (code, said) = commands.mirror("add", &orders).await?;
    ensure!(code == 0 && said.contains("2 were there already"), "{said}");

    let (code, said) = commands.mirror("failover", &["--topic", "orders.a", "--yes"]).await?;
    ensure!(code == 0 && said.contains("1 topic"), "an expression where no topic is called so: {said}");
    commands.pair.here.await_partitions(MIRROR, "orders-a", 1, Wanted::Writable).await?;
    Ok(())
}

#[tokio::test]
async fn a_mirror_is_deleted_once_its_topics_are_released_and_their_history_stays() -> Result<()> {
    let mut commands = Commands::start().await?;
    commands.topic("orders", 10).await?;
    ensure!(commands.mirror("add", &["--topic", "orders", "--wait"]).await?.0 == 0);
    let (code, said) = commands.mirror("delete", &[]).await?;
    ensure!(code == 1 && said.contains("orders") && said.contains("mirror failover"), "{code}: {said}");
    ensure!(commands.mirror("failover", &["--all", "--yes"]).await?.0 == 0);
    let (code, said) = commands.mirror("delete", &[]).await?;
    ensure!(code == 0 && said.contains("Deleted mirror m1"), "{code}: {said}");
    let source = commands.pair.source.bootstrap();
    commands.pair.here.create_mirror("other", &source).await?;
    for flags in [&[][..], &["--dry-run"]] {
        let repeated = || async {
            let (code, said) = commands.mirror("delete", flags).await?;
            ensure!(code == 0 && said.contains("There is no mirror m1"), "{code}: {said}");
            Ok(said.contains("may see: other.").then_some(()))
        };
        eventually("a repeated delete names the other mirror", LIMIT, repeated).await?;
    }
    let Pair { source, here } = &mut commands.pair;
    assert_eq!(here.write("orders", 0, batch(&["own"])).await?, 10, "the topic takes writes");

    // A failback still finds what both sides share: the mirror is gone, the release is not.
    source.create_mirror("back", &here.bootstrap()).await?;
    source.add("back", "orders").await?;
    source.await_partitions("back", "orders", 1, Wanted::State("MIRRORING")).await?;
    source.await_end("orders", 0, 11).await?;
    let told = source.cluster.controllers().into_iter().map(|id| source.cluster.log(id)).collect::<String>();
    ensure!(told.contains("cut to 10 (PREPARING)"), "only what `here` never had was cut: {told}");
    Ok(())
}

/// Each time the source has grown while the topic was writable here.
#[tokio::test]
async fn a_topic_that_is_added_again_is_waited_for_until_all_is_here() -> Result<()> {
    let mut commands = Commands::start().await?;
    commands.topic("orders", 10).await?;
    let orders = ["--topic", "orders", "--wait"];
    for round in 1..=8 {
        let (code, said) = commands.mirror("add", &orders).await?;
        ensure!(code == 0, "{said}");
        assert_eq!(commands.pair.here.end("orders", 0).await?, 10 * round, "add --wait has ended");
        let (code, said) = commands.mirror("failover", &["--topic", "orders", "--yes"]).await?;
        ensure!(code == 0, "{said}");
        commands.pair.source.write("orders", 0, batch(&values("more", 10))).await?;
    }
    Ok(())
}

/// `kagami mirror describe --watch --json | head` when `head` has read enough.
#[tokio::test]
async fn a_watch_ends_quietly_with_its_reader() -> Result<()> {
    let mut commands = Commands::start().await?;
    commands.topic("orders", 1).await?;
    ensure!(commands.mirror("add", &["--topic", "orders", "--wait"]).await?.0 == 0);
    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    let server = commands.pair.here.bootstrap();
    let mut watch = Command::new(binary("kagami")?);
    watch.args(["mirror", "describe", "--watch", "--json", "--bootstrap-server", &server]);
    watch.stdout(writer).stderr(Stdio::piped()).kill_on_drop(true);
    let ended =
        timeout(LIMIT, watch.spawn()?.wait_with_output()).await.context("it goes on for nobody")??;
    ensure!(ended.status.success() && ended.stderr.is_empty(), "{ended:?}");
    Ok(())
}

#[tokio::test]
async fn an_address_of_the_other_kind_is_named_as_what_it_is() -> Result<()> {
    let commands = Commands::start().await?;
    let here = &commands.pair.here;
    let (server, controller) = (here.bootstrap(), here.cluster.bootstrap_controller());
    for (arguments, says) in [
        (["topic", "list", "--bootstrap-server", &controller], "a controller answers there"),
        (["mirror", "list", "--bootstrap-server", &controller], "a controller answers there"),
        (["mirror", "list", "--bootstrap-controller", &server], "a broker answers there"),
        (["quorum", "describe", "--bootstrap-controller", &server], "a broker answers there"),
    ] {
        let (code, output, errors) = here.run_kagami(&arguments).await?;
        ensure!(code == 2 && errors.contains(says) && output.is_empty(), "{arguments:?}: {code}: {errors}");
    }
    Ok(())
}

//! What idle groups cost a mirror, in requests, and that their commits arrive all the same.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kagami_tests::client::text;
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::http::get;
use kagami_tests::idle_groups::{
    FIRST, TOPIC, await_quiet, await_rounds, commits_of_idle_groups_arrive, fill,
};
use kagami_tests::secured::mirror::{SecuredMirror, admin, rights};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};
use protocol::messages::{DeleteGroupsRequest, GroupId};
use protocol::mirror::DescribeDrainRequest;

use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Pair, slots};

/// Twenty requests in each cluster read them all.
const GROUPS: i32 = 2_000;
const ROUNDS: u64 = 10;

async fn requests(cluster: &Cluster, api: &str) -> Result<u64> {
    let page = get(&cluster.metrics_address(1), "/metrics").await?.body;
    let name = format!("kagami_requests_total{{api=\"{api}\"}} ");
    Ok(page.lines().find_map(|line| line.strip_prefix(&name)).map_or(Ok(0), |count| count.trim().parse())?)
}

/// Waits for ten rounds in which the clusters get few OffsetFetch requests. Gives the source's ListGroups requests.
async fn await_light_rounds(source: &Cluster, here: &Cluster) -> Result<u64> {
    let deadline = Instant::now() + LIMIT;
    let count = async || {
        let fetches = requests(source, "OffsetFetch").await? + requests(here, "OffsetFetch").await?;
        // Each round asks once for the rights on the cluster.
        anyhow::Ok((
            requests(source, "DescribeCluster").await?,
            fetches,
            requests(source, "ListGroups").await?,
        ))
    };
    let mut before = count().await?;
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let now = count().await?;
        let (rounds, fetches) = (now.0 - before.0, now.1 - before.1);
        if rounds >= ROUNDS && fetches <= 5 * rounds {
            return Ok(now.2 - before.2);
        }
        ensure!(Instant::now() < deadline, "{fetches} requests in {rounds} rounds");
        if rounds >= ROUNDS {
            before = now;
        }
    }
}

#[tokio::test]
async fn a_mirror_that_may_read_the_offsets_topic_asks_only_for_groups_that_change() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "20000");
    let mut pair = Pair::start(spec(), spec()).await?;
    pair.here.set_config(MIRROR_RESOURCE, MIRROR, "mirror.groups.sync.interval.ms", "100").await?;
    fill(&mut pair.source.client, GROUPS as usize, 1).await?;
    pair.mirror(TOPIC, 1).await?;
    let (source, here) = (pair.source.client.another(), pair.here.client.another());
    await_rounds(&here, |told| told.groups_copied == GROUPS).await?;
    await_quiet(&here).await?;
    assert!(await_light_rounds(&pair.source.cluster, &pair.here.cluster).await? <= 1, "listings");
    commits_of_idle_groups_arrive(&source, &here).await?;

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(FIRST.group))]);
    FIRST.ask(here.another(), delete).await?;
    FIRST.becomes(here.another(), 5).await?;
    await_quiet(&here).await?;
    FIRST.commit(here.another(), 2, -1).await?;
    let told = await_quiet(&here).await?;
    assert_eq!(Vec::from_iter(told.left_alone.iter().map(|group| group.cause.as_str())), ["in_use"]);

    pair.source.kill(1)?;
    pair.source.restart(1)?;
    let late = GroupOffset { group: "idle-7", topic: TOPIC };
    late.commit(source.another(), 7, -1).await?;
    let since = Instant::now();
    await_rounds(&here, |told| told.full_round_began_ms_ago < since.elapsed().as_millis() as i64 - 500)
        .await?;
    assert_eq!(late.read(here).await?.0, 7, "a gap in the hints hides no commit");
    Ok(())
}

#[tokio::test]
async fn without_that_right_idle_groups_are_asked_in_turn_and_a_switchover_reads_them_all() -> Result<()> {
    let specs = (SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1));
    let _room = slots::take(&[&specs.0.cluster, &specs.1.cluster]).await?;
    let (source, copy) = tokio::try_join!(Secured::start(specs.0), Secured::start(specs.1))?;
    let mirror = SecuredMirror { source: &source, here: &copy, name: TOPIC };
    fill(&mut admin(&source)?, GROUPS as usize, 1).await?;
    mirror.grant(&rights(TOPIC)).await?;
    mirror.grant(&rights("*")[4..5]).await?;
    mirror.create(Protocol::SaslPlaintext, "PLAIN").await?;
    mirror.add().await?;
    let mut here = admin(&copy)?;
    await_rounds(&here, |told| told.groups_copied == GROUPS).await?;
    await_light_rounds(&source.cluster, &copy.cluster).await?;
    await_rounds(&here, |told| {
        told.groups_in_turn > GROUPS / 2
            && told.full_round_began_ms_ago > told.full_round_ended_ms_ago + 1_000
    })
    .await?;
    mirror.shows(&["asked in turn"]).await?;

    // The first commit waits for the group's turn, and the age must not hide that.
    for offset in [3, 4] {
        FIRST.commit(admin(&source)?, offset, -1).await?;
        let since = Instant::now();
        await_rounds(&here, |told| told.full_round_began_ms_ago < since.elapsed().as_millis() as i64 - 500)
            .await?;
        assert_eq!(FIRST.read(here.another()).await?.0, offset);
    }

    // At this interval, only a switchover starts a round.
    mirror.command(&["mirror", "alter", "--config", "mirror.groups.sync.interval.ms=3600000"]).await?;
    await_rounds(&here, |told| told.full_round_ended_ms_ago > 1_000 && told.groups_in_turn == 0).await?;
    let hurry =
        DescribeDrainRequest { mirror_name: text(TOPIC), hurry_group_offsets: true, ..Default::default() };
    let since = Instant::now();
    here.call_any(hurry.into(), i16::MAX).await?;
    let told = await_rounds(&here, |told| told.full_round_ended_ms_ago <= since.elapsed().as_millis() as i64)
        .await?;
    assert_eq!(told.groups_in_turn, 0);
    Ok(())
}

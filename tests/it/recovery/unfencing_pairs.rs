//! The commands that the status prints for one pair of mirrors leave the other pairs alone (ADR 122).

use anyhow::{Context, Result, ensure};
use kagami_tests::bootstrap_listeners::is_open_at;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::dance::teams::Interface::{self, Command, Http};
use kagami_tests::dance::teams::{Company, Listener, Move, Team};
use kagami_tests::eventually::eventually;
use kagami_tests::status::{await_status, roles};
use serde_json::{Value, json};

use crate::support::{LIMIT, slots};

const PARIS: usize = 0;
const BERLIN: usize = 1;
const SHOP: Team =
    Team { name: "shop", mirror: "dr", home: PARIS, is_strict: false, listener: Listener::WithFirstCluster };
const SEARCH: Team = Team { name: "search", home: BERLIN, ..SHOP };
/// The mirrors of paris for the shop and the search.
const AT_PARIS: [&str; 2] = ["dr-back", "dr"];

/// The command of berlin's status that has this verb and this mirror.
async fn printed(company: &Company, verb: &str, mirror: &str) -> Result<String> {
    let flag = format!("--mirror {mirror} ");
    let find = |status: &Value| {
        let remedies = status["findings"].as_array()?.iter().filter_map(|one| one["remedy"].as_array());
        let mut lines = remedies.flatten().filter_map(|one| one["command"].as_str());
        lines
            .find(|line| line.contains(verb) && line.contains(&flag))?
            .strip_prefix("kagami ")
            .map(str::to_owned)
    };
    let (_, status) = await_status(&company.sites, "berlin", |status| find(status).is_some()).await?;
    find(&status).context("no such command")
}

/// Paris takes both teams over from berlin, fences one of them, and is lost.
async fn lose_paris(fenced: usize) -> Result<Company> {
    let mut company = Company::start(&[SHOP, SEARCH]).await?;
    company.check().await?;
    let preview = "mirror switchover --cluster berlin --from paris --mirror dr --dry-run -o json";
    let told = company.sites.run_until(preview, |told| told.code == 0).await?;
    ensure!(!told.output.contains("topic_stays"), "{told:?}");
    company.carry_out(Move::Switchover, 0, Command).await?;
    company.check().await?;
    for team in [0, 1] {
        company.fail_over(team, team == fenced, Command).await?;
    }
    company.await_superseded(&[0, 1], false).await?;
    company
        .await_status(BERLIN, "is fenced", |status| status.to_string().contains("fenced_by_failover"))
        .await?;
    let failback = format!("{} -o json", printed(&company, "mirror failback", "dr").await?);
    let told = company.sites.run_until(&failback, |told| told.code == 0).await?;
    let plan: Value = serde_json::from_str(&told.output)?;
    ensure!(plan["topics"] == json!(["shop-0", "shop-1", "shop-2"]), "{plan}");
    [1, 101].into_iter().try_for_each(|id| company.clusters[PARIS].kill(id))?;
    Ok(company)
}

async fn unfence_in_turn(fenced: usize, order: [usize; 2], interface: Interface) -> Result<()> {
    let _room = slots::take(&[&ClusterSpec::new(2, 2)]).await?;
    let company = Box::pin(lose_paris(fenced)).await?;
    for (turn, team) in order.into_iter().enumerate() {
        let line = printed(&company, "mirror unfence", AT_PARIS[team]).await?;
        // For a few seconds berlin still counts the last notice of paris as an answer.
        if interface == Command {
            let told = company.sites.run(&line.replace("--dry-run", "--yes --despite-failover")).await?;
            ensure!(told.code == 0 && !told.errors.contains("switchover"), "{told:?}");
        } else {
            if team == fenced {
                company.operate(&[(BERLIN, "dr", json!({"kind": "unfence", "force": true}))]).await?;
            }
            let route = format!("POST /v1/roles/{}/unfence", AT_PARIS[team]);
            company.call(BERLIN, &route, json!({"force": true, "despite_failover": true})).await?;
        }
        let done = &order[..=turn];
        let fits =
            |status: &Value| roles(status).iter().filter(|role| **role == "production").count() == done.len();
        company.await_status(BERLIN, "is production for one more pair", fits).await?;
        eventually("only these pairs are open", LIMIT, || async {
            for (team, topic) in [(0_usize, "shop-0"), (1, "search-0")] {
                let is_open = is_open_at(&company.clusters[BERLIN], team as i32).await;
                ensure!(is_open == done.contains(&team), "the listener for {topic} is open: {is_open}");
                let code = company.write(BERLIN, topic).await?;
                ensure!((code == 0) == (is_open || team != fenced), "a write to {topic} gets {code}");
            }
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn unfence_overrules_one_pair_while_its_namesake_stays_fenced() -> Result<()> {
    unfence_in_turn(0, [1, 0], Command).await
}

#[tokio::test]
async fn unfence_lifts_the_fence_of_one_pair_while_its_namesake_stays_superseded() -> Result<()> {
    unfence_in_turn(1, [1, 0], Command).await
}

#[tokio::test]
async fn unfence_over_http_finds_a_pair_by_the_mirror_of_its_peer() -> Result<()> {
    unfence_in_turn(0, [0, 1], Http).await
}

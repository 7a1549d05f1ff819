//! Several mirrors between the same sites stay apart (ADR 122).

use anyhow::{Result, ensure};
use common::metadata::commands::KEPT_COMMANDS;
use kagami_tests::client::text;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::dance::teams::Interface::{Command, Http};
use kagami_tests::dance::teams::{Company, Listener, Move, Team};
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::proxy::Link;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use crate::http_api::Api;
use crate::support::{LIMIT, MIRROR_RESOURCE, slots};

const PARIS: usize = 0;
const BERLIN: usize = 1;
const SHOP: Team =
    Team { name: "shop", mirror: "shop", home: PARIS, is_strict: false, listener: Listener::ByName };
const PAY: Team = Team { name: "pay", mirror: "pay", is_strict: true, listener: Listener::None, ..SHOP };
const SEARCH: Team = Team { name: "search", mirror: "search", home: BERLIN, ..SHOP };
const FAILBACK: &str = "mirror failback --cluster paris --from berlin";
const SET_PATTERNS: &str = "mirror alter --cluster berlin --mirror pay --config mirror.topics.include=";

async fn room() -> Result<OwnedSemaphorePermit> {
    slots::take(&[&ClusterSpec::new(2, 2)]).await
}

fn both_called_dr(listener: Listener) -> [Team; 2] {
    [SHOP, SEARCH].map(|team| Team { mirror: "dr", listener, ..team })
}

#[tokio::test]
async fn each_switchover_moves_only_its_own_topics_mode_and_listener() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    for team in [1, 0] {
        company.carry_out(Move::Switchover, team, Command).await?;
        company.check().await?;
    }
    company.sites.set_link(Link::Refused);
    assert_eq!(company.write(BERLIN, "shop-0").await?, 0);
    assert_ne!(company.write(BERLIN, "pay-0").await?, 0);
    company.sites.set_link(Link::Open);
    company.check().await?;
    company.go_home(Http).await
}

#[tokio::test]
async fn one_failback_gives_each_mirror_its_own_reverse_mirror() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.check().await?;
    for team in [0, 1] {
        company.fail_over(team, false, Command).await?;
    }
    assert_eq!(company.write(PARIS, "shop-0").await?, 0);
    let (code, told) = company.sites.json(&format!("{FAILBACK} --yes")).await?;
    json_schema::check("mirror-failback", &told);
    ensure!(code == 0 && told["mirrors"] == json!(["pay", "shop"]), "{told}");
    ensure!(told["mirroring"] == 4 && told["cut"]["records"] == 1, "{told}");
    company.check().await
}

#[tokio::test]
async fn a_failback_into_the_mirror_of_another_pair_is_refused() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY, SEARCH]).await?);
    company.check().await?;
    company.carry_out(Move::Switchover, 0, Http).await?;
    company.fail_over(1, true, Http).await?;
    company.await_superseded(&[1], true).await?;
    let unfence = json!({"kind": "unfence", "force": true});
    let refused = company.operate(&[(PARIS, "shop", unfence)]).await.unwrap_err().to_string();
    ensure!(refused.contains("no topic is fenced"), "{refused}");
    for other in ["shop", "search"] {
        let told =
            company.sites.run(&format!("{FAILBACK} --mirror {other} --topic 'pay-.*' --dry-run")).await?;
        ensure!(told.code == 1 && told.errors.contains("a reverse mirror of its own"), "{told:?}");
        let failback = json!({"kind": "failback", "topics": ["pay-0", "pay-1"]});
        let refused = company.operate(&[(PARIS, other, failback)]).await.unwrap_err().to_string();
        ensure!(refused.contains("pairs_merged"), "{refused}");
    }
    company.fail_back(&[1], Http).await?;
    company.check().await
}

#[tokio::test]
async fn a_returned_site_hears_of_a_failover_although_its_own_mirror_has_the_same_name() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&both_called_dr(Listener::None)).await?);
    company.check().await?;
    company.carry_out(Move::LoseSite { fences: false }, 0, Command).await?;
    company.check().await?;
    // Two mirrors of paris now fence berlin, both for a pair with the name dr.
    company.carry_out(Move::LoseSite { fences: true }, 0, Http).await?;
    company.go_home(Command).await
}

#[tokio::test]
async fn listeners_that_could_mean_either_mirror_fail_the_status_until_they_name_their_first_cluster()
-> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&both_called_dr(Listener::ByName)).await?);
    let advises =
        |status: &Value| status["ready"] == false && status.to_string().contains("BOOT:APPS:dr:CLUSTER_ID");
    // The site whose copy confirms first keeps its listeners open, and has the finding.
    tokio::select! {
        status = company.await_status(PARIS, "names its listeners", advises) => status?,
        status = company.await_status(BERLIN, "names its listeners", advises) => status?,
    };
    company.teams = both_called_dr(Listener::WithFirstCluster).into();
    company.restart().await?;
    company.check().await?;
    company.carry_out(Move::Switchover, 1, Command).await?;
    company.check().await
}

#[tokio::test]
async fn merged_pairs_fail_the_status_and_its_commands_part_them() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.check().await?;
    company.carry_out(Move::Switchover, 0, Command).await?;
    company.fail_over(1, false, Command).await?;
    company.sites.kagami("mirror add --cluster paris --mirror shop --topic 'pay-.*' --wait").await?;
    assert_eq!(company.write(BERLIN, "pay-0").await?, 0);
    company.follow_remedy(PARIS, "mirror failover").await?;
    let told =
        company.sites.run("mirror failback --cluster berlin --from paris --topic 'pay-.*' --yes").await?;
    ensure!(told.code == 1 && told.errors.contains("First part them"), "{told:?}");
    company.follow_remedy(PARIS, "mirror failback").await?;
    company.check().await?;
    company.go_home(Command).await
}

/// At berlin, `shop` has the topics of both teams. Only the history tells those of `pay`, which has no patterns.
async fn merged_by_a_failback() -> Result<Company> {
    let mut company = Company::start(&[SHOP, PAY]).await?;
    company.check().await?;
    company.carry_out(Move::Switchover, 0, Command).await?;
    company.fail_over(1, false, Command).await?;
    company.sites.kagami("mirror add --cluster paris --mirror shop --topic 'pay-.*' --wait").await?;
    let home = "mirror switchover --cluster paris --from berlin --accept-differences";
    company.sites.run_until(home, |told| told.code == 1 && told.errors.contains("First part them")).await?;
    company.fail_over(0, false, Command).await?;
    company.production.fill(PARIS);
    company.fail_back(&[0], Command).await?;
    company.sites.kagami(SET_PATTERNS).await?;
    Ok(company)
}

#[tokio::test]
#[ignore = "slow: the history keeps 1,000 commands"]
async fn the_printed_commands_part_pairs_whose_failover_the_history_has_dropped() -> Result<()> {
    let (_room, mut company) = (room().await?, Box::pin(merged_by_a_failback()).await?);
    let mut berlin = company.client(BERLIN);
    for number in 0..KEPT_COMMANDS {
        let config = AlterableConfig::default()
            .with_name(text("mirror.groups.exclude"))
            .with_value(Some(text(&format!("test-{number}"))));
        let pay = AlterConfigsResource::default()
            .with_resource_type(MIRROR_RESOURCE)
            .with_resource_name(text("pay"));
        let alter =
            IncrementalAlterConfigsRequest::default().with_resources(vec![pay.with_configs(vec![config])]);
        berlin.call_any(alter.into(), 1).await?;
    }
    let list = company.remedy(BERLIN, "mirror.topics.include=LIST").await?.replace("LIST", "'pay-.*'");
    company.sites.kagami(&list).await?;
    company.sites.kagami(&list.replace(" --dry-run", "")).await?;
    company.follow_remedy(BERLIN, "mirror failover").await?;
    company.follow_remedy(BERLIN, "mirror add").await?;
    company.check().await
}

#[tokio::test]
async fn merged_pairs_do_not_switch_over_and_stay_named_after_a_failback() -> Result<()> {
    let (_room, mut company) = (room().await?, Box::pin(merged_by_a_failback()).await?);
    company.follow_remedy(BERLIN, "mirror failover").await?;
    company.follow_remedy(BERLIN, "mirror add").await?;
    company.sites.kagami(&format!("{SET_PATTERNS}'pay-.*'")).await?;
    company.check().await?;
    company.carry_out(Move::Switchover, 1, Command).await?;
    company.go_home(Command).await
}

#[tokio::test]
async fn a_failback_names_a_deleted_mirror_and_refuses_a_detached_one() -> Result<()> {
    let staging = Team { name: "staging", mirror: "staging", listener: Listener::None, ..SHOP };
    let (_room, mut company) =
        (room().await?, Company::start(&[SHOP, Team { is_strict: false, ..PAY }, staging]).await?);
    for team in [0, 1] {
        company.fail_over(team, false, Command).await?;
    }
    company.await_superseded(&[0, 1], false).await?;
    company.sites.kagami("mirror delete --cluster berlin --mirror pay").await?;
    let told = company.sites.run(&format!("{FAILBACK} --yes")).await?;
    ensure!(told.code == 1 && told.errors.contains("with --mirror pay and --topic"), "{told:?}");
    company.sites.kagami(&format!("{FAILBACK} --yes --mirror pay --topic pay-0")).await?;
    company.await_status(PARIS, "is ready", |status| status["ready"] == true).await?;

    company.sites.kagami("mirror failover --cluster berlin --mirror staging --all --detach --yes").await?;
    company.production[2] = BERLIN;
    let told = company.sites.run(&format!("{FAILBACK} --yes")).await?;
    let over_http = company.fail_back(&[2], Http).await.unwrap_err().to_string();
    company.sites.kagami("mirror delete --cluster berlin --mirror staging").await?;
    let after_deletion =
        company.sites.run(&format!("{FAILBACK} --yes --mirror staging --topic staging-0")).await?;
    for refusal in [told.errors, over_http, after_deletion.errors] {
        ensure!(refusal.contains("has not claimed production"), "{refusal}");
    }
    assert_eq!(company.write(PARIS, "staging-0").await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_failback_waits_until_it_has_checked_its_pair() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.check().await?;
    company.carry_out(Move::Switchover, 0, Command).await?;
    company.fail_over(1, false, Command).await?;
    let faults = company.clusters[PARIS].faults(1);
    faults.hold("mirror.pair.ask")?;
    let paris = Api::of(&company.clusters[PARIS], 101);
    let failback = json!({"kind": "failback", "topics": ["pay-0"]});
    let begun = paris.expect(202, "POST /v1/mirrors/shop/operations", failback).await?;
    let look = format!("GET /v1/operations/{}", begun["id"].as_str().unwrap());
    for code in ["source_silent", "pairs_merged"] {
        eventually(code, LIMIT, || async {
            let operation = paris.expect(200, &look, Value::Null).await?;
            ensure!(operation["reason"]["code"] == code, "{operation}");
            Ok(Some(()))
        })
        .await?;
        if faults.is_reached("mirror.pair.ask") {
            faults.release("mirror.pair.ask")?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_repeated_forced_failback_does_not_go_on_to_another_pair() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.check().await?;
    let forced = format!("{FAILBACK} --force --yes");
    company.fail_over(0, false, Command).await?;
    company.sites.kagami(&forced).await?;
    company.fail_over(1, false, Command).await?;
    let told = company.sites.run(&forced).await?;
    ensure!(told.code == 1 && told.errors.contains("with --mirror and one of: pay, shop"), "{told:?}");
    company.sites.kagami(&format!("{forced} --mirror pay")).await?;
    company.check().await
}

#[tokio::test]
async fn a_partial_failover_of_one_pair_does_not_keep_another_from_failing_back() -> Result<()> {
    let (_room, mut company) =
        (room().await?, Company::start(&[SHOP, Team { is_strict: false, ..PAY }]).await?);
    company.check().await?;
    company.fail_over(0, false, Command).await?;
    company.sites.kagami("mirror failover --cluster berlin --mirror pay --topic pay-0 --yes").await?;
    let told = company.sites.run(&format!("{FAILBACK} --yes")).await?;
    ensure!(told.code == 1 && told.errors.contains("still read-only at berlin: pay-1"), "{told:?}");
    assert_ne!(company.write(PARIS, "shop-0").await?, 0);
    assert_eq!(company.write(PARIS, "pay-0").await?, 0);
    Ok(())
}

#[tokio::test]
async fn the_choice_over_http_leaves_a_prepared_mirror_to_its_pair() -> Result<()> {
    let (_room, company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.sites.kagami("mirror create shop-back --cluster paris --source berlin").await?;
    for (name, other, chosen) in [("pay", "shop", "pay"), ("shop", "pay", "shop-back")] {
        let question = json!({
            "cluster_id": company.clusters[BERLIN].cluster_id(), "bootstrap_servers": company.sites.far_address("berlin"),
            "name": name, "topics": [format!("{name}-0")], "other_mirrors": [other],
        });
        let answer =
            Api::of(&company.clusters[PARIS], 101).expect(200, "POST /v1/reverse-mirror", question).await?;
        assert_eq!(answer["name"], chosen);
    }
    Ok(())
}

#[tokio::test]
async fn the_commands_of_the_status_take_topics_out_of_the_strict_mirror_of_another_pair() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.check().await?;
    company.carry_out(Move::Switchover, 1, Command).await?;
    company.fail_over(0, false, Command).await?;
    company.sites.kagami("mirror add --cluster paris --mirror pay --topic 'shop-.*' --wait").await?;
    let limit = company.remedy(PARIS, "mirror.sync.topics=LIST").await?;
    company.sites.kagami(&limit.replace("LIST", "'pay-.*'")).await?;
    company.sites.kagami(&limit.replace("LIST --dry-run", "'pay-.*'")).await?;
    let leave = company.remedy(PARIS, "mirror failover").await?.replace("--dry-run", "--yes");
    let told = company.sites.run_until(&leave, |told| told.code == 0).await?;
    ensure!(told.output.contains("parts two mirrors") && !told.output.contains("--undo"), "{told:?}");
    company.follow_remedy(PARIS, "mirror failback").await?;
    company.check().await
}

#[tokio::test]
async fn a_repeated_failover_calls_no_clients_to_a_superseded_site() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP]).await?);
    company.carry_out(Move::Failback { fences: false }, 0, Command).await?;
    company.fail_over(0, false, Command).await?;
    company.await_superseded(&[0], false).await?;
    for consent in ["--dry-run", "--yes"] {
        let told = company.sites.run(&format!("mirror failover --cluster berlin --all {consent}")).await?;
        ensure!(
            told.output.contains("paris has taken over again") && !told.output.contains("Point the"),
            "{told:?}"
        );
    }
    company.await_superseded(&[0], false).await
}

#[tokio::test]
async fn overlapping_patterns_warn_until_the_topic_is_in_the_right_mirror() -> Result<()> {
    let (_room, mut company) = (room().await?, Company::start(&[SHOP, PAY]).await?);
    company.check().await?;
    let warns = |status: &Value| status.to_string().contains("patterns_overlap");
    company
        .sites
        .kagami("mirror alter --cluster berlin --mirror pay --config 'mirror.topics.include=pay-.*,shop-0'")
        .await?;
    company.await_status(BERLIN, "names the overlap", warns).await?;
    for step in [
        "alter --mirror shop --config mirror.topics.exclude=shop-0",
        "failover --mirror shop --topic shop-0 --yes",
        "add --mirror pay --topic shop-0 --wait",
    ] {
        company.sites.kagami(&format!("mirror {step} --cluster berlin")).await?;
    }
    company.await_status(BERLIN, "is ready", |status| status["ready"] == true && !warns(status)).await?;
    Ok(())
}

#[tokio::test]
async fn a_detached_standby_does_not_make_production_look_taken_over() -> Result<()> {
    let (_room, mut company) =
        (room().await?, Company::start(&[Team { listener: Listener::None, ..SHOP }]).await?);
    company.carry_out(Move::Switchover, 0, Command).await?;
    company.sites.kagami("mirror failover --cluster paris --all --detach --yes").await?;
    assert_eq!(company.write(PARIS, "shop-0").await?, 0);
    // When a second look at the source begins, the first has ended.
    let faults = company.clusters[BERLIN].faults(1);
    for _ in 0..3 {
        faults.hold("mirror.role.ask")?;
        faults.reached("mirror.role.ask").await?;
        faults.release("mirror.role.ask")?;
        let (_, status) = company.sites.json("status --cluster berlin").await?;
        ensure!(!status.to_string().contains("source_takes_writes"), "{status}");
    }
    Ok(())
}

//! One open transaction at the source, and the offsets of groups that have nothing to do with it.

use anyhow::Result;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::transactional::{Producer, Version};
use serde_json::json;

use crate::recovery::Stage;
use crate::support::{batch, values};

const SHOP: GroupOffset<'static> = GroupOffset { group: "shop", topic: "orders" };
const AUDITOR: GroupOffset<'static> = GroupOffset { group: "auditor", topic: "audit" };
const EXCLUDE: &str = "mirror alter dr --cluster berlin --config mirror.groups.wait.exclude=aud.*";

/// Both groups have committed behind a transaction that is open at offset 2 of `audit`.
async fn held_back() -> Result<(Stage, Producer)> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1), ("audit", 1)]).await?;
    let (paris, berlin) = (stage.paris.bootstrap(), stage.berlin.bootstrap());
    stage.paris.write("orders", 0, batch(&values("order", 710))).await?;
    stage.paris.write("audit", 0, batch(&values("before", 2))).await?;
    SHOP.commit(&paris, 10, 0).await?;
    SHOP.becomes(&berlin, 10).await?;
    let mut slow = Producer::start(&paris, "slow", Version::Two, 600_000).await?;
    slow.send("audit", 0, &values("open", 3)).await?;
    AUDITOR.commit(&paris, 5, 0).await?;
    SHOP.commit(&paris, 710, 0).await?;
    Ok((stage, slow))
}

#[tokio::test]
async fn status_names_the_transaction_and_the_key_that_lets_other_groups_pass() -> Result<()> {
    let (mut stage, slow) = held_back().await?;
    let berlin = stage.berlin.bootstrap();
    let named = format!("audit-0 (transactional id slow, producer {}, from offset 2)", slow.identity.id);
    let has_both = |page: &str| {
        let page = Vec::from_iter(page.split_whitespace()).join(" ");
        page.contains(&named) && page.contains("add audit to mirror.groups.wait.exclude")
    };
    stage.sites.run_until("status --cluster berlin", |status| has_both(&status.output)).await?;
    let (_, rows) = stage.sites.json("mirror describe dr --cluster berlin").await?;
    json_schema::check("mirror describe", &rows);
    let open = json!({
        "topic": "audit", "partition": 0, "first_offset": 2, "producer_id": slow.identity.id, "transactional_id": "slow",
    });
    assert_eq!(rows[0]["group_offsets"]["open_transaction"], open);
    assert_eq!(SHOP.read(&berlin).await?.0, 10);

    stage.sites.kagami(EXCLUDE).await?;
    SHOP.becomes(&berlin, 710).await?;
    AUDITOR.becomes(&berlin, 2).await?;
    stage.sites.run_until("status --cluster berlin", |status| !has_both(&status.output)).await?;

    // The key does not move the horizon: this commit has a part behind the open transaction.
    let mut teller = Producer::start(&stage.paris.bootstrap(), "teller", Version::Two, 600_000).await?;
    for topic in ["orders", "audit"] {
        teller.send(topic, 0, &values("transfer", 1)).await?;
    }
    teller.end(true).await?;
    SHOP.commit(&stage.paris.bootstrap(), 712, 0).await?;
    SHOP.becomes(&berlin, 712).await?;
    stage.paris.kill(1)?;
    let (_, told) = stage.sites.json("mirror failover dr --cluster berlin --all --yes").await?;
    let torn = &told["possibly_torn"];
    assert!(torn.is_null() || torn[0]["first_offset"] == 710, "{told}");
    Ok(())
}

#[tokio::test]
async fn a_switchover_brings_the_exact_offsets_of_an_excluded_topic() -> Result<()> {
    let (stage, mut slow) = held_back().await?;
    let berlin = stage.berlin.bootstrap();
    stage.sites.kagami(EXCLUDE).await?;
    AUDITOR.becomes(&berlin, 2).await?;
    stage.berlin.faults(1).hold("mirror.append")?;
    slow.end(true).await?;
    // Only the switchover starts another round.
    stage
        .sites
        .kagami("mirror alter dr --cluster berlin --config mirror.groups.sync.interval.ms=3600000")
        .await?;
    stage
        .sites
        .run_until("mirror describe dr --cluster berlin", |told| !told.output.contains("held up"))
        .await?;
    stage.berlin.faults(1).release("mirror.append")?;
    stage.sites.kagami("mirror switchover dr --cluster berlin --from paris").await?;
    assert_eq!((SHOP.read(&berlin).await?.0, AUDITOR.read(&berlin).await?.0), (710, 5));
    Ok(())
}

#[tokio::test]
async fn each_verb_takes_the_name_of_the_mirror_as_an_argument() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami("mirror create second --cluster berlin --source paris").await?;
    for verb in
        ["pause dr", "resume dr", "verify dr", "history dr", "failover dr --all --dry-run", "delete second"]
    {
        stage.sites.kagami(&format!("mirror {verb} --cluster berlin")).await?;
    }
    for verb in
        ["pause dr --mirror second", "create --source paris", "alter --config ssl.key.password= canary"]
    {
        let refused = stage.sites.run(&format!("mirror {verb} --cluster berlin")).await?;
        assert!(refused.code == 2 && !refused.errors.contains("canary"), "{verb}: {refused:?}");
    }
    Ok(())
}

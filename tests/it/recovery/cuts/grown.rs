use anyhow::{Result, ensure};

use super::{action, ensure_refused, saved};
use crate::recovery::status::steady_stage;
use crate::support::{batch, values_of};

#[tokio::test]
async fn a_copy_that_lacks_a_partition_is_not_equal() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1)]).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    stage.paris.add_second_partition("orders").await?;
    let rows = action(&stage, "verify --cluster berlin", 1).await?;
    ensure!(
        rows[0]["result"] == "equal" && rows[1]["partition"] == 1 && rows[1]["missing"].is_null(),
        "{rows}"
    );
    ensure_refused(&stage, "describe --cluster berlin --topic typo", 1, "matches typo").await
}

#[tokio::test]
async fn a_partition_that_only_one_side_has_is_saved_and_cut_after_the_source_has_grown() -> Result<()> {
    // A fenced broker gets no new partition.
    let mut stage = steady_stage().await?;
    stage.mirror(&[("undone", 1), ("back", 1)]).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    for (topic, line) in
        [("undone", "failover --cluster berlin --undo"), ("back", "failback --cluster paris --from berlin")]
    {
        let line = format!("{line} --topic {topic} --yes");
        let is_undo = topic == "undone";
        let here = if is_undo { &mut stage.berlin } else { &mut stage.paris };
        here.add_second_partition(topic).await?;
        here.write(topic, 1, batch(&["only here"])).await?;
        ensure_refused(&stage, &line, 1, "Add partitions to the topic at the source").await?;

        let source = if is_undo { &mut stage.paris } else { &mut stage.berlin };
        source.add_second_partition(topic).await?;
        assert_eq!(action(&stage, &line, 0).await?["cut"]["records"], 1);
        let (here, source) = if is_undo {
            (&mut stage.berlin, &mut stage.paris)
        } else {
            (&mut stage.paris, &mut stage.berlin)
        };
        assert_eq!(values_of(&saved(here, 1, topic, 1)?)?, ["only here"]);
        source.write(topic, 1, batch(&["new", "newer"])).await?;
        here.await_end(topic, 1, 2).await?;
    }
    Ok(())
}

//! A command that was typed wrongly prints the right one, and that one runs.

use anyhow::{Result, ensure};

use super::Stage;

#[tokio::test]
async fn misplaced_verbs_and_swapped_clusters_print_a_command_that_works() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let sites = &stage.sites;
    let (code, told) = sites.json("mirror status --cluster berlin").await?;
    ensure!(code == 2 && told["next"][0] == "kagami status --cluster berlin -o json", "{told}");
    sites.follow_advice("mirror status --cluster berlin", 2).await?;
    for line in ["failover --cluster berlin", "mirror failover --cluster berlin"] {
        assert_eq!(sites.follow_advice(line, 2).await?, "mirror failover --cluster berlin --all --dry-run");
    }
    assert_eq!(
        sites.follow_advice("mirror switchover --cluster paris --from berlin", 1).await?,
        "mirror switchover --cluster berlin --from paris --mirror dr --dry-run"
    );
    let other = sites.run("mirror switchover --cluster berlin --from paris --mirror other").await?;
    ensure!(other.code == 1 && !other.errors.contains("swapped"), "{other:?}");

    sites.kagami("mirror failover --cluster berlin --all").await?;
    let failback = sites.follow_advice("mirror failback --cluster berlin --from paris --yes", 1).await?;
    assert_eq!(failback, "mirror failback --cluster paris --from berlin --dry-run");
    sites.kagami(&failback.replace("--dry-run", "--yes")).await?;
    // This could be a repeated switchover, so it succeeds.
    assert_eq!(
        sites.follow_advice("mirror switchover --cluster berlin --from paris", 0).await?,
        "mirror switchover --cluster paris --from berlin --mirror from-berlin --dry-run"
    );
    Ok(())
}

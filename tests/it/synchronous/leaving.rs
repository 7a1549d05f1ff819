//! A person ends the waiting: with the mode `off` at berlin, or with `unsync` at paris.

use super::*;

const UNSYNC: &str = "mirror unsync --cluster paris --mirror dr";

#[tokio::test]
async fn the_source_waits_until_it_has_heard_of_off() -> Result<()> {
    let mut stage = in_sync(&[(ORDERS, 1)], STRICT).await?;
    stage.sites.set_link(Link::Refused);
    alter(&stage, OFF).await?;
    let (code, sync) = await_sync(&stage.sites, BERLIN, "leaving").await?;
    ensure!(code == 1 && sync["reason"]["code"] == "sync_leaving", "exit code {code}: {sync}");
    ensure!(!claims_nothing_lost(&stage).await?, "a mirror that leaves claims that nothing is lost");
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["waits"])).await?;
    let paused = stage.sites.run("mirror pause --cluster berlin").await?;
    ensure!(paused.code == 1 && paused.errors.contains("synchronous"), "{paused:?}");

    stage.sites.set_link(LINE);
    await_sync(&stage.sites, BERLIN, "off").await?;
    await_no_hold(&stage, PARIS).await?;
    stage.sites.kagami("status --cluster berlin --wait").await?;
    stage.sites.kagami("mirror pause --cluster berlin").await?;
    stage.sites.set_link(Link::Refused);
    assert_eq!(stage.paris.write(ORDERS, 0, batch(&["alone"])).await?, 1);

    stage.sites.set_link(LINE);
    stage.sites.kagami("mirror resume --cluster berlin").await?;
    alter(&stage, STRICT).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await
}

#[tokio::test]
async fn unsync_frees_the_source_and_a_copy_that_returns_joins_again() -> Result<()> {
    let mut stage = in_sync(&[(ORDERS, 1)], IMPATIENT).await?;
    for (flags, is_deleted) in [("--force", false), ("--force --delete", true)] {
        lose(&mut stage.berlin)?;
        ensure_waits(&stage.paris, ORDERS, 0, batch(&["waits"])).await?;
        await_hold(&stage.sites, PARIS, "blocked").await?;
        assert_eq!(stage.sites.run(UNSYNC).await?.code, 2);
        done(&stage, &format!("{UNSYNC} {flags} --dry-run")).await?;
        ensure_waits(&stage.paris, ORDERS, 0, batch(&["refused"])).await?;

        let told = done(&stage, &format!("{UNSYNC} {flags}")).await?;
        ensure!(told["lifted"] == true && told["deleted"] == is_deleted, "{told:#}");
        let alone = stage.paris.write(ORDERS, 0, batch(&["alone"])).await?;
        if is_deleted {
            await_no_hold(&stage, PARIS).await?;
        } else {
            assert_eq!(await_hold(&stage.sites, PARIS, "lifted").await?.0, 1);
        }

        revive(&mut stage.berlin)?;
        // Paris holds again only for a request that names the lift. That request has ended berlin's old claim.
        await_hold(&stage.sites, PARIS, "holding").await?;
        await_sync(&stage.sites, BERLIN, "in_sync").await?;
        ensure!(
            stage.berlin.end(ORDERS, 0).await? > alone,
            "berlin is in sync without what paris wrote alone"
        );
        ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await?;
    }
    ensure!(claims_nothing_lost(&stage).await?, "the claim does not return");
    stage.history_of_paris_keeps("unsync").await
}

//! The console with two mirrors of one source.

use kagami_tests::cluster::ClusterSpec;
use kagami_tests::dance::teams::Company;

use super::*;
use crate::recovery::lost_standby::{await_payments, lose_paris, with_payments_at_berlin};
use crate::recovery::whole_source::TEAMS;

#[tokio::test]
async fn two_mirrors_get_a_row_each_and_one_failover_that_the_rows_then_tell_of() -> Result<()> {
    let _room = slots::take(&[&ClusterSpec::new(2, 2)]).await?;
    let company = Company::start(&TEAMS).await?;
    let visitor = Visitor::at(&company.sites, "").await?;
    let page = visitor.await_page("/", "Fail over all 2 mirrors of paris").await?;
    ensure!(page.matches("paris → berlin").count() == 2 && !page.contains("Readiness check"), "{page}");
    visitor.await_page("/?cluster=berlin&mirror=shop", "Readiness of shop at berlin").await?;
    assert_eq!(visitor.get("/failover?cluster=berlin&mirror=pay,other").await?.status, 404);

    let both = "cluster=berlin&mirror=pay%2Cshop";
    ensure!(page.contains(&format!("/failover?{}", both.replace('&', "&amp;"))), "{page}");
    let preview = visitor.await_page(&format!("/failover?{both}"), "to go on").await?;
    ensure!(preview.matches("The failover makes").count() == 2, "{preview}");
    let token = between(&preview, r#"name="token" value=""#, "\"")?;
    let headers = [visitor.host.as_str(), visitor.cookie.as_str(), FORM];
    for (typed, status) in [("pay", 409), ("berlin", 303)] {
        let form = format!("{both}&verb=failover&token={token}&typed={typed}");
        assert_eq!(http::send(&visitor.address, "POST /act", &headers, &form, LIMIT).await?.status, status);
    }
    visitor.await_page(&format!("/progress?{both}"), "2 of 2 mirrors done").await?;

    let told = [
        "The failover was started at",
        "UTC by User:ANONYMOUS, in the console.",
        "Clients must connect to berlin: <code>bootstrap.servers=",
    ];
    eventually("both rows tell of the failover", LIMIT, || async {
        let page = visitor.get("/").await?.body;
        ensure!(told.iter().all(|text| page.matches(text).count() == 2), "{page}");
        Ok(Some(()))
    })
    .await?;

    for mirror in ["pay", "shop"] {
        let card = visitor
            .await_page(&format!("/?cluster=berlin&mirror={mirror}"), "<code>kagami mirror failback")
            .await?;
        for offered in card.split("<code>kagami ").filter(|rest| rest.starts_with("mirror failback")) {
            let (code, told) = company.sites.json(between(offered, "", "</code>")?).await?;
            ensure!(code == 0 && told["mirror"] == mirror, "{told}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_failover_is_not_done_while_payments_wait_for_the_lost_site() -> Result<()> {
    const BLOCKED: &str = "berlin acknowledges no writes to pay-0, pay-1.";
    let _room = slots::take(&[&ClusterSpec::new(2, 2)]).await?;
    let mut company = with_payments_at_berlin().await?;
    let visitor = Visitor::at(&company.sites, "").await?;
    visitor.await_page("/?cluster=berlin&mirror=shop", "Readiness of shop at berlin").await?;
    lose_paris(&mut company)?;
    let fail_over = async |mirrors: &str, typed: &str, end: &str| {
        let chosen = format!("cluster=berlin&mirror={mirrors}");
        let preview = visitor.await_page(&format!("/failover?{chosen}"), "to go on").await?;
        let token = between(&preview, r#"name="token" value=""#, "\"")?;
        let headers = [visitor.host.as_str(), visitor.cookie.as_str(), FORM];
        let form = format!("{chosen}&verb=failover&token={token}&typed={typed}");
        assert_eq!(http::send(&visitor.address, "POST /act", &headers, &form, LIMIT).await?.status, 303);
        visitor.await_page(&format!("/progress?{chosen}"), end).await
    };

    let page = fail_over("shop", "shop", "Done after").await?;
    ensure!(page.contains(&format!("Warning: {BLOCKED}")), "{page}");
    let page = fail_over("pay", "pay", "The failover is not done").await?;
    ensure!(
        page.contains(&format!("Needs attention: {BLOCKED}")) && !page.contains("Next: the clients"),
        "{page}"
    );
    let both =
        visitor.await_page("/progress?cluster=berlin&mirror=pay%2Cshop", "1 of 2 mirrors done").await?;
    ensure!(both.matches(BLOCKED).count() == 1, "{both}");

    company.sites.kagami(between(&page, r#"data-copy="kagami "#, "\"")?).await?;
    await_payments(&company).await?;
    let page = fail_over("pay", "pay", "Done after").await?;
    ensure!(!page.contains(BLOCKED), "{page}");
    Ok(())
}

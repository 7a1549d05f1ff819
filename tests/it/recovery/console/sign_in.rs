//! `kagami console --sign-in`.

use kagami_tests::cluster::ClusterSpec;
use kagami_tests::secured::on_call::{OnCall, write_cluster_file};
use kagami_tests::secured::password;

use super::*;

const SIGN_IN_PAGE: &str = "Use your own SCRAM user";

impl Visitor {
    async fn stranger(sites: &Sites, flags: &str) -> Result<Visitor> {
        let mut console =
            sites.spawn(&format!("console {flags} --cluster berlin --listen 127.0.0.1:0 --sign-in"))?;
        let address = between(&console.await_text("Ctrl-C").await?, "http://", "/")?.to_owned();
        let cookie = "Cookie: other=1".to_owned();
        Ok(Visitor { _console: Arc::new(console), host: format!("Host: {address}"), address, cookie })
    }

    async fn submit(&self, path: &str, form: &str) -> Result<Answer> {
        http::send(&self.address, &format!("POST {path}"), &[&self.host, &self.cookie, FORM], form, LIMIT)
            .await
    }

    async fn sign_in(&self, user: &str) -> Result<Visitor> {
        let answer = self.submit("/login", &format!("user={user}&password={}", password(user))).await?;
        assert_eq!(answer.status, 303, "{}", answer.body);
        Ok(Visitor {
            cookie: format!("Cookie: {}", between(&answer.head, "set-cookie: ", ";")?),
            ..self.clone()
        })
    }
}

#[tokio::test]
async fn threat_a_visitor_sees_and_does_only_what_the_own_user_may() -> Result<()> {
    let _room = slots::take(&[&ClusterSpec::new(1, 1), &ClusterSpec::new(1, 1)]).await?;
    let stage = Box::pin(OnCall::start()).await?;
    for flags in ["--cluster paris", "--listen 0.0.0.0:0 --host h", "--password-file password"] {
        let told = stage.sites.run(&format!("console --cluster berlin --sign-in {flags}")).await?;
        assert_eq!(told.code, 2, "{told:?}");
    }
    let stranger = Visitor::stranger(&stage.sites, "").await?;
    assert_eq!(stranger.get("/").await?.status, 403);
    for form in ["user=alice&password=wrong", "user=%22%3E%3Cb%3E&password=x", "password=admin-secret"] {
        let Answer { status, head, body } = stranger.submit("/login", form).await?;
        assert!(status == 403 && !head.contains("set-cookie") && !body.contains("<b>"), "{head}{body}");
    }

    let (admin, bob) = (stranger.sign_in("admin").await?, stranger.sign_in("bob").await?);
    for (path, allowed) in
        [("/", "mirror=dr"), ("/partitions", "orders-1"), ("/history", "create dr"), ("/groups", "dr")]
    {
        admin.await_page(path, "payroll").await?;
        let page = bob.await_page(path, allowed).await?;
        assert!(!page.contains("payroll") && !page.contains("salaries"), "{page}");
    }
    // The file of paris would let the console read its groups.
    bob.await_page("/groups", "you are signed in only at").await?;
    assert_eq!(bob.post(&format!("verb=pause&token={}", bob.token().await?)).await?, 409);
    assert_eq!(admin.post(&format!("verb=pause&token={}", bob.token().await?)).await?, 403);
    bob.fail_over("").await?;
    bob.await_page(PROGRESS, "AUTHORIZATION_FAILED").await?;
    assert_eq!(admin.get(PROGRESS).await?.status, 404);

    // Alice arrives when only the controllers can check her password.
    stage.berlin.cluster.pause(1)?;
    let alice = stranger.sign_in("alice").await?;
    alice.await_page("/?cluster=berlin&mirror=dr", "No earlier state is known").await?;
    alice.fail_over("").await?;
    alice.await_page("/history", "User:alice").await?;
    stage.berlin.cluster.resume(1)?;
    alice.await_page(PROGRESS, "Done after").await?;
    alice.await_page("/partitions", "are left out").await?;
    assert!(!alice.await_page("/partitions", "orders-1").await?.contains("salaries"));
    Ok(())
}

#[tokio::test]
async fn a_session_ends_with_its_user_but_not_because_another_cluster_refuses() -> Result<()> {
    let spec = SecuredSpec::new(1, 1);
    let _room = slots::take(&[&spec.cluster, &spec.cluster]).await?;
    let berlin = Secured::start(spec.clone().with_scram_users()).await?;
    let rome = Secured::start(spec.with_scram_user("SCRAM-SHA-256", "admin")).await?;
    let sites = Sites::without_clusters()?;
    write_cluster_file(&sites, BERLIN, &berlin)?;
    write_cluster_file(&sites, "rome", &rome)?;
    let stranger = Visitor::stranger(&sites, "--cluster rome").await?;
    let (alice, bob) = (stranger.sign_in("alice").await?, stranger.sign_in("bob").await?);
    let page = alice.await_page("/clusters", "rome refuses your user or password").await?;
    assert!(!page.contains("Nodes of rome"), "{page}");

    // The events of a page that is open end too.
    let headers = [&bob.host, &bob.cookie, "Accept: text/event-stream"];
    let (events, _) = tokio::try_join!(
        http::send(&bob.address, "GET /", &headers, "", LIMIT),
        sites.kagami("user delete --cluster berlin --user bob"),
    )?;
    assert!(events.body.contains("event: signed-out"), "{}", events.body);
    assert!(bob.get("/").await?.body.contains(SIGN_IN_PAGE));

    alice.await_page("/clusters", "Nodes of berlin").await?;
    assert_eq!(alice.submit("/sign-out", "").await?.status, 303);
    assert!(alice.get("/").await?.body.contains(SIGN_IN_PAGE));
    Ok(())
}

//! `kagami console` as a client without JavaScript sees it. The scenario `console` uses a browser.

mod outage;
mod several_mirrors;
mod sign_in;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::http::{self, Answer};
use kagami_tests::proxy::Link;
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};
use kagami_tests::sites::{BERLIN, Running, Sites};
use kagami_tests::transactional::{Producer, Version};
use kagami_tests::{json_schema, process};
use serde_json::Value;
use tokio::process::Command;

use super::Stage;
use super::groups::with_groups;
use super::status::steady_stage;
use crate::support::{LIMIT, slots};

const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
pub const PREVIEW: &str = "/failover?cluster=berlin&mirror=dr";
pub const PROGRESS: &str = "/progress?cluster=berlin&mirror=dr";

pub(super) fn between<'a>(text: &'a str, before: &str, after: &str) -> Result<&'a str> {
    let found = text.split_once(before).and_then(|(_, rest)| rest.split_once(after));
    Ok(found.with_context(|| format!("no {before:?} in {text}"))?.0)
}

#[derive(Clone)]
pub struct Visitor {
    _console: Arc<Running>,
    address: String,
    host: String,
    cookie: String,
}

impl Visitor {
    pub async fn of(stage: &Stage, flags: &str) -> Result<Visitor> {
        Visitor::at(&stage.sites, flags).await
    }

    async fn at(sites: &Sites, flags: &str) -> Result<Visitor> {
        let mut console = sites.spawn(&format!("console --cluster berlin --listen 127.0.0.1:0 {flags}"))?;
        let said = console.await_text("Ctrl-C").await?;
        let address = between(&said, "http://", "/")?.to_owned();
        let Answer { head, .. } = http::get(&address, between(&said, &address, "\n")?).await?;
        assert!(head.contains("HttpOnly; SameSite=Lax") && head.contains("location: /\r\n"), "{head}");
        assert!(head.contains("content-security-policy: default-src 'none'"), "{head}");
        let cookie = format!("Cookie: {}", between(&head, "set-cookie: ", ";")?);
        Ok(Visitor { _console: Arc::new(console), host: format!("Host: {address}"), address, cookie })
    }

    async fn get(&self, path: &str) -> Result<Answer> {
        http::send(&self.address, &format!("GET {path}"), &[&self.host, &self.cookie], "", LIMIT).await
    }

    pub async fn await_page(&self, path: &str, text: &str) -> Result<String> {
        let probe = || async {
            let page = self.get(path).await?.body;
            ensure!(page.contains(text), "{page}");
            Ok(Some(page))
        };
        eventually(text, LIMIT, probe).await
    }

    async fn post_with(&self, headers: &[&str], form: &str) -> Result<u16> {
        let headers = [headers, &[FORM]].concat();
        let form = format!("cluster=berlin&mirror=dr&{form}");
        Ok(http::send(&self.address, "POST /act", &headers, &form, LIMIT).await?.status)
    }

    async fn token(&self) -> Result<String> {
        let field = r#"name="token" value=""#;
        Ok(between(&self.await_page(PREVIEW, field).await?, field, "\"")?.to_owned())
    }

    pub async fn fail_over(&self, choices: &str) -> Result<()> {
        let form = format!("verb=failover&typed=dr&token={}&{choices}", self.token().await?);
        assert_eq!(self.post(&form).await?, 303);
        Ok(())
    }

    async fn post(&self, form: &str) -> Result<u16> {
        self.post_with(&[&self.host, &self.cookie], form).await
    }
}

/// The console prints its object when it serves, and no text beside it.
async fn json_fits_the_schema(stage: &Stage) -> Result<()> {
    let mut console = stage.sites.spawn("console --cluster berlin --listen 127.0.0.1:0 -o json")?;
    console.await_text("\n}").await?;
    let told: Value = serde_json::from_str(&console.output())?;
    json_schema::check("console", &told);
    assert!(told["address"].as_str().is_some_and(|url| url.starts_with("http://127.0.0.1:")), "{told}");
    Ok(())
}

async fn strangers_change_nothing(stage: &Stage, visitor: &Visitor, token: &str) -> Result<()> {
    let (host, cookie) = (visitor.host.as_str(), visitor.cookie.as_str());
    let right = format!("verb=failover&typed=dr&token={token}");
    assert_eq!(visitor.post("verb=failover&typed=dr").await?, 403);
    for headers in
        [&[host][..], &[host, cookie, "Origin: http://evil.example"], &["Host: evil.example", cookie]]
    {
        assert_eq!(visitor.post_with(headers, &right).await?, 403, "{headers:?}");
    }
    assert_eq!(visitor.post(&format!("verb=failover&typed=d&token={token}")).await?, 409);
    for path in ["/", "/?token=", "/partitions"] {
        assert_eq!(http::get(&visitor.address, path).await?.status, 403, "{path}");
    }
    for (path, status) in
        [("/x", 404), ("/partitions?page=-1", 400), ("/runbook?name=../x", 404), ("/progress", 404)]
    {
        assert_eq!(visitor.get(path).await?.status, status, "{path}");
    }
    for flags in
        ["--listen 0.0.0.0:0 --host h", "--listen 0.0.0.0", "--password-file /dev/null", "--cluster rome"]
    {
        assert_eq!(stage.sites.run(&format!("console --cluster berlin {flags}")).await?.code, 2, "{flags}");
    }
    let reader = Visitor::of(stage, "--read-only").await?;
    assert!(!reader.await_page("/", "2 MIRRORING").await?.contains("<form"));
    assert_eq!(reader.post(&right).await?, 403);
    Ok(())
}

#[tokio::test]
async fn cases_34_35_the_console_refuses_strangers_and_works_without_javascript() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 2)]).await?;
    let visitor = Visitor::of(&stage, "--cluster paris").await?;
    let page = visitor.await_page("/", "2 MIRRORING").await?;
    assert!(page.contains(r#"<noscript><meta http-equiv="refresh" content="5">"#), "{page}");
    let token = between(&page, r#"name="token" value=""#, "\"")?;
    strangers_change_nothing(&stage, &visitor, token).await?;
    json_fits_the_schema(&stage).await?;

    assert_eq!(visitor.post(&format!("verb=pause&minutes=15&token={token}")).await?, 303);
    visitor.await_page("/", "PAUSED").await?;
    assert_eq!(visitor.post(&format!("verb=resume&token={token}")).await?, 303);
    visitor.await_page("/", "2 MIRRORING").await?;
    visitor.await_page("/", ">resume</text>").await?;

    // The link carries only the broker's traffic, and the console also asks the controllers.
    stage.paris.pause(101)?;
    stage.sites.set_link(Link::Silent);
    visitor.await_page("/clusters", "NO NODE ANSWERS").await?;
    assert!(visitor.await_page("/partitions", "orders-1").await?.contains("Nothing is known of paris"));
    visitor.await_page(PREVIEW, "2 partitions").await?;
    assert_eq!(visitor.post(&format!("verb=failover&typed=dr&token={token}")).await?, 303);
    visitor.await_page(PROGRESS, "2 of 2 partitions writable").await?;
    visitor.await_page(PROGRESS, "The cluster keeps this report").await?;
    visitor.await_page("/history", "failover dr").await?;
    assert!(stage.sites.kagami("mirror history --cluster berlin").await?.contains("console"));
    Ok(())
}

#[tokio::test]
async fn the_service_keeps_its_token_out_of_its_output() -> Result<()> {
    let unit = include_str!("../../../scripts/package/systemd/kagami-console.service");
    let flags = between(unit, "ExecStart=/usr/bin/kagami ", "$")?.replace("/var/lib/kagami/", "");
    let stage = Stage::small().await?;
    let file = stage.sites.directory().join("console-address");
    fs::write(&file, "of the last start")?;
    let mut console = stage.sites.spawn(&format!("{flags} --cluster berlin --listen 127.0.0.1:0"))?;
    let said = console.await_text("Ctrl-C").await?;
    ensure!(!said.contains("token="), "{said}");
    assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    let (address, written) = (between(&said, "http://", "/")?, fs::read_to_string(&file)?);
    assert_eq!(http::get(address, between(&written, address, "\n")?).await?.status, 303);
    Ok(())
}

#[tokio::test]
async fn the_console_shows_why_the_copy_is_not_ready() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.topics.include=oders").await?;
    let visitor = Visitor::of(&stage, "").await?;
    visitor.await_page("/", "the source has no topic of this name.").await.map(drop)
}

#[tokio::test]
async fn the_console_shows_who_has_arrived_and_keeps_a_group_id_as_text() -> Result<()> {
    let stage = with_groups(&["<b>'$(x)`y`"]).await?;
    let visitor = Visitor::of(&stage, "").await?;
    let figures = r#"source-offset">4</td>"#;
    let page = visitor.await_page("/groups", figures).await?;
    let cells = page.split("<td ").skip(1).map(|cell| between(cell, ">", "<"));
    assert_eq!(cells.collect::<Result<Vec<_>>>()?, ["0", "4", "6"].repeat(2));
    assert!(page.contains("&lt;b&gt;'$(x)`y`") && !page.contains("<b>"), "{page}");
    let link = between(&page, r#"class="wraps"><a href=""#, "\"")?.replace("&amp;", "&");
    let page = visitor.await_page(&link, "At paris: classic group").await?;
    let command = between(&page, "<code>kagami ", "</code>")?.replace("&lt;", "<").replace("&gt;", ">");
    assert!(stage.sites.kagami(&command).await?.starts_with("Group <b>'$(x)`y`\n"));

    stage.sites.set_link(Link::Refused);
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    let page = visitor.await_page("/groups?state=not-arrived", "0 of 1 group. Not arrived: 1.").await?;
    assert_eq!(page.matches(">unknown</span>").count(), 3, "{page}");
    assert_eq!(visitor.get("/groups?mirror=other").await?.status, 404);
    Ok(())
}

#[tokio::test]
async fn the_console_tells_the_cause_of_many_partitions_once() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 3)]).await?;
    let visitor = Visitor::of(&stage, "").await?;
    stage.sites.set_link(Link::Refused);
    let page =
        visitor.await_page("/partitions", "Cause 1 · 3 partitions of dr at berlin: the source has").await?;
    for (text, times) in [("has not answered", 1), (">cause 1<", 3), (">waiting for the source<", 3)] {
        assert_eq!(page.matches(text).count(), times, "{text}: {page}");
    }
    Ok(())
}

#[tokio::test]
async fn the_console_offers_a_switchover_that_works_and_shows_it_while_it_runs() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let visitor = Visitor::of(&stage, "").await?;
    let page = visitor.await_page("/", "mirror switchover").await?;
    assert!(!page.contains("began at"), "{page}");
    let offered = between(&page, "<code>kagami ", "</code>")?;
    stage.sites.run_until(offered, |told| told.code == 0).await?;

    // An open transaction holds the switchover behind its fence.
    let mut producer = Producer::start(&stage.paris.bootstrap(), "open", Version::Two, 600_000).await?;
    producer.send("orders", 0, &["open".to_owned()]).await?;
    let _switchover = stage.sites.spawn("mirror switchover --cluster berlin --from paris")?;
    visitor.await_page("/", "The switchover to this cluster that User:ANONYMOUS began at").await.map(drop)
}

#[tokio::test]
async fn the_console_serves_a_renewed_certificate_once_its_key_has_arrived() -> Result<()> {
    let stage = Stage::small().await?;
    let (sites, folder) = (&stage.sites, stage.sites.directory());
    let id = sites.kagami("storage random-uuid").await?;
    for ca in ["old", "new"] {
        sites.kagami(&format!("certificate ca --dir {ca}")).await?;
        let flags = format!("--dir {ca} --cluster-id={} --host 127.0.0.1", id.trim());
        sites.kagami(&format!("certificate node broker-1 {flags}")).await?;
    }
    let install = |ca: &str, label: &str, file: &str| -> Result<()> {
        let store = fs::read_to_string(folder.join(ca).join("broker-1.pem"))?;
        let (begin, end) = (format!("-----BEGIN {label}-----"), format!("-----END {label}-----"));
        Ok(fs::write(folder.join(file), format!("{begin}{}{end}\n", between(&store, &begin, &end)?))?)
    };
    install("old", "CERTIFICATE", "tls.crt")?;
    install("old", "PRIVATE KEY", "tls.key")?;
    let mut console =
        sites.spawn("console --cluster berlin --listen 127.0.0.1:0 --certificate tls.crt --key tls.key")?;
    let url = format!("https://{}/icon.svg", between(&console.await_text("Ctrl-C").await?, "https://", "/")?);
    let visit = |ca: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sSf", "--noproxy", "*", &url, "--cacert"]).arg(folder.join(ca).join("ca.pem"));
        async { process::run("curl", curl, LIMIT).await?.success("curl").map(Some) }
    };

    install("new", "CERTIFICATE", "tls.crt")?;
    let has_warned = || async { Ok(console.errors().contains("keeps its old certificate").then_some(())) };
    eventually("the warning", LIMIT, has_warned).await?;
    visit("old").await?;
    install("new", "PRIVATE KEY", "tls.key")?;
    eventually("the new certificate", LIMIT, || visit("new")).await.map(drop)
}

#[tokio::test]
async fn the_console_presents_a_renewed_certificate_to_its_cluster() -> Result<()> {
    let spec = SecuredSpec::new(1, 1);
    let _room = slots::take(&[&spec.cluster]).await?;
    let (secured, sites) = (Secured::start(spec).await?, Sites::without_clusters()?);
    sites.kagami("certificate ca --dir retired").await?;
    sites.kagami("certificate client admin --dir retired").await?;
    let lines = format!(
        "{}\nsecurity.protocol=SSL\nssl.keystore.location=retired/admin.pem\nssl.truststore.location={}",
        secured.bootstrap(Protocol::Ssl),
        secured.path("ca.pem").display()
    );
    sites.write_cluster_file(BERLIN, BERLIN, &lines)?;
    let visitor = Visitor::at(&sites, "").await?;
    visitor.await_page("/clusters", "needs attention").await?;
    fs::copy(secured.path("admin.pem"), sites.directory().join("retired/admin.pem"))?;
    visitor.await_page("/clusters", "Nodes of berlin").await.map(drop)
}

//! Requests and files as provisioning tools write them.

use anyhow::Result;
use serde_json::Value::Null;
use serde_json::json;

use super::{Api, OPERATIONS, spec, start};

#[tokio::test]
async fn each_form_that_has_one_meaning_is_accepted() -> Result<()> {
    let pair = start(spec(1), spec(1)).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    let (idle, truncation) = ("mirror.groups.idle.ms", "mirror.failback.truncation.enable");

    let settings = json!({"configs": {idle: 60000, truncation: true}, "way_back": null});
    api.expect(200, "PUT /v1/mirrors/dr", settings).await?;
    let configs = api.get("/v1/mirrors/dr").await?["configs"].take();
    assert_eq!((&configs[idle], &configs[truncation]), (&json!("60000"), &json!("true")));

    let file = tempfile::NamedTempFile::new()?;
    let source = pair.source.bootstrap();
    std::fs::write(&file, format!("[dr]\nsource = \"{source}\"\nconfig = {{ \"{truncation}\" = false }}\n"))?;
    let (path, here) = (file.path().display().to_string(), pair.here.bootstrap());
    pair.here.kagami(&["mirror", "apply", "-f", &path, "--yes", "--bootstrap-server", &here]).await?;
    api.get_until("/v1/mirrors/dr", |mirror| mirror["configs"][truncation] == "false").await?;

    let drill =
        json!({"kind": "drill", "dry_run": true, "duration_ms": 900000.0, "consent": null, "force": null});
    api.operate(OPERATIONS, drill, "done").await?;
    let marked = format!("\u{feff}{}", json!({"kind": "failover", "dry_run": true}));
    for bytes in [marked.clone().into_bytes(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        std::fs::write(&file, bytes)?;
        let (_, started) = api.with("--data-binary", format!("@{path}")).send(OPERATIONS, &Null).await?;
        assert_eq!(started["dry_run"], true, "{started}");
    }
    std::fs::write(&file, b"{\"kind\": \"failover\", \"dry_run\": true,\n\"note\": \"caf\xe9\"}")?;
    let (status, refusal) = api.with("--data-binary", format!("@{path}")).send(OPERATIONS, &Null).await?;
    assert!(status == 400 && refusal.to_string().contains("line 2 of the body is not UTF-8"), "{refusal}");

    let create_only = api.with("-H", "If-None-Match: *");
    let settings = |idle_ms| json!({"configs": {"bootstrap.servers": source, idle: idle_ms}});
    create_only.expect(201, "PUT /v1/mirrors/other", settings(70000)).await?;
    create_only.expect(412, "PUT /v1/mirrors/other", settings(80000)).await?;
    assert_eq!(api.get("/v1/mirrors/other").await?["configs"][idle], "70000");
    api.expect(204, "DELETE /v1/mirrors/other", json!({})).await.map(drop)
}

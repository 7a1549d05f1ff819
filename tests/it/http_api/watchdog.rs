//! scripts/failover-if-lost.sh, which the manual offers for mirrors that cannot have a witness.

use protocol::ErrorCode;

use super::*;
use crate::structure::root;

const SCRIPT: &str = "scripts/failover-if-lost.sh";

async fn expect(code: i32, text: &str, brokers: &str, api: &str, cut_off: &str) -> Result<()> {
    let mut script = Command::new(root().join(SCRIPT));
    script.arg(cut_off).envs([("SOURCE_BROKERS", brokers), ("STANDBY_API", api)]);
    script.envs([("MIRROR", "dr"), ("OUTAGE_SECONDS", "1"), ("no_proxy", "*")]);
    let ended = process::run(SCRIPT, script, LIMIT).await?;
    let printed = ended.output + &ended.errors;
    ensure!(ended.code == code && printed.contains(text), "exit code {}: {printed}", ended.code);
    Ok(())
}

#[tokio::test]
async fn the_script_fails_over_only_after_two_places_have_lost_the_source_and_it_is_cut_off() -> Result<()> {
    let mut pair = start(spec(1), spec(1)).await?;
    let berlin = Api::of(&pair.here.cluster, 101);
    berlin.mirror(&pair.source).await?;
    let (paris, api) = (pair.source.bootstrap(), &berlin.url);
    // The standby has no such controller, so nothing listens there.
    let closed = format!("{}:8102", pair.here.cluster.host());

    expect(1, "must be HOST:PORT", "no-port", api, "true").await?;
    expect(3, "answers", &format!("{closed},{paris}"), api, "true").await?;
    expect(3, "no unreachable source", &closed, api, "true").await?;

    pair.source.kill(1)?;
    berlin.get_until("/v1/mirrors/dr", |dr| dr["reasons"].to_string().contains("source_silent")).await?;
    expect(1, "Cannot ask the standby", &paris, &format!("http://{closed}"), "true").await?;
    expect(1, "was not cut off", &paris, api, "false").await?;
    assert_eq!(pair.here.refusal(TOPIC, 0, batch(&["too early"])).await?, ErrorCode::ReadOnlyTopic);

    expect(0, r#""state":"done""#, &paris, &format!("http://{closed} {api}"), "true").await?;
    pair.here.write(TOPIC, 0, batch(&["in berlin"])).await?;
    berlin.get_until("/v1/mirrors/dr", |dr| dr["reasons"].to_string().contains("fence_due")).await?;
    expect(3, "no unreachable source", &paris, api, "false").await
}

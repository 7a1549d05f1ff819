//! `kagami quorum describe`: the leader, the followers, and their positions.

use cli_support::admin::quorum::{ask, secrets};
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::target::AnyTarget;
use kagami_report::json::Quorum;
use serde_json::json;

use super::sealed;

pub async fn run(target: AnyTarget) -> Result<(), Failure> {
    let mut session = target.session()?;
    let partition = ask(&mut session).await?;
    let secrets = secrets(&partition)?;
    let quorum = json!(Quorum::of(&partition, secrets.as_ref()));
    if output::is_json() {
        return output::print_json(&quorum);
    }
    println!(
        "Leader: {}  Epoch: {}  HighWatermark: {}",
        partition.leader_id.0, partition.leader_epoch, partition.high_watermark
    );
    let text = |value: &serde_json::Value| match (value.as_str(), value.as_i64()) {
        (Some(text), _) => text.to_owned(),
        (None, Some(number)) => output::known(number),
        _ => value.to_string(),
    };
    let columns = ["node", "directory_id", "role", "log_end_offset", "lag"];
    let rows = quorum["nodes"].as_array().into_iter().flatten();
    let table = rows.map(|row| columns.iter().map(|column| text(&row[*column])).collect()).collect();
    output::print_table(&["node", "directory-id", "role", "log-end-offset", "lag"], table);
    if let Some(secrets) = &secrets {
        sealed::print(secrets);
    }
    Ok(())
}

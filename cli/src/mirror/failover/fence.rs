//! Fails with advice if topics that were failed over still refuse writes, because an unfinished switchover has blocked
//! (*fenced*) them since then. A failover lifts no fence, so it must not report success.

use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use common::words;
use protocol::mirror::ListMirrorsRequest;
use protocol::mirror::alter_fence::FenceStage;

/// Only a permanent fence counts: each other fence lifts itself. `topics` is sorted.
pub async fn require_none(session: &mut Session, topics: &[String]) -> Result<(), Failure> {
    let response = Box::pin(session.call(ListMirrorsRequest::default())).await?;
    Failure::check("fences", response.error_code, response.error_message.as_deref())?;
    let permanent = response.fences.iter().filter(|listed| listed.fence.stage == FenceStage::Permanent);
    let names = permanent.flat_map(|listed| &listed.topics).map(|topic| topic.name.to_string());
    let fenced = words::some_of(names.filter(|name| topics.binary_search(name).is_ok()));
    if fenced.is_empty() {
        return Ok(());
    }
    let unfence = output::next(format!("kagami mirror unfence {} --dry-run", session.site().flags()));
    Err(Failure::refused(format!(
        "a switchover that has not ended keeps these topics read-only: {fenced}. A failover lifts no fence. If the \
         other cluster is lost: {unfence}"
    )))
}

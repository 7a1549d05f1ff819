//! An undo lifts the fence at Apache Kafka only after the cuts, and writers may go back only then (ADR 70).

use std::time::Duration;

use protocol::mirror::DescribeMirrorsRequest;

use crate::failure::Failure;
use crate::session::Session;

const PAUSE: Duration = Duration::from_millis(50);

pub async fn await_lifted(session: &mut Session, mirror: &str, topics: &[String]) -> Result<(), Failure> {
    loop {
        let mirror_names = Some(vec![mirror.to_owned().into()]);
        let request = DescribeMirrorsRequest { mirror_names, summary_only: true, ..Default::default() };
        let told = session.call(request).await?.mirrors;
        let mut borrowed = told.iter().flat_map(|described| &described.borrowed);
        let Some(fenced) = borrowed.find(|one| topics.iter().any(|topic| topic == one.topic.as_str())) else {
            return Ok(());
        };
        if session.time_left() <= 2 * PAUSE {
            let why = format!(
                "the topics are copies again, but Kafka lacks its own configs of {}. The brokers go on. Look: {}",
                fenced.topic.as_str(),
                session.site().status_command()
            );
            return Err(Failure::timed_out(why));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

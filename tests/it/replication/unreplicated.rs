//! Records that a leader has acknowledged with acks=1, and that lie above its high watermark.

use anyhow::{Result, ensure};
use kagami_tests::client::{Client, topic_name};
use kagami_tests::cluster::ClusterSpec;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{Request, Response};

use super::PRODUCE_BY_NAME;
use crate::support::{LIMIT, Side, batch, values};

#[tokio::test]
async fn topic_delete_counts_the_records_above_the_high_watermark() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 2).with("broker.session.timeout.ms", "9000")).await?;
    side.client.create_topic("orders", 1, 2, &[("min.insync.replicas", "2")]).await?;
    side.client.await_isr("orders", 2, LIMIT).await?;
    let address = side.cluster.broker_address(1);
    side.stop(2)?;
    side.client = Client::new(&address);
    side.await_isr_of("orders", 0, &[1]).await?;

    let data = PartitionProduceData::default().with_records(Some(batch(&values("alone", 5))));
    let topic = TopicProduceData::default().with_name(topic_name("orders")).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(1).with_timeout_ms(10_000).with_topic_data(vec![topic]);
    let answer = side.client.call_at(&address, Request::Produce(request), PRODUCE_BY_NAME).await?;
    let is_taken = matches!(&answer, Response::Produce(told) if told.responses[0].partition_responses[0].error_code == 0);
    ensure!(is_taken, "{answer:?}");

    let told = side
        .kagami(&["topic", "delete", "--bootstrap-server", &address, "--topic", "orders", "--dry-run"])
        .await?;
    ensure!(told.contains("at most 5 records in 1 partition."), "{told}");
    Ok(())
}

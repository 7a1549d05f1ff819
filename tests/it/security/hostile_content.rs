//! Well-formed requests whose content attacks the broker's memory or the readers of its log.

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use kagami_tests::client::{Client, text};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::message;
use kagami_tests::secured::{Protocol, SecuredSpec};
use protocol::ErrorCode;
use protocol::messages::{DescribeGroupsRequest, FindCoordinatorRequest, JoinGroupRequest};
use protocol::record_batch::{Compression, HEADER_BYTES, LOG_OVERHEAD_BYTES, set_crc};

use super::start;
use crate::groups::t01_coordinator_killed::{ask, coordinator, group};
use crate::support::{LIMIT, Side, batch, compressed};

/// A valid batch with a single record, whose value is 1 GiB of zeroes.
fn bomb() -> Result<Bytes> {
    // In zigzag varints: the length 2^30 + 10, attributes, time, offset, no key, and the value's length 2^30.
    let head = [0x94, 0x80, 0x80, 0x80, 0x08, 0, 0, 0, 1, 0x80, 0x80, 0x80, 0x80, 0x08];
    let no_headers = [0];
    let mut bomb = BytesMut::from(&compressed(&batch(&["x"]), Compression::Zstd)?[..HEADER_BYTES]);
    bomb.extend(zstd::bulk::compress(&head, 1)?);
    bomb.extend(zstd::bulk::compress(&vec![0; 1 << 20], 1)?.repeat(1024));
    bomb.extend(zstd::bulk::compress(&no_headers, 1)?);
    let length = (bomb.len() - LOG_OVERHEAD_BYTES) as i32;
    bomb[LOG_OVERHEAD_BYTES - 4..LOG_OVERHEAD_BYTES].copy_from_slice(&length.to_be_bytes());
    set_crc(&mut bomb);
    Ok(bomb.freeze())
}

fn peak_memory_kib(side: &Side) -> Result<i64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", side.cluster.pid(1)?))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(peak.trim_end_matches("kB").trim().parse()?)
}

#[tokio::test]
async fn threat_a_small_batch_that_unpacks_to_a_gigabyte_is_refused() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "20000")).await?;
    side.client.create_topic("usual", 1, 1, &[]).await?;
    side.write("usual", 0, batch(&["first"])).await?;
    let before = peak_memory_kib(&side)?;
    let refusal = side.client.produce("usual", 0, bomb()?).await?;
    assert_eq!(refusal.error_code, ErrorCode::InvalidRecord.code());
    let message = refusal.message.unwrap_or_default();
    ensure!(message.contains("bytes uncompressed"), "{message}");
    let growth = peak_memory_kib(&side)? - before;
    ensure!(growth < 48 << 10, "the broker grew by {growth} KiB");

    // The topic's limit holds for each record, and only in a compressed batch.
    side.client.create_topic("strict", 1, 1, &[("max.decompressed.message.bytes", "1000")]).await?;
    let (small, large) = ("x".repeat(900), "x".repeat(1000));
    side.write("strict", 0, compressed(&batch(&[&small, &small]), Compression::Lz4)?).await?;
    side.write("strict", 0, batch(&[&large])).await?;
    let too_large = compressed(&batch(&[&small, &large]), Compression::Lz4)?;
    assert_eq!(side.refusal("strict", 0, too_large).await?, ErrorCode::InvalidRecord);
    Ok(())
}

#[tokio::test]
async fn threat_waiting_members_hold_large_requests() -> Result<()> {
    let spec = ClusterSpec::new(1, 1)
        .with("offsets.topic.replication.factor", "1")
        .with("offsets.topic.num.partitions", "1")
        .with("broker.session.timeout.ms", "20000")
        .with("group.initial.rebalance.delay.ms", "300000");
    let mut side = Side::start(spec).await?;
    let describe = DescribeGroupsRequest::default().with_groups(vec![group()]);
    ask(&mut side.client, describe.clone(), |answer| answer.groups[0].error_code).await?;
    let (_, address) = coordinator(&mut side.client).await?;
    let mut padded = message!(JoinGroupRequest { protocols: [name: text("range")] })
        .with_group_id(group())
        .with_protocol_type(text("test"))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000);
    padded.unknown_tagged_fields.extend((100..104).map(|tag| (tag, vec![1_u8; 512 << 10].into())));
    let before = peak_memory_kib(&side)?;
    let mut waiting = tokio::task::JoinSet::new();
    for members in 1..=150 {
        let (join, address) =
            (padded.clone().with_group_instance_id(Some(members.to_string().into())), address.clone());
        waiting.spawn(async move { Client::new(&address).call_at(&address, join.into(), 7).await });
        while ask(&mut side.client, describe.clone(), |_| 0).await?.groups[0].members.len() < members {
            if let Some(Ok(Ok(answer))) = waiting.try_join_next() {
                anyhow::bail!("a member did not wait: {answer:?}");
            }
            ensure!(!waiting.is_empty(), "the broker takes no member");
        }
    }
    let grown_mib = (peak_memory_kib(&side)? - before) >> 10;
    ensure!(grown_mib < 200, "the broker keeps {grown_mib} of 300 MiB");
    Ok(())
}

#[tokio::test]
async fn threat_a_line_end_in_a_name_forges_no_log_line() -> Result<()> {
    let (_room, secured) = start(SecuredSpec::new(1, 1).with_authorizer()).await?;
    // The audit line of a refusal holds the principal and the name of the resource.
    let mut connection = secured.connect(Protocol::Ssl, "eve\r\nFORGED", 1).await?;
    connection.call(FindCoordinatorRequest::default().with_key(text("group\r\nFORGED")).into(), 3).await?;
    let logged =
        || async { Ok(Some(secured.cluster.log(1)).filter(|log| log.contains("Group:LITERAL:group"))) };
    let log = eventually("the audit line", LIMIT, logged).await?;
    ensure!(log.lines().any(|line| line.matches("\\r\\nFORGED").count() == 2), "{log}");
    ensure!(!log.contains('\r') && !log.contains("\nFORGED"), "{log}");
    Ok(())
}

//! The resources that the rows ask about, and the way to give rights.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Filter};
use protocol::ApiRequest;
use protocol::mirror::{AddTopicsToMirrorRequest, CreateMirrorRequest, ListMirrorsRequest};
use protocol::outcome::first_error;
use uuid::Uuid;

use super::requests::{Form, create_acls, init_producer, name};
use crate::eventually::eventually;
use crate::message;
use crate::secured::{Access, Protocol};

pub const LOGIN: Protocol = Protocol::SaslPlaintext;
const LIMIT: Duration = Duration::from_secs(60);

pub const ORDERS: &str = "orders";
/// A topic that a row deletes.
pub const DOOMED: &str = "doomed";
/// A group with an offset for `ORDERS`.
pub const READERS: &str = "readers";
/// A consumer group and a share group. Each has a member with `ORDERS`.
pub const CONSUMERS: &str = "consumers";
pub const SHARERS: &str = "sharers";
/// A share group without members.
pub const IDLE: &str = "idle";
/// A transactional id with an open transaction on `ORDERS`.
pub const PAYMENTS: &str = "payments";
/// A mirror whose source does not answer, and the topic that the mirror waits for.
pub const BACKUP: &str = "backup";
pub const AWAITED: &str = "awaited";

/// Asks broker 1 as `admin` until the answer has no error and `is_met`.
pub async fn insist<R>(access: &Access, request: R, is_met: fn(&R::Response) -> bool) -> Result<R::Response>
where
    R: ApiRequest<Response: Clone>,
{
    eventually(R::KEY.name(), LIMIT, || async {
        let answer = access.connect(LOGIN, "admin", 1).await?.ask(request.clone()).await?;
        let response = answer.clone().into();
        ensure!(first_error(&response).is_none() && is_met(&answer), "{response:?}");
        Ok(Some(answer))
    })
    .await
}

/// Returns when every broker knows the ACLs.
pub async fn grant(access: &Access, acls: &[Acl]) -> Result<()> {
    insist(access, create_acls(acls), |answer| answer.results.iter().all(|acl| acl.error_code == 0)).await?;
    let last = Filter::exactly(acls.last().context("no ACL")?);
    for address in access.bootstrap(LOGIN).split(',') {
        eventually("the broker knows the ACLs", LIMIT, || async {
            let listed = access.dialer(LOGIN, "admin")?.connect(address).await?.ask(last.listing()).await?;
            Ok((!listed.resources.is_empty()).then_some(()))
        })
        .await?;
    }
    Ok(())
}

/// Returns the id of `ORDERS`.
pub async fn prepare(access: &Access) -> Result<Uuid> {
    let mut client = access.client(LOGIN, "admin")?;
    client.create_topic(DOOMED, 1, 1, &[]).await?;
    client.create_topic(ORDERS, 1, 1, &[]).await?;
    let form = Form::newest(ORDERS, client.topic_id(ORDERS).await?);
    for key_type in [0, 1] {
        insist(access, form.find(key_type, READERS), |_| true).await?;
    }
    insist(access, form.commit(READERS), |_| true).await?;
    insist(access, form.join_consumers(CONSUMERS), |answer| {
        answer.assignment.as_ref().is_some_and(|given| !given.topic_partitions.is_empty())
    })
    .await?;
    for group in [IDLE, SHARERS] {
        insist(access, form.share_from_start(group), |answer| {
            answer.responses[0].partitions[0].error_code == 0
        })
        .await?;
    }
    insist(access, form.join_sharers(SHARERS), |answer| {
        answer.assignment.as_ref().is_some_and(|given| !given.topic_partitions.is_empty())
    })
    .await?;
    let producer = insist(access, init_producer(Some(PAYMENTS)), |_| true).await?;
    let add = form.add_partition(PAYMENTS).with_v3_and_below_producer_id(producer.producer_id);
    let added =
        client.call_any(add.with_v3_and_below_producer_epoch(producer.producer_epoch).into(), 3).await?;
    ensure!(first_error(&added).is_none(), "{added:?}");
    Ok(form.topic_id)
}

pub async fn add_mirror(access: &Access, source: &str, topic: &str) -> Result<()> {
    let create = message!(CreateMirrorRequest {
        mirror_name: name(BACKUP), config: [name: name("bootstrap.servers"), value: name(source)],
        config: [name: name("mirror.groups.sync.interval.ms"), value: name("100")]
    });
    insist(access, create, |_| true).await?;
    let add =
        message!(AddTopicsToMirrorRequest { topics: [topic_name: name(topic), mirror_name: name(BACKUP)] });
    insist(access, add, |_| true).await?;
    insist(access, ListMirrorsRequest::default(), |list| list.mirrors.iter().any(|of| of.topic_count > 0))
        .await
        .map(drop)
}

//! A client that has a login, and almost no rights.

use anyhow::Result;
use common::config::Properties;
use common::config::describe_response::{Describer, respond};
use common::metadata::MetadataImage;
use common::security::acl::Operation::DescribeConfigs;
use kagami_tests::message;
use kagami_tests::process::resident_kib;
use kagami_tests::rights::denials;
use kagami_tests::rights::requests::{Form, name};
use kagami_tests::rights::stage::{LOGIN, insist};
use kagami_tests::secured::SecuredSpec;
use protocol::Response;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::*;
use protocol::mirror::DescribeMirrorsRequest;

use super::rights::{OPEN, Scene};
use super::{await_line, format};

#[tokio::test]
async fn threat_only_one_kind_of_node_has_the_authorizer() -> Result<()> {
    for (without, said) in
        [(101, "the active controller has no authorizer"), (1, "this broker has no authorizer")]
    {
        let (_slots, mut secured) = format(SecuredSpec::new(1, 1).with_authorizer()).await?;
        secured.cluster.set_properties(without, &[("authorizer.class.name", "-")])?;
        secured.launch().await?;
        await_line(&secured, 1, said).await?;

        secured.client(LOGIN, "admin")?.create_topic("orders", 1, 1, &[]).await?;
        let delete = message!(DeleteTopicsRequest { topics: [name: Some(name("orders"))] });
        let mut alice = secured.connect(LOGIN, "alice", 1).await?;
        assert_eq!(denials(&alice.ask(delete.clone()).await?), [29]);
        insist(&secured, delete, |_| true).await?;
    }
    Ok(())
}

#[tokio::test]
async fn threat_a_small_request_repeats_a_large_question() -> Result<()> {
    let Scene { alice, secret, .. } = &mut Scene::start(&[(DescribeConfigs, OPEN)]).await?;
    let named = |text: &str| MetadataRequestTopic::default().with_name(Some(name(text)));
    let by_id = ["a", "b"].map(|text| named(text).with_topic_id(secret.topic_id));
    let topics = [["secret", "secret"].map(named), by_id].concat();
    assert_eq!(alice.ask(MetadataRequest::default().with_topics(Some(topics))).await?.topics.len(), 2);

    let mut configs =
        message!(DescribeConfigsRequest { resources: [resource_type: 2, resource_name: name("open")] });
    configs.resources.extend_from_within(..);
    assert_eq!(alice.ask(configs.clone()).await?.results.len(), 1);

    let invented = |number: u32| {
        configs.resources[0].clone().with_resource_type(32).with_resource_name(number.to_string().into())
    };
    let groups = DescribeConfigsRequest::default().with_resources((0..10_000).map(invented).collect());
    let describer = Describer::Broker { id: 1, file: &Properties::new() };
    let results = respond(&MetadataImage::default(), describer, &groups).results;
    assert_eq!((results[999].error_code, results[9_999].error_code), (0, 44));

    let mirrors = DescribeMirrorsRequest { mirror_names: Some(vec![name("m"); 2]), ..Default::default() };
    assert_eq!(alice.ask(mirrors).await?.mirrors.len(), 1);
    Ok(())
}

#[test]
fn threat_a_produce_names_partitions_without_end() {
    let decodes = |partitions: u32| {
        // No transactional id, acks and timeout, then one topic with an empty name.
        let mut body = vec![0xff, 0xff, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0];
        body.extend(partitions.to_be_bytes());
        body.extend(vec![0; 8 * partitions as usize]);
        protocol::produce::decode(&body, 3).is_ok()
    };
    assert!(decodes(262_143) && !decodes(262_144));
}

#[tokio::test]
async fn threat_fetch_sessions_hold_large_requests() -> Result<()> {
    let Scene { secured, alice, secret, .. } = &mut Scene::start(&[(DescribeConfigs, OPEN)]).await?;
    let mut padded = secret.fetch(-1).with_session_epoch(0);
    padded.unknown_tagged_fields.extend((100..104).map(|tag| (tag, vec![1_u8; 512 << 10].into())));
    let before_kib = resident_kib(secured.cluster.pid(1)?)?;
    for _ in 0..200 {
        let answer = alice.call(padded.clone().into(), 12).await?;
        assert!(matches!(answer, Response::Fetch(answer) if answer.session_id != 0));
    }
    let grown_mib = resident_kib(secured.cluster.pid(1)?)?.saturating_sub(before_kib) >> 10;
    assert!(grown_mib < 300, "the broker keeps {grown_mib} of 400 MiB");

    for (length, is_answered) in [(249, true), (250, false)] {
        let request = Form::newest(&"x".repeat(length), secret.topic_id).fetch(-1);
        assert_eq!(alice.call(request.into(), 12).await.is_ok(), is_answered);
    }
    Ok(())
}

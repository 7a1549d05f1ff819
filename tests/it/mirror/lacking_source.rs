//! A source that speaks only a part of Kafka's protocol.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kagami_mirror::reason::ReasonCode;
use kagami_tests::client::text;
use kagami_tests::cluster::{ClusterSpec, binary};
use kagami_tests::process::run;
use kagami_tests::raw::frame;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::messages::{ApiVersionsResponse, MetadataResponse};
use protocol::{ApiKey, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use crate::support::{LIMIT, Side};

/// A source of one broker, which has no leader epochs.
async fn serve(mut stream: TcpStream, metadata_version: i16) -> Result<()> {
    let served = [
        (ApiKey::ApiVersions, 3),
        (ApiKey::Metadata, metadata_version),
        (ApiKey::Fetch, 6),
        (ApiKey::ListOffsets, 2),
        (ApiKey::DescribeConfigs, 2),
        (ApiKey::ListGroups, 2),
        (ApiKey::OffsetFetch, 3),
    ];
    let own = stream.local_addr()?;
    loop {
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        let header = protocol::frame::decode_request_header(&mut Bytes::from(request))?;
        let answer = match ApiKey::from_code(header.api_key).context("an unknown API")? {
            ApiKey::ApiVersions => {
                let keys = served
                    .map(|(key, max)| ApiVersion::default().with_api_key(key.code()).with_max_version(max));
                Response::ApiVersions(ApiVersionsResponse::default().with_api_keys(keys.to_vec()))
            }
            ApiKey::Metadata => {
                let broker = MetadataResponseBroker::default()
                    .with_host(text(&own.ip().to_string()))
                    .with_port(own.port().into());
                Response::Metadata(
                    MetadataResponse::default().with_cluster_id(Some(text("hub"))).with_brokers(vec![broker]),
                )
            }
            other => bail!("{}", other.name()),
        };
        let answer = protocol::encode_response_frame(&answer, header.api_version, header.correlation_id)?;
        stream.write_all(&frame(&answer)).await?;
    }
}

#[tokio::test]
async fn create_names_each_request_that_the_source_lacks() -> Result<()> {
    let here = Side::start(ClusterSpec::new(1, 1)).await?;
    for metadata_version in [5, 2] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let source = listener.local_addr()?.to_string();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, metadata_version));
            }
        });
        let mut create = Command::new(binary("kagami")?);
        create.args([
            "mirror",
            "create",
            "--mirror",
            "hub",
            "--source",
            &source,
            "--bootstrap-server",
            &here.bootstrap(),
        ]);
        let told = run("create", create, LIMIT).await?;
        let wanted = format!(
            "{}: Metadata version 7 for leader epochs (it has version \
             {metadata_version}), OffsetForLeaderEpoch for the ends of leader epochs. A source must serve",
            ReasonCode::SourceLacksRequest.text()
        );
        let words = Vec::from_iter(told.output.split_whitespace()).join(" ");
        ensure!(told.code == 1 && words.contains(&wanted), "{told:?}");
    }
    Ok(())
}

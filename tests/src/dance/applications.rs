//! The status names what an application would miss at the standby, and the clients that it has refused. Both the
//! command and the HTTP API must say so, whichever interface the dance has drawn.

use anyhow::{Result, ensure};
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{ErrorCode, Response};

use super::LIMIT;
use super::census::BERLIN;
use super::check::Site;
use super::floor::{Floor, NAMES};
use crate::client::text;
use crate::eventually::eventually;

const GROUP_RESOURCE: i8 = 32;
const GROUP: &str = "tuned";
const KEY: &str = "consumer.session.timeout.ms";
const AT_PARIS: &str = "46000";

impl Floor {
    /// Before the mirror exists, so that its first survey finds the difference.
    pub async fn let_a_group_differ(&self) -> Result<()> {
        self.set_group_config(0, AT_PARIS).await?;
        self.set_group_config(BERLIN, "48000").await
    }

    /// The advice is to set the source's value with Kafka's tool, which sends the same request.
    pub async fn end_the_difference_of_the_group(&self) -> Result<()> {
        let named = format!("{KEY} of group {GROUP} is {AT_PARIS} at the source");
        let told = |is_wanted| self.ensure_named(BERLIN, "setting_differs", &named, is_wanted);
        eventually("the status names the group's config", LIMIT, || async { told(true).await.map(Some) })
            .await?;
        self.set_group_config(BERLIN, AT_PARIS).await?;
        eventually("the advice ends the warning", LIMIT, || async { told(false).await.map(Some) }).await
    }

    /// For a site that has just taken over. Each try is refused anew, because a restart ends a broker's counts.
    pub async fn refuse_a_client(&self, site: Site) -> Result<()> {
        eventually("the status names a refused client", LIMIT, || async {
            let (code, why) = self.client(site).try_create_topic("too-wide", 1, 99, &[]).await?;
            ensure!(code == ErrorCode::InvalidReplicationFactor.code(), "error {code}: {why:?}");
            let named = "client id 'kagami-tests': limit (CreateTopics: INVALID_REPLICATION_FACTOR)";
            self.ensure_named(site, "clients_refused", named, true).await.map(Some)
        })
        .await
    }

    async fn ensure_named(&self, site: Site, code: &str, words: &str, is_wanted: bool) -> Result<()> {
        let (_, of_command) = self.sites.json(&format!("status --cluster {}", NAMES[site])).await?;
        for (interface, status) in [("the command", of_command), ("HTTP", self.operator.status(site).await?)]
        {
            let mut findings = status["findings"].as_array().into_iter().flatten();
            let is_named = findings.any(|found| found["code"] == code && found.to_string().contains(words));
            ensure!(status["findings"].is_array() && is_named == is_wanted, "{interface}: {status}");
        }
        Ok(())
    }

    async fn set_group_config(&self, site: Site, value: &str) -> Result<()> {
        let config = AlterableConfig::default().with_name(text(KEY)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP_RESOURCE)
            .with_resource_name(text(GROUP))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        eventually("the group's config is set", LIMIT, || async {
            let answer = self.client(site).call_any(request.clone().into(), 1).await?;
            let is_set = matches!(&answer, Response::IncrementalAlterConfigs(told)
                if told.responses.first().is_some_and(|result| result.error_code == 0));
            ensure!(is_set, "{answer:?}");
            Ok(Some(()))
        })
        .await
    }
}

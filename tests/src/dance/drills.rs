//! A drill leaves no topic of its test client behind. Without trouble, that client passes, and the undo removes the
//! group of a test.

use anyhow::{Result, ensure};
use common::names::DRILL_TOPIC_PREFIX;
use protocol::messages::{DeleteGroupsRequest, GroupId};
use serde_json::{Value, json};

use super::LIMIT;
use super::check::Site;
use super::floor::Floor;
use super::logs::ORDERS;
use super::operator::{Verb, ask};
use super::plan::{Round, Trouble};
use crate::client::{Client, text};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;

const TEST: GroupOffset<'static> = GroupOffset { group: "drill-test", topic: ORDERS };

impl Floor {
    pub async fn drill(&mut self, round: &Round) -> Result<()> {
        if round.trouble == Trouble::Nothing && round.outage.is_none() {
            self.drill_with_test_group(round).await?;
        } else {
            self.order(Verb::Drill, Some(round)).await?;
        }
        let client = self.client(1 - self.source);
        eventually("the removal of the test client's topic", LIMIT, || async {
            let topics = client.another().metadata(None).await?.topics;
            let mut names = topics.into_iter().filter_map(|topic| topic.name);
            Ok(names.all(|name| !name.starts_with(DRILL_TOPIC_PREFIX)).then_some(()))
        })
        .await
    }

    async fn drill_with_test_group(&mut self, round: &Round) -> Result<()> {
        let (copy, apis, repeated) = (1 - self.source, self.operator.apis.clone(), self.repeated);
        let (before, client) = (newest(&apis, copy).await?, self.client(copy));
        let testing = commit_in_drill(&apis, copy, &before, client.another());
        let ((), was_in_time) = tokio::try_join!(self.order(Verb::Drill, Some(round)), testing)?;
        let drill = newest(&apis, copy).await?;
        let has_offset = TEST.read(client.another()).await?.0 >= 0;
        if self.repeated == repeated {
            ensure!(drill["test_client"] == "passed", "the drill's client has not passed: {drill}");
            let is_removed = !has_offset && drill["groups_removed"] == json!([TEST.group]);
            ensure!(is_removed || !was_in_time, "the undo has not removed just the test's group: {drill}");
        }
        if has_offset {
            let deletion = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(TEST.group))]);
            TEST.ask(client, deletion).await?;
        }
        Ok(())
    }
}

async fn newest(apis: &[Vec<String>; 2], copy: Site) -> Result<Value> {
    let (status, told) = ask(apis, copy, "GET /v1/mirrors/dr/drill", "").await?;
    ensure!(status == 200, "the drill: {status} {told}");
    Ok(told["drill"].clone())
}

/// False: the drill may have ended before the commit.
async fn commit_in_drill(
    apis: &[Vec<String>; 2],
    copy: Site,
    before: &Value,
    client: Client,
) -> Result<bool> {
    eventually("the next drill", LIMIT, || async {
        let drill = newest(apis, copy).await?;
        Ok((drill.is_object() && drill["id"] != before["id"]).then_some(()))
    })
    .await?;
    TEST.commit(client, 0, -1).await?;
    Ok(newest(apis, copy).await?["state"] == "open")
}

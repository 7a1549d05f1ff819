//! PURE: the part of a drill's report that shows whether applications would work after a failover: which clients have
//! read, written or been refused, and which groups the test has left. As JSON and as text.

use protocol::StrBytes;
use protocol::mirror::describe_drill::{ClientResult, DescribedDrill};
use serde::Serialize;
use utoipa::ToSchema;

use crate::refusals::{self, DrillRefusal};

/// What the brokers have observed in a drill.
#[derive(Serialize, ToSchema)]
pub struct DrillDetails {
    id: String,
    /// `open`, `undoing` or `ended`. A drill that has become a failover has ended too.
    state: &'static str,
    began_ms: i64,
    cluster_id: String,
    source_cluster_id: Option<String>,
    metadata_level: i16,
    broker_versions: Vec<String>,
    topics: Vec<String>,
    /// The drill's own client: `running`, `passed`, `failed` or `not_tested`.
    test_client: &'static str,
    /// Why that client has failed, or was not tested.
    test_client_reason: Option<String>,
    /// The clients that have read or written records of the drill's topics.
    applications: Vec<DrillApplication>,
    /// The clients that the brokers have refused during the drill. Null: the brokers are too old to count them.
    refused_clients: Option<Vec<DrillRefusal>>,
    /// The users that have authenticated in this drill or in an earlier one, and the SCRAM users that have not.
    logins: Vec<UserLogin>,
    /// The groups that an undo would remove now.
    groups_to_remove: Vec<String>,
    groups_removed: Vec<String>,
    /// The other groups that have got their first offset in this drill.
    groups_kept: Vec<String>,
    /// Why the lists may be incomplete.
    gaps: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct DrillApplication {
    principal: String,
    client_id: String,
    read: bool,
    wrote: bool,
}

#[derive(Serialize, ToSchema)]
struct UserLogin {
    principal: String,
    /// Null: no broker remembers a login of this user in a drill.
    last_ms: Option<i64>,
}

impl From<&DescribedDrill> for DrillDetails {
    fn from(drill: &DescribedDrill) -> DrillDetails {
        let applications = drill.applications.iter().map(|one| DrillApplication {
            principal: one.principal.to_string(),
            client_id: one.client_id.to_string(),
            read: one.has_read,
            wrote: one.has_written,
        });
        let logins = drill.logins.iter().map(|one| UserLogin {
            principal: one.principal.to_string(),
            last_ms: (one.last_ms >= 0).then_some(one.last_ms),
        });
        DrillDetails {
            id: drill.id.to_string(),
            state: match (drill.is_undoing, drill.is_open) {
                (true, _) => "undoing",
                (false, true) => "open",
                (false, false) => "ended",
            },
            began_ms: drill.since_ms,
            cluster_id: drill.cluster_id.to_string(),
            source_cluster_id: drill.source_cluster_id.as_deref().map(str::to_owned),
            metadata_level: drill.metadata_level,
            broker_versions: strings(&drill.broker_versions),
            topics: strings(&drill.topics),
            test_client: drill.client_result.name(),
            test_client_reason: (!drill.client_detail.is_empty()).then(|| drill.client_detail.to_string()),
            applications: applications.collect(),
            refused_clients: drill
                .refused_clients
                .as_ref()
                .map(|all| all.iter().map(DrillRefusal::from).collect()),
            logins: logins.collect(),
            groups_to_remove: strings(&drill.groups_to_remove),
            groups_removed: strings(&drill.groups_removed),
            groups_kept: strings(&drill.groups_kept),
            gaps: strings(&drill.gaps),
        }
    }
}

fn strings(names: &[StrBytes]) -> Vec<String> {
    names.iter().map(|name| name.to_string()).collect()
}

pub fn client_text(drill: &DescribedDrill) -> String {
    let why = drill.client_detail.as_str();
    match drill.client_result {
        ClientResult::Passed => {
            "joined a group, committed an offset, and wrote and aborted a transaction".to_owned()
        }
        ClientResult::Failed => format!("FAILED: {why}"),
        ClientResult::Running => "has not finished".to_owned(),
        ClientResult::NotTested => format!("not tested: {why}"),
    }
}

/// The topics, applications, users and groups, one in each line.
pub fn names_text(drill: &DescribedDrill) -> String {
    let applications = drill.applications.iter().map(|one| {
        let did = match (one.has_read, one.has_written) {
            (true, true) => "read and wrote",
            (true, false) => "read",
            (false, _) => "wrote",
        };
        format!("{}, client id '{}': {did}", one.principal.as_str(), one.client_id.as_str())
    });
    let mut applications = Vec::from_iter(applications);
    if applications.is_empty() {
        applications.push(if drill.gaps.is_empty() { "none" } else { "not known" }.to_owned());
    }
    let logins = drill.logins.iter().map(|one| match one.last_ms {
        ..0 => format!("{}: none that the brokers remember", one.principal.as_str()),
        at_ms => format!("{}: {}", one.principal.as_str(), common::words::rfc3339(at_ms)),
    });
    let tested = sections(vec![
        ("Topics", strings(&drill.topics)),
        ("Applications that read or wrote", applications),
        ("Last login of each user in a drill", logins.collect()),
    ]);
    [tested, refusals_text(drill), groups_text(drill)].concat()
}

/// Empty if the brokers are known to have refused nobody.
pub fn refusals_text(drill: &DescribedDrill) -> String {
    let lines = match &drill.refused_clients {
        Some(all) => all.iter().map(refusals::line).collect(),
        None => vec!["not known, because no broker has counted them".to_owned()],
    };
    sections(vec![("Refused clients", lines)])
}

/// Empty if the tests are known to have left no group.
pub fn groups_text(drill: &DescribedDrill) -> String {
    sections(vec![
        ("Test groups that the undo will remove", strings(&drill.groups_to_remove)),
        ("Test groups that the undo removed", strings(&drill.groups_removed)),
        ("Test groups that stay", strings(&drill.groups_kept)),
        ("The lists of this drill may be incomplete", strings(&drill.gaps)),
    ])
}

fn sections(all: Vec<(&str, Vec<String>)>) -> String {
    let mut text = String::new();
    for (title, items) in all.into_iter().filter(|(_, items)| !items.is_empty()) {
        text += &format!("{title}:\n");
        // A client chooses its id, and must not be able to add a line to a report.
        text.extend(
            items.iter().map(|item| format!("  {}\n", item.replace(common::words::is_invisible, "?"))),
        );
    }
    text
}

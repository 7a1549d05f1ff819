//! PURE: the permissions that the mirror's user lacks at the source, and the commands that grant them.

use common::names::{OFFSETS_TOPIC, is_valid_topic_name};
use common::security::acl::Operation;
use common::security::acl::wire::allows;
use common::words::{quoted, some_of};
use protocol::mirror::check_mirror_source::SourceSurvey;

use super::{Finding, Grade};

struct Missing<'a> {
    operation: Operation,
    /// As `kafka-acls` spells the operation.
    spelled: &'static str,
    topics: Vec<&'a str>,
    on_cluster: bool,
}

impl Missing<'_> {
    /// Nothing can be copied without such a permission on a topic.
    fn stops_copying(&self) -> bool {
        self.operation != Operation::Describe && !self.topics.is_empty()
    }
}

pub struct Rights<'a> {
    survey: &'a SourceSurvey,
    missing: Vec<Missing<'a>>,
}

impl Rights<'_> {
    pub fn of(survey: &SourceSurvey) -> Rights<'_> {
        let of_topics = |operation, spelled| {
            let denied =
                survey.topics.iter().filter(|topic| allows(topic.operations, operation) == Some(false));
            // A source that calls a topic `*` must not get a command that opens all topics.
            let topics =
                denied.map(|topic| topic.name.as_str()).filter(|name| is_valid_topic_name(name)).collect();
            Missing { operation, spelled, topics, on_cluster: false }
        };
        let for_groups = Missing {
            operation: Operation::Describe,
            spelled: "Describe",
            topics: Vec::from_iter(survey.hides_offsets_topic.then_some(OFFSETS_TOPIC)),
            on_cluster: allows(survey.cluster_operations, Operation::Describe) == Some(false),
        };
        let for_quotas = Missing {
            operation: Operation::DescribeConfigs,
            spelled: "DescribeConfigs",
            topics: Vec::new(),
            on_cluster: allows(survey.cluster_operations, Operation::DescribeConfigs) == Some(false),
        };
        let mut missing = vec![
            of_topics(Operation::Read, "Read"),
            of_topics(Operation::DescribeConfigs, "DescribeConfigs"),
            for_groups,
            for_quotas,
        ];
        missing.retain(|missing| missing.on_cluster || !missing.topics.is_empty());
        Rights { survey, missing }
    }

    pub fn finding(&self) -> Finding {
        let SourceSurvey { principal, topics, cluster_operations, .. } = self.survey;
        let told = self.missing.iter().map(|missing| {
            let places =
                missing.on_cluster.then_some("the cluster").into_iter().chain(missing.topics.clone());
            format!("{} on {}", missing.operation.name(), some_of(places))
        });
        let lacks = format!("{principal} may not {}", told.collect::<Vec<_>>().join("; "));
        let mut all = topics.iter().map(|topic| topic.operations).chain([*cluster_operations]);
        if self.missing.iter().any(Missing::stops_copying) {
            (Grade::Failed, lacks)
        } else if self.missing.iter().any(|missing| missing.operation == Operation::Describe) {
            (Grade::Warn, format!("{lacks}. So the mirror cannot tell whether it sees all groups"))
        } else if !self.missing.is_empty() {
            (Grade::Warn, format!("{lacks}. So the mirror cannot compare or copy quotas"))
        } else if all.any(|operations| allows(operations, Operation::Describe).is_none()) {
            (Grade::Unknown, format!("the source does not tell what {principal} may do"))
        } else if topics.is_empty() {
            (Grade::Ok, format!("{principal} may describe the cluster. No topic was checked"))
        } else {
            (
                Grade::Ok,
                format!("{principal} may describe the cluster, and read the topics and their configs"),
            )
        }
    }

    pub fn commands(&self, address: &str) -> Vec<String> {
        let login = if self.survey.is_secured { " --command-config admin.properties" } else { "" };
        let [address, principal] = [address, &self.survey.principal].map(quoted);
        let command = |missing: &Missing<'_>| {
            let mut command = format!(
                "kafka-acls.sh --bootstrap-server {address}{login} --add --allow-principal {principal} --operation {}",
                missing.spelled
            );
            command.extend(missing.topics.iter().flat_map(|topic| [" --topic ", *topic]));
            command.extend(missing.on_cluster.then_some(" --cluster"));
            command
        };
        self.missing.iter().map(command).collect()
    }
}

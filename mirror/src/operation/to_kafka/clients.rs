//! PURE: warns before a switchover of the clients that Kafka would not authenticate or authorize (ADR 154).

use common::metadata::record::ConfigResourceType;
use common::security::acl::{Acl, ResourceType};

use super::preview::Preview;
use super::{Answers, Homeward, Question, Turn, answer};
use crate::compatibility::access::clients::{Comparison, Side, before_return, indexed, scram_users};
use crate::compatibility::access::users::Topics;
use crate::reason::{Reason, ReasonCode};

impl Homeward<'_> {
    /// These clients get notes and do not stop the switchover, like the ACLs that are not carried over.
    pub(super) fn name_refused_clients(&self, answers: &Answers, preview: &mut Preview) -> Turn {
        let (rules, listed) = (self.rules(answers)?, answer(&answers.acls, || Question::Acls)?);
        let admissions = answer(&answers.admissions, || Question::Admissions)?;
        let configs = self
            .image
            .config(ConfigResourceType::Mirror, &self.operation.mirror)
            .cloned()
            .unwrap_or_default();
        let at_kafka = admissions.at_kafka.clone().with_answers(&configs);
        let acls_at_kafka = listed.as_ref().ok().map(|all| indexed(all.iter().cloned()));
        let (users, topics) =
            (scram_users(self.image), Topics::from_iter(self.topics().map(|it| it.name.clone())));
        let comparison = Comparison {
            from: Side {
                admission: &admissions.here,
                scram_users: Some(&users),
                acls: rules.policy.is_some().then_some(&self.image.acls),
            },
            to: Side {
                admission: &at_kafka,
                scram_users: admissions.scram_users_at_kafka.as_ref(),
                acls: acls_at_kafka.as_ref(),
            },
            topics: &topics,
            configs: &configs,
            mirror_principal: &rules.tools.principal,
            // The plan of the differences names each other ACL.
            is_carried: &|acl: &Acl| acl.resource_type != ResourceType::Cluster,
        };
        before_return(&comparison, &rules.tools).into_iter().for_each(|reason| preview.warn(reason));
        if admissions.scram_users_at_kafka.is_none() && !users.is_empty() {
            let what = "whether Kafka has the SCRAM users of Kagami, because it has not listed its users";
            preview.warn(Reason::new(ReasonCode::NotChecked, what));
        }
        if let Some(limits) = &admissions.limits {
            preview.warn(limits.clone());
        }
        Ok(())
    }
}

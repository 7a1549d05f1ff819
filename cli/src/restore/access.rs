//! Adds ACLs and quotas at the target, or prints the commands for them.

use common::metadata::quotas::{Entity, Quota};
use common::security::acl::Acl;
use common::words::flag;
use kagami_mirror::reason::CLUSTER_FLAGS;
use kagami_mirror::reason::acl_command;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::{AlterClientQuotasRequest, CreateAclsRequest};

use super::kafka::{Kafka, check, patiently};
use super::plan::Plan;
use crate::admin::text;
use crate::failure::Failure;
use crate::output;

/// Kafka's controller takes at most 10,000 changes in a request.
const ACLS_IN_A_REQUEST: usize = 5_000;

pub async fn add_acls(kafka: &Kafka, acls: &[Acl]) -> Result<(), Failure> {
    for some in acls.chunks(ACLS_IN_A_REQUEST) {
        let request = CreateAclsRequest::default().with_creations(some.iter().map(Acl::creation).collect());
        patiently(async || {
            let answer = kafka.ask(request.clone()).await?;
            for (acl, told) in some.iter().zip(&answer.results) {
                check(&format!("the ACL {acl}"), told.error_code, told.error_message.as_deref())?;
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn set_quota(kafka: &Kafka, entity: &Entity, quota: Quota, limit: f64) -> Result<(), Failure> {
    let parts = entity.parts().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.given().map(|name| text(name)))
    });
    let change = OpData::default().with_key(text(quota.key())).with_value(limit);
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(vec![change]);
    let answer = kafka.ask(AlterClientQuotasRequest::default().with_entries(vec![entry])).await?;
    let told = answer.entries.first().ok_or_else(|| Failure::not_told("a quota"))?;
    check("a quota", told.error_code, told.error_message.as_deref())
}

/// The ACLs come last, because they can lock this user out.
pub async fn add_last(kafka: &Kafka, plan: &Plan<'_>) -> Result<(), Failure> {
    if plan.adds_quotas {
        for ((entity, quota), limit) in &plan.backup.quotas {
            patiently(async || set_quota(kafka, entity, *quota, *limit).await).await?;
        }
    }
    if plan.adds_acls { add_acls(kafka, &plan.last_acls).await } else { Ok(()) }
}

pub fn commands(plan: &Plan<'_>) -> Vec<String> {
    let (flags, mut commands) = (&plan.target.flags, Vec::new());
    for acl in plan.last_acls.iter().filter(|_| !plan.adds_acls) {
        commands.extend(acl_command::command("add", acl).map(|line| line.replacen(CLUSTER_FLAGS, flags, 1)));
    }
    for ((entity, quota), limit) in plan.backup.quotas.iter().filter(|_| !plan.adds_quotas) {
        let parts = entity.parts().map(|(kind, name)| match name.given() {
            Some(name) => flag(&format!("--{kind}"), name),
            None => format!("--default-{kind}"),
        });
        let clients = Vec::from_iter(parts).join(" ");
        commands.push(format!("kagami quota set {flags} {clients} --config {}={limit}", quota.key()));
    }
    commands
}

pub fn print_commands(plan: &Plan<'_>) {
    let commands = commands(plan);
    if !commands.is_empty() {
        println!(
            "These commands add the source's ACLs and quotas. The first ACL on a resource can lock others out."
        );
        for command in commands {
            println!("  {}", output::next(command));
        }
        println!();
    }
}

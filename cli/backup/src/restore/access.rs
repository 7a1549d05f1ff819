//! Adds ACLs and quotas at the target and reads them back, or prints the commands for them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::output;
use common::metadata::quotas::{Entity, Quota};
use common::security::acl::{Acl, Acls, Filter, Operation, Origin, ResourceType, wire};
use common::words::flag;
use futures::future::try_join_all;
use kagami_mirror::reason::{CLUSTER_FLAGS, acl_command};
use protocol::ErrorCode;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, DescribeClientQuotasRequest,
};
use tokio::time::{Instant, sleep};

use super::account::{Account, Kind, Outcome};
use super::closing::on_resource;
use super::kafka::{Kafka, check, lasting};
use super::plan::Plan;
use super::survey;

/// Kafka's controller takes at most 10,000 changes in a request.
const IN_A_REQUEST: usize = 5_000;
/// A broker shows a change a moment after the controller has accepted it.
const SHOWING_TIME: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);
const PRINTED: &str = "the commands below add them";

/// The types of an entity with their names. `None` stands for the default.
type Parts = BTreeSet<(String, Option<String>)>;

fn parts_of(entity: &Entity) -> Parts {
    entity.parts().map(|(kind, name)| (kind.to_owned(), name.given().map(|name| name.to_string()))).collect()
}

fn flags_of(entity: &Entity) -> String {
    let parts = entity.parts().map(|(kind, name)| match name.given() {
        Some(name) => flag(&format!("--{kind}"), name),
        None => format!("--default-{kind}"),
    });
    Vec::from_iter(parts).join(" ")
}

pub fn quota_name((entity, quota): &(Entity, Quota)) -> String {
    format!("{} for {}", quota.key(), flags_of(entity))
}

/// As the broker at this address shows them, or any broker. The inner error is Kafka's code.
pub async fn list_acls(kafka: &Kafka, address: Option<&str>) -> Result<Result<Acls, ErrorCode>, Failure> {
    let (request, mut acls) = (Filter::default().listing(), Acls::default());
    let listing = match address {
        Some(address) => kafka.ask_at(address, request, 3).await?,
        None => kafka.ask(request).await?,
    };
    if lasting(check("the ACLs", listing.error_code, None))?.is_err() {
        return Ok(Err(ErrorCode::from_peer(listing.error_code)));
    }
    wire::listed(&listing).flatten().for_each(|listed| acls.set(listed.acl, Origin::operator()));
    Ok(Ok(acls))
}

/// Turns each success into a failure that `look` does not confirm in time.
async fn read_back(
    kafka: &Kafka,
    results: &mut [Result<(), String>],
    look: impl AsyncFn() -> Result<Vec<bool>, Failure>,
) -> Result<(), Failure> {
    let until = Instant::now() + SHOWING_TIME;
    while results.iter().any(Result::is_ok) {
        let shown = kafka.patiently(async || look().await).await?;
        let mut unseen =
            results.iter_mut().zip(shown).filter(|(result, is_shown)| result.is_ok() && !is_shown).peekable();
        if unseen.peek().is_none() {
            break;
        }
        if Instant::now() > until {
            unseen.for_each(|(result, _)| {
                *result = Err("Kafka has accepted it, and does not show it".to_owned())
            });
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// One result for each ACL.
pub async fn add_acls(kafka: &Kafka, acls: &[&Acl]) -> Result<Vec<Result<(), String>>, Failure> {
    let mut results = Vec::new();
    for some in acls.chunks(IN_A_REQUEST) {
        let request =
            CreateAclsRequest::default().with_creations(some.iter().map(|acl| acl.creation()).collect());
        let adding = async || {
            let answers = kafka.ask(request.clone()).await?.results;
            let result = |index: usize| {
                let told = answers.get(index).ok_or_else(|| Failure::not_told("an ACL"))?;
                check("Kafka answers", told.error_code, told.error_message.as_deref())
            };
            (0..some.len()).map(|index| lasting(result(index))).collect::<Result<Vec<_>, _>>()
        };
        results.extend(kafka.patiently(adding).await?);
    }
    let look = async || shown_everywhere(kafka, acls, true).await;
    read_back(kafka, &mut results, look).await.map(|()| results)
}

/// For each ACL, whether all brokers have it, or whether none has it.
async fn shown_everywhere(kafka: &Kafka, acls: &[&Acl], is_wanted: bool) -> Result<Vec<bool>, Failure> {
    let brokers = kafka.brokers().await?;
    let listings = try_join_all(brokers.iter().map(|address| list_acls(kafka, Some(address)))).await?;
    // The new ACLs can lock this user out. That shows that they are in force.
    let is_shown =
        |acl: &&Acl| listings.iter().flatten().all(|listed| listed.origin(acl).is_some() == is_wanted);
    Ok(acls.iter().map(is_shown).collect())
}

pub async fn remove_acls(kafka: &Kafka, acls: &[&Acl]) -> Result<(), Failure> {
    for some in acls.chunks(IN_A_REQUEST) {
        let filters = some.iter().map(|acl| Filter::exactly(acl).deletion());
        let request = DeleteAclsRequest::default().with_filters(filters.collect());
        let removing = async || {
            let answers = kafka.ask(request.clone()).await?.filter_results;
            answers
                .iter()
                .try_for_each(|told| check("Kafka answers", told.error_code, told.error_message.as_deref()))
        };
        kafka.patiently(removing).await?;
    }
    let mut results = vec![Ok(()); acls.len()];
    read_back(kafka, &mut results, async || shown_everywhere(kafka, acls, false).await).await?;
    results.into_iter().collect::<Result<(), _>>().map_err(|_| Failure::refused("Kafka still shows it"))
}

/// Adds the ACLs that come before the first record, and checks that this user still gets into the topics.
pub async fn close_topics(kafka: &Kafka, plan: &Plan<'_>, account: &mut Account) -> Result<(), Failure> {
    let first = Vec::from_iter(plan.acls.lent.iter().chain(&plan.acls.first));
    for (acl, result) in first.iter().zip(Box::pin(add_acls(kafka, &first)).await?) {
        result.map_err(|why| {
            Failure::refused(format!("the ACL {acl}: {why}. To go on without ACLs, add --no-acls"))
        })?;
    }
    plan.acls.first.iter().for_each(|acl| account.settle(Kind::Acl, &acl.to_string(), Outcome::Restored));
    let names = BTreeSet::from_iter(first.iter().map(|acl| &*acl.name));
    for (name, told) in names.iter().zip(try_join_all(names.iter().map(|name| kafka.topic(name))).await?) {
        if survey::lacking(&told.topic).iter().any(|operation| *operation != Operation::Delete) {
            return Err(Failure::refused(format!(
                "the ACLs of {name} lock this user out, because Kafka knows it by another name than its client file \
                 shows. Allow it ALL on the topics, or add --no-acls"
            )));
        }
    }
    Ok(())
}

/// For a restore that ends before its first record.
pub async fn reopen_topics(kafka: &Kafka, plan: &Plan<'_>) -> Result<(), Failure> {
    Box::pin(remove_acls(kafka, &Vec::from_iter(plan.acls.lent.iter().chain(&plan.acls.first)))).await
}

/// Removes the stand-ins, and the `lent` ACLs of all runs. One stays if it is the source's too, or if nothing else keeps
/// its topic closed.
async fn take_back(kafka: &Kafka, plan: &Plan<'_>, lent: &[Acl]) -> Result<(), Failure> {
    if lent.is_empty() && plan.acls.stand_ins.is_empty() {
        return Ok(());
    }
    let listed = kafka.patiently(async || list_acls(kafka, None).await).await?;
    let mut listed = listed.map_err(|code| Failure::refused(code.name()))?;
    let is_of_source = |acl: &Acl| {
        let saved = plan.backup.topics.iter().find(|saved| *saved.new_name == *acl.name);
        let name = saved
            .filter(|_| acl.resource_type == ResourceType::Topic)
            .map_or(&*acl.name, |saved| &saved.name);
        let at_point = on_resource(&plan.backup.acls, acl.resource_type, name);
        at_point.iter().any(|it| Acl { name: acl.name.clone(), pattern: acl.pattern, ..it.clone() } == *acl)
    };
    let mut due = Vec::new();
    for acl in plan.acls.stand_ins.iter().chain(lent.iter().filter(|acl| !is_of_source(acl))) {
        if listed.origin(acl).is_some() && on_resource(&listed, acl.resource_type, &acl.name).len() > 1 {
            listed.remove(acl);
            due.push(acl);
        }
    }
    Box::pin(remove_acls(kafka, &due)).await
}

/// False: one of them is missing.
async fn add_and_settle(kafka: &Kafka, acls: &[&Acl], account: &mut Account) -> Result<bool, Failure> {
    let results =
        lasting(Box::pin(add_acls(kafka, acls)).await)?.unwrap_or_else(|why| vec![Err(why); acls.len()]);
    let has_all = results.iter().all(Result::is_ok);
    for (acl, result) in acls.iter().zip(results) {
        account.settle(Kind::Acl, &acl.to_string(), outcome_of(result));
    }
    Ok(has_all)
}

/// They all have one key, because a request names an entity only once, and Kafka refuses an entity as a whole.
async fn set_quotas(
    kafka: &Kafka,
    key: &str,
    limits: &[(Parts, f64)],
) -> Result<Vec<Result<(), String>>, Failure> {
    let entry = |(parts, limit): &(Parts, f64)| {
        let part = |(kind, name): &(String, Option<String>)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
        };
        let change = OpData::default().with_key(text(key)).with_value(*limit);
        EntryData::default().with_entity(parts.iter().map(part).collect()).with_ops(vec![change])
    };
    let request = AlterClientQuotasRequest::default().with_entries(limits.iter().map(entry).collect());
    let setting = async || {
        let mut answers = HashMap::new();
        for told in kafka.ask(request.clone()).await?.entries {
            let parts = told
                .entity
                .iter()
                .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
            answers.insert(
                Parts::from_iter(parts),
                check("Kafka answers", told.error_code, told.error_message.as_deref()),
            );
        }
        let result =
            |parts: &Parts| answers.get(parts).cloned().unwrap_or_else(|| Err(Failure::not_told("a quota")));
        limits.iter().map(|(parts, _)| lasting(result(parts))).collect::<Result<Vec<_>, _>>()
    };
    let mut results = kafka.patiently(setting).await?;
    let look = async || {
        let (listing, mut shown) = (kafka.ask(DescribeClientQuotasRequest::default()).await?, HashMap::new());
        for told in listing.entries.unwrap_or_default() {
            let parts = told
                .entity
                .iter()
                .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
            shown.insert(
                Parts::from_iter(parts),
                told.values.iter().find(|it| it.key.as_str() == key).map(|it| it.value),
            );
        }
        // Kafka rounds the rates of bytes.
        let is_shown = |(parts, limit): &(Parts, f64)| {
            shown.get(parts).copied().flatten().is_some_and(|it| (it - limit).abs() < 1.0)
        };
        Ok(limits.iter().map(is_shown).collect())
    };
    read_back(kafka, &mut results, look).await.map(|()| results)
}

fn outcome_of(result: Result<(), String>) -> Outcome {
    result.map_or_else(
        |why| Outcome::Missing(format!("{why}. Remove the cause, and repeat the command")),
        |()| Outcome::Restored,
    )
}

/// This user keeps its access for as long as a repetition may need it.
pub async fn restore(
    kafka: &Kafka,
    plan: &Plan<'_>,
    lent: &[Acl],
    account: &mut Account,
) -> Result<(), Failure> {
    let (quotas, printed) = (&plan.backup.quotas, Outcome::LeftToOperator(PRINTED.to_owned()));
    quotas.keys().for_each(|quota| account.settle(Kind::Quota, &quota_name(quota), printed.clone()));
    for key in BTreeSet::from_iter(quotas.keys().filter(|_| plan.adds_quotas).map(|(_, quota)| quota.key())) {
        for some in
            Vec::from_iter(quotas.iter().filter(|((_, quota), _)| quota.key() == key)).chunks(IN_A_REQUEST)
        {
            let limits = Vec::from_iter(some.iter().map(|((entity, _), limit)| (parts_of(entity), **limit)));
            let results = lasting(Box::pin(set_quotas(kafka, key, &limits)).await)?;
            for ((quota, _), result) in
                some.iter().zip(results.unwrap_or_else(|why| vec![Err(why); some.len()]))
            {
                account.settle(Kind::Quota, &quota_name(quota), outcome_of(result));
            }
        }
    }
    let waiting = Outcome::Missing("it waits for the rest of the restore".to_owned());
    plan.acls.very_last.iter().for_each(|acl| account.settle(Kind::Acl, &acl.to_string(), waiting.clone()));
    plan.acls.printed.iter().for_each(|acl| account.settle(Kind::Acl, &acl.to_string(), printed.clone()));
    let (of_cluster, of_others): (Vec<&Acl>, Vec<&Acl>) =
        plan.acls.very_last.iter().partition(|acl| acl.resource_type == ResourceType::Cluster);
    // Without them, only a repetition would lack a permission.
    _ = lasting(Box::pin(add_acls(kafka, &Vec::from_iter(&plan.acls.lent_last))).await)?;
    if !add_and_settle(kafka, &Vec::from_iter(&plan.acls.last), account).await?
        || !account.lacks_only_acls()
        || !add_and_settle(kafka, &of_others, account).await?
    {
        return Ok(());
    }
    match lasting(Box::pin(take_back(kafka, plan, lent)).await)? {
        Ok(()) => _ = add_and_settle(kafka, &of_cluster, account).await?,
        Err(why) => account.settle(Kind::Acl, "of this user, which must go", outcome_of(Err(why))),
    }
    Ok(())
}

pub fn commands(plan: &Plan<'_>) -> Vec<String> {
    let (flags, mut commands) = (&plan.target.flags, Vec::new());
    for acl in &plan.acls.printed {
        commands.extend(acl_command::command("add", acl).map(|line| line.replacen(CLUSTER_FLAGS, flags, 1)));
    }
    for ((entity, quota), limit) in plan.backup.quotas.iter().filter(|_| !plan.adds_quotas) {
        commands.push(format!(
            "kagami quota set {flags} {} --config {}={limit}",
            flags_of(entity),
            quota.key()
        ));
    }
    commands
}

pub fn print_commands(plan: &Plan<'_>) {
    let commands = commands(plan);
    if !commands.is_empty() {
        println!(
            "These commands add the source's ACLs and quotas, as a user with ALTER and ALTER_CONFIGS on the cluster.\n\
             The first ACL on a resource can lock others out."
        );
        for command in commands {
            println!("  {}", output::next(command));
        }
        println!();
    }
}

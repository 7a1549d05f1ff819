//! `kagami acl`: lists, adds and removes ACLs. Unlike Kafka's tool, this command knows the resource type MIRROR and the
//! origin of each ACL: whether an operator has created it, or a mirror has copied it.

use std::sync::Arc;

use clap::{ArgGroup, Args, Subcommand};
use cli_support::acl_rows::{COLUMNS, Row, cells};
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use cli_support::target::{AnyTarget, also_as_resource};
use common::names::is_valid_topic_name;
use common::security::acl::{
    Acl, CLUSTER_NAME, Filter, Host, NameFilter, Operation, Pattern, Permission, ResourceType, WILDCARD, wire,
};
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use serde_json::{Value, json};

/// So many ACLs of the greatest length fit into one request.
const ACLS_AT_ONCE: usize = 1_000;

#[derive(Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations on a resource.
    #[command(mut_arg("cluster", also_as_resource), after_help = examples!(
        "kagami acl add --cluster berlin --principal User:shop --topic orders --operation read,write",
        "kagami acl add --cluster berlin --principal User:mirror --cluster --operation describe",
    ))]
    Add {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        choice: Choice,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    /// Show ACLs. An option that is left out means any value.
    #[command(mut_arg("cluster", also_as_resource), after_help = examples!(
        "kagami acl list --cluster berlin",
        "kagami acl list --cluster berlin --topic orders --effective",
    ))]
    List {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        choice: Choice,
        /// Also show the ACLs that hold for the resource through a prefix or through *.
        #[arg(long, conflicts_with = "pattern")]
        effective: bool,
    },
    /// Delete the ACLs that `list` shows for the same options.
    #[command(mut_arg("cluster", also_as_resource), after_help = examples!(
        "kagami acl remove --cluster berlin --principal User:shop --dry-run",
        "kagami acl remove --cluster berlin --principal User:shop --topic orders",
    ))]
    Remove {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        choice: Choice,
        /// Delete all that matches, also DENY and prefixed ACLs. Needed without a resource and a principal.
        #[arg(long)]
        all: bool,
        /// Only show what would be deleted.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Args)]
#[command(group = ArgGroup::new("resource"))]
pub struct Choice {
    /// A topic. The name * stands for all resources of a type.
    #[arg(long, group = "resource", value_name = "NAME")]
    topic: Option<String>,
    /// A group of consumers.
    #[arg(long, group = "resource", value_name = "NAME")]
    group: Option<String>,
    /// A transactional id.
    #[arg(long, group = "resource", value_name = "NAME")]
    transactional_id: Option<String>,
    /// A mirror.
    #[arg(long, group = "resource", value_name = "NAME")]
    mirror: Option<String>,
    /// The SCRAM credentials of a user, as User:NAME. With READ on them, a mirror of another cluster may copy them.
    #[arg(long, group = "resource", value_name = "PRINCIPAL")]
    user_principal: Option<String>,
    #[arg(skip)]
    cluster: bool,
    /// literal or prefixed. The default of `add` is literal.
    #[arg(long)]
    pattern: Option<Pattern>,
    /// User:NAME, or User:* for everybody.
    #[arg(long)]
    principal: Option<String>,
    /// The client's address, or a network such as 10.0.0.0/8. The default of `add` is *.
    #[arg(long)]
    host: Option<String>,
    /// For example read,write or describe-configs or all.
    #[arg(long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// allow or deny. The default of `add` is allow.
    #[arg(long)]
    permission: Option<Permission>,
}

impl Choice {
    fn at(self, target: &AnyTarget) -> Result<Choice, Failure> {
        let cluster = target.common.has_cluster_as_resource();
        if cluster && self.resource().is_some() {
            return Err(Failure::usage("--cluster without a name cannot be used with another resource"));
        }
        Ok(Choice { cluster, ..self })
    }

    fn resource(&self) -> Option<(ResourceType, Arc<str>)> {
        let named = [
            (ResourceType::Topic, self.topic.as_deref()),
            (ResourceType::Group, self.group.as_deref()),
            (ResourceType::TransactionalId, self.transactional_id.as_deref()),
            (ResourceType::Mirror, self.mirror.as_deref()),
            (ResourceType::User, self.user_principal.as_deref()),
            (ResourceType::Cluster, self.cluster.then_some(CLUSTER_NAME)),
        ];
        named.into_iter().find_map(|(kind, name)| Some((kind, name?.into())))
    }

    /// The cluster would accept more. This command also refuses ACLs that can never have an effect.
    fn acls(&self) -> Result<Vec<Acl>, Failure> {
        let (Some((resource_type, name)), Some(principal), [_, ..]) =
            (self.resource(), &self.principal, &self.operation[..])
        else {
            return Err(Failure::usage(
                "give --principal, --operation and a resource, such as --topic or --cluster",
            ));
        };
        if !principal.starts_with("User:") || principal.contains(",User:") || principal.contains(";User:") {
            return Err(Failure::usage("--principal: give one principal as User:NAME, with a capital U"));
        }
        let is_wildcard = &*name == WILDCARD && self.pattern != Some(Pattern::Prefixed);
        if resource_type == ResourceType::Topic && !is_wildcard && !is_valid_topic_name(&name) {
            return Err(Failure::usage(
                "--topic: no topic can have this name. Give one name, or * alone, or a prefix with --pattern prefixed",
            ));
        }
        if resource_type == ResourceType::User && !is_wildcard && !name.starts_with("User:") {
            return Err(Failure::usage("--user-principal: give User:NAME, or * for all users"));
        }
        let host = Host::new(self.host.as_deref().unwrap_or(WILDCARD));
        if host.contains_nobody() {
            return Err(Failure::usage(
                "--host: give an address or a network; names of machines are not resolved",
            ));
        }
        let acl = |&operation: &Operation| {
            if operation != Operation::All && !resource_type.operations().contains(&operation) {
                let known: Vec<&str> = resource_type.operations().iter().map(|known| known.name()).collect();
                return Err(Failure::usage(format!(
                    "--operation: a {} has only {}",
                    resource_type.name(),
                    known.join(", ")
                )));
            }
            let acl = Acl {
                resource_type,
                name: name.clone(),
                pattern: self.pattern.unwrap_or(Pattern::Literal),
                principal: principal.as_str().into(),
                host: host.clone(),
                operation,
                permission: self.permission.unwrap_or(Permission::Allow),
            };
            acl.check().map(|()| acl).map_err(|error| Failure::usage(error.to_string()))
        };
        self.operation.iter().map(acl).collect()
    }

    /// An operator who takes a user's rights away does not expect that the user gains a right, or that other topics
    /// change.
    fn check_removal(&self, rows: &[Row]) -> Result<(), Failure> {
        if self.permission.is_none() && rows.iter().any(|(acl, _)| acl.permission == Permission::Deny) {
            return Err(Failure::usage(
                "nothing was deleted: a DENY matches, and without the DENY a client may gain permissions. \
                 Add --permission allow or --permission deny",
            ));
        }
        let has_prefix = rows.iter().any(|(acl, _)| acl.pattern == Pattern::Prefixed);
        if has_prefix && self.pattern.is_none() && self.resource().is_some() {
            return Err(Failure::usage(
                "nothing was deleted: a prefixed ACL matches, which also holds for other names. \
                 Add --pattern literal or --pattern prefixed",
            ));
        }
        Ok(())
    }

    async fn find(&self, session: &mut Session, names: NameFilter) -> Result<Vec<Row>, Failure> {
        let (resource_type, name) = self.resource().unzip();
        let filter = Filter {
            resource_type,
            name,
            pattern: self.pattern.map_or(names, NameFilter::Exact),
            principal: self.principal.as_deref().map(Arc::from),
            host: self.host.as_deref().map(Arc::from),
            operation: None,
            permission: self.permission,
        };
        let response = session.call(wire::listing_with_origins(&filter)).await?;
        Failure::check("ACLs", response.error_code, response.error_message.as_deref())?;
        let mut rows = Vec::new();
        for listed in wire::listed(&response) {
            let listed = listed
                .map_err(|error| Failure::refused(format!("the cluster has an unknown ACL: {error}")))?;
            if self.operation.is_empty() || self.operation.contains(&listed.acl.operation) {
                rows.push((listed.acl, listed.origin.map(str::to_owned)));
            }
        }
        rows.sort();
        Ok(rows)
    }
}

fn as_value(rows: &[Row]) -> Value {
    rows.iter().map(|row| COLUMNS.into_iter().zip(cells(row)).collect::<Value>()).collect()
}

fn print_rows(rows: &[Row]) {
    let shown = |cell: Option<&str>| cell.unwrap_or("-").replace(char::is_control, "?");
    output::print_table(&COLUMNS, rows.iter().map(|row| cells(row).map(shown).collect()).collect());
}

pub async fn run(command: AclCommand) -> Result<(), Failure> {
    match command {
        AclCommand::Add { target, choice, dry_run } => add(&target, &choice.at(&target)?, dry_run).await,
        AclCommand::List { target, choice, effective } => {
            let choice = choice.at(&target)?;
            if effective && choice.resource().is_none() {
                return Err(Failure::usage("--effective needs a resource, such as --topic"));
            }
            let names = if effective { NameFilter::Match } else { NameFilter::Any };
            let rows = choice.find(&mut target.session()?, names).await?;
            if output::is_json() {
                return output::print_json(&as_value(&rows));
            }
            print_rows(&rows);
            Ok(())
        }
        AclCommand::Remove { target, choice, all, dry_run } => {
            let choice = choice.at(&target)?;
            if !all && choice.resource().is_none() && choice.principal.is_none() {
                return Err(Failure::usage("give a resource or --principal, or say --all"));
            }
            remove(&target, &choice, all, dry_run).await
        }
    }
}

async fn add(target: &AnyTarget, choice: &Choice, dry_run: bool) -> Result<(), Failure> {
    let acls = choice.acls()?;
    let rows: Vec<Row> = acls.iter().map(|acl| (acl.clone(), None)).collect();
    if dry_run {
        let mut session = target.session()?;
        cli_support::dry_run::require_alter(&mut session, false).await?;
        // A cluster that checks no rights refuses this question, as it would refuse the ACLs.
        choice.find(&mut session, NameFilter::Any).await?;
        print_rows(&rows);
        return cli_support::dry_run::done(
            "These ACLs would be added.",
            json!({ "would_add": as_value(&rows) }),
        );
    }
    create(&mut target.session()?, &acls, |acl| println!("Added: {acl}")).await?;
    output::fields(json!({ "added": as_value(&rows) }));
    Ok(())
}

pub async fn create(session: &mut Session, acls: &[Acl], on_added: impl Fn(&Acl)) -> Result<(), Failure> {
    for some in acls.chunks(ACLS_AT_ONCE) {
        let request = CreateAclsRequest::default().with_creations(some.iter().map(Acl::creation).collect());
        let response = session.change("ACLs", request).await?.response;
        for (index, acl) in some.iter().enumerate() {
            let result = response.results.get(index).ok_or_else(|| Failure::not_told(&acl.to_string()))?;
            Failure::check(&acl.to_string(), result.error_code, result.error_message.as_deref())?;
            on_added(acl);
        }
    }
    Ok(())
}

pub async fn delete(session: &mut Session, acls: &[&Acl]) -> Result<(), Failure> {
    for some in acls.chunks(ACLS_AT_ONCE) {
        let filters = some.iter().map(|acl| Filter::exactly(acl).deletion()).collect();
        let response =
            session.change("ACLs", DeleteAclsRequest::default().with_filters(filters)).await?.response;
        for (index, acl) in some.iter().enumerate() {
            let result =
                response.filter_results.get(index).ok_or_else(|| Failure::not_told(&acl.to_string()))?;
            Failure::check(&acl.to_string(), result.error_code, result.error_message.as_deref())?;
        }
    }
    Ok(())
}

/// Deletes exactly the ACLs that it shows: an ACL that somebody creates meanwhile stays.
async fn remove(target: &AnyTarget, choice: &Choice, all: bool, dry_run: bool) -> Result<(), Failure> {
    let mut session = target.session()?;
    let rows = choice.find(&mut session, NameFilter::Any).await?;
    if rows.is_empty() {
        return Err(Failure::refused("no ACL matches: see `kagami acl list`"));
    }
    print_rows(&rows);
    if rows.iter().any(|(_, origin)| origin.as_ref().is_some_and(|origin| origin.contains("mirror "))) {
        eprintln!("kagami: a running mirror copies its ACLs again: delete them at the source too");
    }
    if !all {
        choice.check_removal(&rows)?;
    }
    if dry_run {
        cli_support::dry_run::require_alter(&mut session, false).await?;
        return output::done("Dry run: nothing was deleted.", json!({ "would_delete": as_value(&rows) }));
    }
    // If the command fails half way, no client has gained a right.
    let mut acls: Vec<&Acl> = rows.iter().map(|(acl, _)| acl).collect();
    acls.sort_by_key(|acl| acl.permission == Permission::Deny);
    delete(&mut session, &acls).await?;
    output::done(&format!("Deleted: {}.", rows.len()), json!({ "deleted": as_value(&rows) }))
}

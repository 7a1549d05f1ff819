//! `kagami quota`: the client quotas of a cluster. All verbs also work at Apache Kafka.

use std::net::IpAddr;

use clap::{Args, Subcommand};
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::target::{AnyTarget, ServerTarget};
use cli_support::{dry_run, output};
use common::metadata::quotas::{Entity, Name, Quota};
use common::words;
use protocol::StrBytes;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use serde_json::{Value, json};

const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

#[derive(Subcommand)]
pub enum QuotaCommand {
    /// List the quotas. An option that is left out means any value.
    #[command(after_help = examples!(
        "kagami quota list --cluster berlin",
        "kagami quota list --cluster berlin --user shop",
    ))]
    List {
        #[command(flatten)]
        target: ServerTarget,
        #[command(flatten)]
        clients: Clients,
    },
    /// Show the quotas that are set for exactly these clients. Exit code 1 if there are none.
    #[command(after_help = examples!(
        "kagami quota describe --cluster berlin --user shop",
        "kagami quota describe --cluster berlin --user shop --default-client-id",
    ))]
    Describe {
        #[command(flatten)]
        target: ServerTarget,
        #[command(flatten)]
        clients: Clients,
    },
    /// Set quotas. The other quotas of these clients stay.
    #[command(after_help = examples!(
        "kagami quota set --cluster berlin --user shop --config producer_byte_rate=1048576",
        "kagami quota set --cluster berlin --default-ip --config connection_creation_rate=100",
    ))]
    Set {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        clients: Clients,
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate, or for an address
        /// connection_creation_rate. May be repeated.
        #[arg(long = "config", value_name = "KEY=VALUE", required = true, value_parser = setting)]
        configs: Vec<(Quota, f64)>,
        #[arg(long, help = dry_run::HELP)]
        dry_run: bool,
    },
    /// Delete quotas of exactly these clients.
    #[command(after_help = examples!(
        "kagami quota delete --cluster berlin --user shop",
        "kagami quota delete --cluster berlin --client-id billing --config producer_byte_rate",
    ))]
    Delete {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        clients: Clients,
        /// Only this quota, such as producer_byte_rate. May be repeated.
        #[arg(long = "config", value_name = "KEY", value_parser = quota)]
        configs: Vec<Quota>,
        #[arg(long, help = dry_run::HELP)]
        dry_run: bool,
    },
}

#[derive(Args)]
pub struct Clients {
    /// A user, without User: before the name.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Each user who has no quota of its own.
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// The address of a client. It cannot be combined with a user or a client id.
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
    /// Each address that has no quota of its own.
    #[arg(long, conflicts_with = "ip")]
    default_ip: bool,
}

impl Clients {
    fn filter(&self) -> Result<Entity, Failure> {
        let name = |given: Option<&str>, is_default: bool| {
            (is_default || given.is_some()).then(|| Name::from_wire(given))
        };
        let entity = Entity {
            user: name(self.user.as_deref(), self.default_user),
            client_id: name(self.client_id.as_deref(), self.default_client_id),
            ip: self.ip.map(Name::of_address).or(name(None, self.default_ip)),
        };
        if entity.ip.is_some() && entity.parts().count() > 1 {
            return Err(Failure::usage("an address cannot be combined with a user or a client id"));
        }
        Ok(entity)
    }

    fn entity(&self) -> Result<Entity, Failure> {
        Some(self.filter()?).filter(|entity| entity.parts().count() > 0).ok_or_else(|| {
            Failure::usage("give --user, --client-id or --ip, or a default such as --default-user")
        })
    }
}

fn quota(key: &str) -> Result<Quota, String> {
    let known = Quota::ALL.into_iter().find(|quota| quota.key() == key);
    known.ok_or_else(|| format!("allowed are {}", Quota::ALL.map(Quota::key).join(", ")))
}

fn setting(text: &str) -> Result<(Quota, f64), String> {
    let (key, value) = text.split_once('=').ok_or("give KEY=VALUE")?;
    let value = value.parse::<f64>().ok().filter(|value| value.is_finite() && *value > 0.0);
    Ok((quota(key)?, value.ok_or("the value must be a number above 0, without a unit")?))
}

/// The key stays a text, because Apache Kafka may get quotas that Kagami does not know.
struct Row {
    entity: Entity,
    key: String,
    /// `None`: a controller deletes the quota, and cannot tell its value.
    value: Option<f64>,
}

fn as_value(rows: &[Row]) -> Value {
    let one = |row: &Row| {
        let parts = row.entity.parts().map(|(kind, name)| (kind, name.given().map(|name| &**name)));
        json!({ "entity": parts.collect::<Value>(), "key": row.key, "value": row.value })
    };
    rows.iter().map(one).collect()
}

fn print_rows(rows: &[Row]) {
    let shown = |part: &Option<Name>| match part {
        None => "-".to_owned(),
        Some(Name::Default) => "<default>".to_owned(),
        Some(Name::Given(name)) => name.replace(char::is_control, "?"),
    };
    let cells = |Row { entity, key, value }: &Row| {
        let value = value.map_or_else(|| "-".to_owned(), |value| value.to_string());
        vec![shown(&entity.user), shown(&entity.client_id), shown(&entity.ip), key.clone(), value]
    };
    output::print_table(&["user", "client id", "ip", "quota", "value"], rows.iter().map(cells).collect());
}

fn show(rows: &[Row]) -> Result<(), Failure> {
    if output::is_json() {
        return output::print_json(&as_value(rows));
    }
    print_rows(rows);
    Ok(())
}

fn on_wire(name: &Name) -> Option<StrBytes> {
    name.given().map(|name| name.to_string().into())
}

/// With `strict`, an entity has no parts beside those of the filter.
async fn find(session: &mut Session, filter: &Entity, strict: bool) -> Result<Vec<Row>, Failure> {
    let components = filter.parts().map(|(kind, name)| {
        let match_type = if name.given().is_some() { MATCH_NAME } else { MATCH_DEFAULT };
        let mut component =
            ComponentData::default().with_entity_type(kind.into()).with_match_type(match_type);
        component._match = on_wire(name);
        component
    });
    let request =
        DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(strict);
    let response = session.call(request).await?;
    Failure::check("quotas", response.error_code, response.error_message.as_deref())?;
    let mut rows = Vec::new();
    for entry in response.entries.iter().flatten() {
        let mut entity = Entity::default();
        for part in &entry.entity {
            let place = match part.entity_type.as_str() {
                Entity::USER => &mut entity.user,
                Entity::CLIENT_ID => &mut entity.client_id,
                Entity::IP => &mut entity.ip,
                other => {
                    return Err(Failure::refused(format!("the cluster has a quota for an unknown {other}")));
                }
            };
            *place = Some(Name::from_wire(part.entity_name.as_deref()));
        }
        for limit in &entry.values {
            rows.push(Row { entity: entity.clone(), key: limit.key.to_string(), value: Some(limit.value) });
        }
    }
    rows.sort_by(|one, other| (&one.entity, &one.key).cmp(&(&other.entity, &other.key)));
    Ok(rows)
}

fn require_some(rows: Vec<Row>) -> Result<Vec<Row>, Failure> {
    if rows.is_empty() {
        return Err(Failure::refused(
            "no such quota is set for exactly these clients: see `kagami quota list`",
        ));
    }
    Ok(rows)
}

pub async fn run(command: QuotaCommand) -> Result<(), Failure> {
    match command {
        QuotaCommand::List { target, clients } => {
            let filter = clients.filter()?;
            show(&find(&mut target.session()?, &filter, false).await?)
        }
        QuotaCommand::Describe { target, clients } => {
            let entity = clients.entity()?;
            show(&require_some(find(&mut target.session()?, &entity, true).await?)?)
        }
        QuotaCommand::Set { target, clients, configs, dry_run } => {
            let entity = clients.entity()?;
            let row = |&(quota, value): &(Quota, f64)| Row {
                entity: entity.clone(),
                key: quota.key().into(),
                value: Some(value),
            };
            let rows = Vec::from_iter(configs.iter().map(row));
            alter(&mut target.session()?, &entity, &rows, false, dry_run).await
        }
        QuotaCommand::Delete { target, clients, configs, dry_run } => {
            let entity = clients.entity()?;
            let mut session = target.session()?;
            let mut rows = match session.are_controllers() {
                true => {
                    let fits = |quota: &Quota| (*quota == Quota::Connections) == entity.ip.is_some();
                    let row =
                        |quota: Quota| Row { entity: entity.clone(), key: quota.key().into(), value: None };
                    Quota::ALL.into_iter().filter(fits).map(row).collect()
                }
                false => find(&mut session, &entity, true).await?,
            };
            rows.retain(|row| configs.is_empty() || configs.iter().any(|quota| quota.key() == row.key));
            alter(&mut session, &entity, &require_some(rows)?, true, dry_run).await
        }
    }
}

async fn alter(
    session: &mut Session,
    entity: &Entity,
    rows: &[Row],
    remove: bool,
    validate_only: bool,
) -> Result<(), Failure> {
    let parts = entity.parts().map(|(kind, name)| {
        EntityData::default().with_entity_type(kind.into()).with_entity_name(on_wire(name))
    });
    let op = |row: &Row| {
        OpData::default()
            .with_key(row.key.clone().into())
            .with_value(row.value.unwrap_or(0.0))
            .with_remove(remove)
    };
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(rows.iter().map(op).collect());
    let request =
        AlterClientQuotasRequest::default().with_entries(vec![entry]).with_validate_only(validate_only);
    let response = session.change("quotas", request).await?.response;
    let result = response.entries.first().ok_or_else(|| Failure::not_told("quotas"))?;
    Failure::check("quotas", result.error_code, result.error_message.as_deref())?;
    print_rows(rows);
    let (count, fields) = (words::count(rows.len(), "quota"), json!({ "quotas": as_value(rows) }));
    match (validate_only, remove) {
        (true, true) => dry_run::done(&format!("{count} would be deleted."), fields),
        (true, false) => dry_run::done(&format!("{count} would be set."), fields),
        (false, true) => output::done(&format!("Deleted {count}."), fields),
        (false, false) => output::done(&format!("Set {count}."), fields),
    }
}

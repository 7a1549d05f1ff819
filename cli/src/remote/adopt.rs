//! `kagami remote adopt`.

use clap::Args;
use common::ids::OwnerId;
use common::restore::adoption_value;
use protocol::ErrorCode;
use protocol::restore::{AdoptOwnerRequest, AdoptOwnerResponse};
use serde_json::json;

use super::{advised, points_command, timeout_ms};
use crate::failure::Failure;
use crate::session::Session;
use crate::target::ServerTarget;
use crate::terminal::Consent;
use crate::words::{bytes, count, duration_ms};
use crate::{dry_run, output};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami remote adopt --cluster berlin --owner q1Sh-9_ISia_zwGINzRvyQ --dry-run",
    "kagami remote adopt --cluster berlin --owner q1Sh-9_ISia_zwGINzRvyQ",
))]
pub struct Arguments {
    #[command(flatten)]
    target: ServerTarget,
    /// The earlier owner, from `kagami remote points`.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    owner: String,
    #[command(flatten)]
    consent: Consent,
}

pub async fn run(Arguments { target, owner, consent }: Arguments) -> Result<(), Failure> {
    let id = OwnerId::parse(&owner);
    let id = id
        .ok_or_else(|| Failure::usage("--owner: give the 22 characters that `kagami remote points` shows"))?;
    consent.require()?;
    let mut session = target.session()?;
    let preview = ask(&mut session, id, true).await?;
    show(id, &preview, session.site().name());
    output::fields(json!({ "adoption": adoption_value(id, &preview) }));
    if consent.dry_run {
        return dry_run::done(&format!("Owner {id} would be adopted."), json!({}));
    }
    consent.ask(&mut session, ("the owner's id", &owner), (), async |_: &mut Session, ()| Ok(())).await?;
    session.renew();
    let told = ask(&mut session, id, false).await.map_err(session.open_end())?;
    let line = if told.was_adopted {
        format!("Owner {id} was adopted already.")
    } else {
        format!("Adopted owner {id}.")
    };
    let told = AdoptOwnerResponse { unnamed: preview.unnamed, ..told };
    output::done(&line, json!({ "adoption": adoption_value(id, &told) }))
}

async fn ask(session: &mut Session, id: OwnerId, validate_only: bool) -> Result<AdoptOwnerResponse, Failure> {
    let timeout_ms = timeout_ms(session);
    let told = session.call(AdoptOwnerRequest { owner: id.0, validate_only, timeout_ms }).await?;
    let checked = Failure::check(&format!("owner {id}"), told.error_code, told.error_message.as_deref());
    checked.map_err(|refusal| match ErrorCode::from_peer(told.error_code) {
        ErrorCode::ResourceNotFound => advised(refusal, "To see the owners", points_command(session, None)),
        _ => refusal,
    })?;
    Ok(told)
}

fn show(id: OwnerId, told: &AdoptOwnerResponse, cluster: &str) {
    let window = duration_ms(told.window_ms);
    println!("{window} after the adoption, the sweep of {cluster} also covers the folder of owner {id}.");
    let unnamed = told.unnamed.as_ref().map_or_else(
        || "not counted".to_owned(),
        |unnamed| {
            let bound = if unnamed.is_complete { "" } else { "at least " };
            format!(
                "{bound}{}, {}",
                count(unnamed.objects, "object"),
                bytes(unnamed.size_bytes.unsigned_abs())
            )
        },
    );
    println!(
        "It keeps the objects that this cluster's logs and restore points use, and deletes the others.\n"
    );
    println!("  Used by no log   {unnamed}\n");
    println!("Another cluster that still has this owner stops uploading, and loses the deleted records.");
}

//! `kagami remote adopt`: lets the sweep clean the folder of an earlier owner. A cluster gets a new owner when its
//! controllers are recovered or restored, and the old folder's unused objects would otherwise stay.

use clap::Args;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use cli_support::terminal::Consent;
use cli_support::{dry_run, output};
use common::adoption::loss_sentences;
use common::ids::OwnerId;
use common::restore::adoption_value;
use common::words::{bytes, count, duration_ms};
use protocol::ErrorCode;
use protocol::restore::{AdoptOwnerRequest, AdoptOwnerResponse};
use serde_json::json;

use super::{advised, points_command, timeout_ms};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami remote adopt --cluster berlin --owner q1Sh-9_ISia_zwGINzRvyQ --dry-run",
    "kagami remote adopt --cluster berlin --owner q1Sh-9_ISia_zwGINzRvyQ",
))]
pub struct Arguments {
    #[command(flatten)]
    target: ServerTarget,
    /// The earlier owner, from `kagami remote points`. With the present owner, the command writes a lost object `owner`
    /// again.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    owner: String,
    /// Go on although the sweep will delete records that no log of this cluster has. --yes does not imply this.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    consent: Consent,
}

struct Previewed(AdoptOwnerResponse);

impl AtStake for Previewed {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for records in self.0.loss.iter().flat_map(|loss| loss_sentences(loss)) {
            stakes.fact(format!("the sweep would also delete {records}"));
        }
        stakes
    }
}

pub async fn run(Arguments { target, owner, accept_loss, consent }: Arguments) -> Result<(), Failure> {
    let id = OwnerId::parse(&owner);
    let id = id
        .ok_or_else(|| Failure::usage("--owner: give the 22 characters that `kagami remote points` shows"))?;
    consent.require()?;
    let mut session = target.session()?;
    let request =
        AdoptOwnerRequest { owner: id.0, validate_only: true, timeout_ms: 0, accepts_loss: accept_loss };
    let preview = ask(&mut session, request.clone()).await?;
    show(id, &preview, session.site().name());
    output::fields(json!({ "adoption": adoption_value(id, &preview) }));
    if consent.dry_run {
        let line = match (preview.writes_owner_object, preview.is_present_owner) {
            (true, _) => "The object `owner` would be written again.".to_owned(),
            (false, true) => "These records would be given up.".to_owned(),
            (false, false) => format!("Owner {id} would be adopted."),
        };
        return dry_run::done(&line, json!({}));
    }
    let again = request.clone();
    let look_again = async move |session: &mut Session, _| ask(session, again).await.map(Previewed);
    let Previewed(preview) =
        consent.ask(&mut session, ("the owner's id", &owner), Previewed(preview), look_again).await?;
    session.renew();
    let request = AdoptOwnerRequest { validate_only: false, ..request };
    let told = ask(&mut session, request).await.map_err(session.open_end())?;
    let line = match (told.writes_owner_object, told.was_adopted) {
        (true, _) => format!("Wrote the object `owner` of {id} again. The brokers go on by themselves."),
        (false, _) if told.is_present_owner => "Gave these records up. The sweep deletes them.".to_owned(),
        (false, true) => format!("Owner {id} was adopted already."),
        (false, false) => format!("Adopted owner {id}."),
    };
    let told = AdoptOwnerResponse { unnamed: preview.unnamed, ..told };
    output::done(&line, json!({ "adoption": adoption_value(id, &told) }))
}

async fn ask(session: &mut Session, request: AdoptOwnerRequest) -> Result<AdoptOwnerResponse, Failure> {
    let (id, timeout_ms) = (OwnerId(request.owner), timeout_ms(session));
    let told = session.call(AdoptOwnerRequest { timeout_ms, ..request }).await?;
    let checked = Failure::check(&format!("owner {id}"), told.error_code, told.error_message.as_deref());
    checked.map_err(|refusal| match ErrorCode::from_peer(told.error_code) {
        ErrorCode::ResourceNotFound => advised(refusal, "To see the owners", points_command(session, None)),
        _ => refusal,
    })?;
    Ok(told)
}

fn show(id: OwnerId, told: &AdoptOwnerResponse, cluster: &str) {
    if told.writes_owner_object {
        println!(
            "The object `owner` of {id} is missing or damaged, so {cluster} neither uploads nor evicts."
        );
        println!("This command writes that object again, and deletes nothing.");
    } else if !told.is_present_owner {
        show_folder(id, told, cluster);
    }
    match told.loss.as_deref().map(loss_sentences) {
        None => println!("This broker is too old to look for records that only these objects have."),
        Some(lost) if lost.is_empty() => {}
        Some(lost) => {
            println!(
                "\nNo log of {cluster} has these records in the bucket, and the sweep will delete them:"
            );
            lost.iter().for_each(|records| println!("  {records}"));
        }
    }
}

fn show_folder(id: OwnerId, told: &AdoptOwnerResponse, cluster: &str) {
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

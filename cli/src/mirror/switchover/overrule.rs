//! `unfence --force` without a fence: this cluster is production again, although another site has notified it of a
//! failover, or although it was rebuilt from a restore point. The cluster decides (ADR 89, ADR 134).

use cli_support::admin::history::Command;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use cli_support::terminal::Consent;
use common::words;
use kagami_mirror::sides::role::naming::Naming;
use kagami_report::status::synchronous::unsync;
use protocol::mirror::alter_fence::ListedFence;
use protocol::mirror::roles::{DescribedRole, Role, RoleAction};
use protocol::mirror::synchronous::SyncMode;
use protocol::mirror::{AlterSiteRoleRequest, DescribeMirrorsRequest};
use serde_json::json;

pub struct Overruling<'a> {
    pub mirror: Option<&'a str>,
    /// The fences that stay. Their pairs refuse writes, so they must not become production.
    pub standing: &'a [ListedFence],
    pub force: bool,
    pub despite_failover: bool,
    pub consent: &'a Consent,
}

pub(super) async fn roles(session: &mut Session) -> Result<Vec<DescribedRole>, Failure> {
    let ask_brokers = session.site().addresses().are_controllers;
    let request = DescribeMirrorsRequest { summary_only: true, ask_brokers, ..Default::default() };
    let response = Box::pin(session.call(request)).await?;
    let of_brokers =
        response.cluster.into_iter().flat_map(|cluster| cluster.brokers).find_map(|broker| broker.site);
    Ok(response.site.or(of_brokers).unwrap_or_default().roles)
}

impl Overruling<'_> {
    async fn send(&self, session: &mut Session, mirror: &str, validate_only: bool) -> Result<(), Failure> {
        let request = AlterSiteRoleRequest {
            action: RoleAction::Overrule,
            mirror_name: text(mirror),
            despite_failover: self.despite_failover,
            validate_only,
            command: Command::new("unfence").note(),
            ..Default::default()
        };
        let what = format!("mirror {mirror}");
        let response = Box::pin(session.change(&what, request)).await?.response;
        Failure::check(&what, response.error_code, response.error_message.as_deref())
    }

    /// Each role with the name by which the cluster finds it.
    async fn chosen(&self, session: &mut Session) -> Result<Vec<(DescribedRole, String)>, Failure> {
        let roles = roles(session).await?;
        let naming = Naming::described(&roles);
        let (mut chosen, mut standbys) = (Vec::new(), Vec::new());
        for role in &roles {
            let is_fenced = self.standing.iter().any(|ListedFence { fence, .. }| {
                naming.owns_fence(role.into(), &fence.peer_cluster_id, &fence.mirror_name)
            });
            if is_fenced || self.mirror.is_some_and(|name| !naming.is_meant(role.into(), name)) {
                continue;
            }
            let named = (role.clone(), naming.name_for(role.into()).to_owned());
            if role.role == Role::Superseded || !role.rival_cluster_id.is_empty() || role.is_unaffirmed {
                chosen.push(named);
            } else if self.force && self.mirror.is_some() && role.role == Role::Standby {
                standbys.push(named);
            }
        }
        // The cluster accepts a standby only if it has no copy left that a failover could take.
        for (role, name) in standbys {
            if chosen.is_empty() && self.send(session, &name, true).await.is_ok() {
                chosen.push((role, name));
            }
        }
        Ok(chosen)
    }

    /// False: no role was overruled, and none would be.
    pub async fn run(&self, session: &mut Session) -> Result<bool, Failure> {
        let (here, flags) = (session.site().name().to_owned(), session.site().flags());
        let chosen = Box::pin(self.chosen(session)).await?;
        for (role, mirror) in &chosen {
            let peer = role.peer_cluster_id.as_str();
            let mut condition = "that cluster is lost, or was a clone";
            match role.role {
                Role::Production if role.rival_cluster_id.is_empty() => {
                    condition = "the lost cluster has stopped, and no other site has taken over";
                    println!(
                        "{here} was rebuilt from a restore point in which it was production for mirror {mirror}."
                    );
                    println!("  It does not know whether another site has taken over since.");
                }
                Role::Superseded => {
                    println!("Cluster {peer} has told {here} that it has taken over mirror {mirror}.")
                }
                Role::Standby => println!("{here} is the standby for mirror {mirror}, but copies nothing."),
                Role::Production => {
                    println!(
                        "Cluster {} also claims production for mirror {mirror}.",
                        role.rival_cluster_id.as_str()
                    );
                }
            }
            if !self.force {
                let forced =
                    format!("kagami mirror unfence {flags} --mirror {} --force", words::quoted(mirror));
                println!("  Only if {condition}: {}", output::next(forced));
            }
        }
        if chosen.is_empty() || !self.force {
            return Ok(false);
        }
        println!(
            "  Afterwards {here} is production, and opens its bootstrap listener. Keep the clients away from the other cluster."
        );
        if !self.consent.dry_run {
            self.consent
                .ask(session, ("this cluster's name", &here), (), async |_: &mut Session, ()| Ok(()))
                .await?;
        }
        for (_, mirror) in &chosen {
            session.renew();
            Box::pin(self.send(session, mirror, self.consent.dry_run)).await?;
        }
        if self.consent.dry_run {
            println!("Nothing was changed.");
            return Ok(true);
        }
        let names = Vec::from_iter(chosen.into_iter().map(|(_, mirror)| mirror));
        println!("{here} is production for mirror {} again.", words::some_of(&names));
        output::fields(json!({ "overruled": names }));
        session.renew();
        let told = session.call(DescribeMirrorsRequest { summary_only: true, ..Default::default() }).await;
        for hold in told.iter().flat_map(|told| &told.holds) {
            let is_meant = names.iter().any(|name| name.as_bytes() == hold.mirror_name.as_bytes());
            if is_meant && hold.mode == SyncMode::Strict && hold.lift < 0 {
                let lift = output::next(format!("kagami {} --dry-run", unsync(hold, &flags, true)));
                println!(
                    "Writes with acks=all still wait for the strict copy. If its cluster is lost, run: {lift}"
                );
            }
        }
        Ok(true)
    }
}

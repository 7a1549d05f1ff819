//! Version 0.4.0 merges two pairs of mirrors. After the upgrade the status fails, and its commands part them.

use anyhow::{Context, Result};

use super::upgrade::old_programs;
use crate::dance::teams::{Company, Interface, Listener, Move, Team};
use crate::sites::{BERLIN, PARIS};

pub async fn the_status_parts_pairs_that_the_last_release_has_merged() -> Result<()> {
    for goes_home in [false, true] {
        Box::pin(merge_and_part(goes_home)).await.with_context(|| format!("goes home: {goes_home}"))?;
    }
    Ok(())
}

async fn merge_and_part(goes_home: bool) -> Result<()> {
    let shop = Team { name: "shop", mirror: "shop", home: 0, is_strict: false, listener: Listener::ByName };
    let pay = Team { name: "pay", mirror: "pay", is_strict: true, ..shop };
    let old = old_programs()?;
    let mut company = Company::start_at_level(&[shop, pay], 4, Some(old.clone())).await?;
    company.check().await?;
    company.sites.set_command(Some(old.join("kagami")));
    let switchovers = [(BERLIN, PARIS, "shop"), (BERLIN, PARIS, "pay"), (PARIS, BERLIN, "shop")];
    for (copy, source, mirror) in &switchovers[..2 + usize::from(goes_home)] {
        let line = format!("mirror switchover --cluster {copy} --from {source} --mirror {mirror}");
        company.sites.run_until(&line, |told| told.code == 0).await?;
    }
    company.sites.set_command(None);
    let standby = usize::from(goes_home);
    company.production.fill(1 - standby);
    company.clusters.iter_mut().for_each(|cluster| cluster.set_programs(None));
    company.restart().await?;
    for site in [PARIS, BERLIN] {
        company.sites.run_until(&format!("quorum upgrade --cluster {site}"), |told| told.code == 0).await?;
    }
    company.follow_remedy(standby, "mirror failover").await?;
    company.follow_remedy(standby, if goes_home { "mirror add" } else { "mirror failback" }).await?;
    company.check().await?;
    for team in [1, 0] {
        company.carry_out(Move::Switchover, team, Interface::Command).await?;
        company.check().await.with_context(|| format!("after the switchover of team {team}"))?;
    }
    Ok(())
}

//! `--bootstrap-controller`: the active controller asks the brokers, so the command needs no way to them.

use common::client::Staggered;
use protocol::StrBytes;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::cluster_report::{BrokerReport, ClusterReport};

use super::{Asked, LEAD, Observer, Seen, check, now_ms};
use crate::status::cluster::{Disk, Node, Partitions, Program, Role};
use crate::status::mirror::Told;

impl Observer {
    pub(super) async fn see_through_controllers(&self) -> Asked<Seen> {
        let mut tries = Staggered::new(LEAD, self.limit / 4);
        for address in &self.addresses {
            tries.push(self.follow_to_active(address.clone()));
        }
        let (entry, report) = tries.first_success().await.ok_or("no address is known")??;
        let brokers = report.brokers.into_iter().map(|broker| node(broker, report.metadata_level)).collect();
        let (voters, fences) = tokio::join!(self.voters(&entry), self.fences(&entry));
        let partitions = Some(Partitions {
            all: usize::try_from(report.partitions).unwrap_or(0).max(report.without_leader.len()),
            without_leader: texts(&report.without_leader),
            small_isr: texts(&report.small_isr),
        });
        Ok(Seen { entry, cluster_id: report.cluster_id.to_string(), brokers, voters, partitions, fences })
    }

    async fn follow_to_active(&self, mut address: String) -> Asked<(String, ClusterReport)> {
        let request = DescribeMirrorsRequest { ask_brokers: true, summary_only: true, ..Default::default() };
        let mut answer = self.ask(&address, request.clone()).await?.unwrap_or_default();
        if let Some(active) = answer.cluster.as_ref().and_then(|report| report.active_address.as_deref()) {
            address = active.to_owned();
            answer = self.ask(&address, request).await?.unwrap_or_default();
        }
        if let Some(refusal) = answer.mirrors.first() {
            check(&address, refusal.error_code, refusal.error_message.as_deref())?;
        }
        let not_told = || format!("{address} is a broker or an older controller, so use --bootstrap-server");
        let report = answer.cluster.ok_or_else(not_told)?;
        Ok((address, report))
    }
}

fn texts(names: &[StrBytes]) -> Vec<String> {
    names.iter().map(|name| name.to_string()).collect()
}

fn node(report: BrokerReport, level: i16) -> (Node, Vec<Told>) {
    let disks = report.disks.iter().map(|disk| Disk {
        path: disk.path.to_string(),
        is_online: disk.is_online,
        size_bytes: u64::try_from(disk.total_bytes).ok(),
        free_bytes: u64::try_from(disk.usable_bytes).ok(),
    });
    let (broker, at_ms) = (report.broker_id, now_ms());
    let node = Node {
        trouble: report.trouble.as_deref().map(str::to_owned),
        program: Program {
            version: report.version.as_deref().map(str::to_owned),
            level: Some(level).filter(|level| *level >= 0),
            highest_level: Some(report.highest_metadata_level).filter(|level| *level >= 0),
            certificate_ends_ms: None,
        },
        disks: disks.collect(),
        failing_coordinator_partitions: report.failing_coordinator_partitions.as_deref().map(texts),
        log_damage: report.log_damage.iter().map(crate::verdict::sentence).collect(),
        login_trouble: report.login_trouble.as_deref().map(str::to_owned),
        holds: report.holds,
        is_fenced: report.is_fenced,
        ..Node::new(broker, Role::Broker, report.address.to_string())
    };
    (node, report.mirrors.into_iter().map(|mirror| Told { broker, at_ms, mirror }).collect())
}

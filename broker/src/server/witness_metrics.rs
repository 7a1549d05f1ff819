//! The metrics of automatic failover, at the standby and at the source: whether the standby would take over now, and
//! whether the brokers reach the *witness*, the bucket that decides which site goes on.

use common::metadata::MetadataImage;
use common::process::telemetry::Page;
use kagami_mirror::synchronous::arming::mode_name;
use protocol::mirror::arming::{ArmingState, StandBack};

use super::hold_metrics::labels;
use crate::api::BrokerContext;
use crate::api::mirror::witness_status::{of_source, of_standby};

pub(super) fn write(page: &mut Page<'_>, broker: &BrokerContext, image: &MetadataImage) {
    let (mirrors, holds) = (image.mirrors.keys(), image.synchronous.holds.values());
    let standbys = Vec::from_iter(
        mirrors.filter_map(|name| Some((&**name, of_standby(&broker.mirroring, image, name, false)?))),
    );
    let sources =
        Vec::from_iter(holds.filter_map(|hold| Some((labels(hold), of_source(broker, image, hold, false)?))));

    let help =
        "1 if this standby's automatic failover is armed, else 0. NaN except at the mirror's coordinator";
    let mut samples = page.gauge("mirror_failover_armed", help);
    for (mirror, arming) in &standbys {
        let value = match arming.state {
            ArmingState::NotKnown => f64::NAN,
            state => f64::from(state == ArmingState::Armed),
        };
        samples.add(&[("mirror", mirror), ("mode", mode_name(arming.only_observes))], value);
    }
    let help = "1 if this broker can use the witness, else 0. At the standby, copy_cluster_id is empty";
    let mut samples = page.gauge("mirror_witness_up", help);
    for (mirror, arming) in &standbys {
        let is_up = arming.contact.as_ref().map(|contact| f64::from(contact.trouble.is_none()));
        samples.add(&[("mirror", mirror), ("copy_cluster_id", "")], is_up);
    }
    for (labels, watch) in &sources {
        samples.add(labels, f64::from(watch.contact.trouble.is_none()));
    }
    let help = "1 if the source has been unable to use the witness for 30 s, else 0. Both sites report it";
    let mut samples = page.gauge("mirror_source_without_witness", help);
    for (mirror, arming) in &standbys {
        samples
            .add(&[("mirror", mirror), ("copy_cluster_id", "")], f64::from(arming.has_source_lost_witness));
    }
    for (labels, watch) in &sources {
        samples.add(labels, f64::from(watch.has_lost_witness));
    }
    let help = "1 while this broker sends clients away because its standby may have taken over, else 0";
    let mut samples = page.gauge("mirror_standing_back", help);
    for (labels, watch) in &sources {
        samples.add(labels, f64::from(watch.stand_back != StandBack::No));
    }
}

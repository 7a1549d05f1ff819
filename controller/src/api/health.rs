//! The part of ReportMirror in which a broker reports full disks, and brokers or sources that it cannot reach. The
//! controller decides from it which brokers are impaired, so that other replicas take over (ADR 96).

use std::sync::Arc;

use common::ids::{BrokerId, DirectoryId};
use protocol::proto::controller::report_mirror_request::Health;
use tonic::Status;

use super::{ApiContext, uuid};
use crate::control::ControllerResult;
use crate::control::broker::{Sender, check_broker_epoch};
use crate::control::health::HealthReport;

pub async fn take_report(context: &ApiContext, sender: Sender, told: Health) -> Result<(), Status> {
    let full = told.full_directories.iter().map(|bytes| uuid(bytes).map(DirectoryId));
    let mut report = HealthReport {
        full_directories: full.collect::<Result<_, Status>>()?,
        silent_brokers: told.silent_brokers.into_iter().map(BrokerId).collect(),
        silent_sources: told.silent_sources.into_iter().map(Arc::from).collect(),
        answering_sources: told.answering_sources.into_iter().map(Arc::from).collect(),
        lag_time_max_ms: told.lag_time_max_ms,
    };
    let written = context.controller.write("health report", move |op| {
        check_broker_epoch(op.image, sender)?;
        // These lists can enter the log, so they hold only what exists, and each entry once.
        let own = op.image.brokers.get(&sender.broker_id).into_iter().flat_map(|broker| &broker.directories);
        report.full_directories = own.filter(|id| report.full_directories.contains(id)).copied().collect();
        let mirrors = op.image.mirrors.keys();
        report.silent_sources =
            mirrors.filter(|name| report.silent_sources.contains(name)).cloned().collect();
        op.health.take(sender, report, op.now_ms);
        Ok(ControllerResult::new(op.health.decide(op.image, op.now_ms), ()))
    });
    // The next report comes in half a second.
    let _ = written.await;
    Ok(())
}

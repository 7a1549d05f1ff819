//! Only in debug builds: the fault point `status.ignore@CODE` drops the brokers' reasons with that code. The mishap
//! test uses it to show that it would notice the loss of a check.

use common::process::fault;
use futures::FutureExt;
use kagami_report::status::report::ClusterReport;

pub fn drop_from(report: &mut ClusterReport) {
    let of_mirrors = report.mirrors.values_mut().flatten().filter_map(|told| told.mirror.readiness.as_mut());
    let of_nodes = report.nodes.iter_mut().flat_map(|node| {
        let of_tier = node.tier.as_mut().map(|tier| &mut tier.reasons);
        of_tier.into_iter().chain([&mut node.log_damage])
    });
    for reasons in of_mirrors.chain(of_nodes) {
        // A point that holds is not ready at once.
        reasons.retain(|reason| fault::point("status.ignore", reason.code.as_str()).now_or_never().is_some());
    }
}

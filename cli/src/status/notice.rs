//! PURE: what `kagami status` says about a switchover that has not ended.

use protocol::mirror::alter_fence::{FenceStage, ListedFence};

use crate::words;

pub struct Notice {
    pub text: String,
    pub needs_person: bool,
    /// Each command with its purpose.
    pub next: Vec<(String, String)>,
}

/// `here` is the name of the cluster that has listed the fence, or its addresses.
pub fn notice(listed: &ListedFence, here: &str) -> Notice {
    let fence = &listed.fence;
    let (peer, topics) = (fence.peer_name.as_str(), words::count(listed.topics.len(), "topic"));
    let (since, until) = (words::rfc3339(fence.since_ms), || words::rfc3339(fence.until_ms));
    let mirror = words::quoted(&fence.mirror_name);
    let again = |copy: &str, source: &str| {
        let command = format!(
            "kagami mirror switchover {} --from {} --mirror {mirror}",
            target(copy),
            words::quoted(source)
        );
        // Each client that may alter a mirror can choose the name of the peer.
        let doubt = if peer.contains(':') { ". First make sure that this address is yours" } else { "" };
        (command, format!("ends the switchover; with --cancel, the source stays the source{doubt}"))
    };
    let (text, next) = match fence.stage {
        FenceStage::Closing | FenceStage::Closed => (
            format!(
                "SWITCHOVER to {peer}: writes to {topics} wait since {since}. The fence lifts itself at {}.",
                until()
            ),
            vec![],
        ),
        FenceStage::Permanent => {
            let unfence = format!("kagami mirror unfence {} --mirror {mirror} --dry-run", target(here));
            let text = format!(
                "SWITCHOVER to {peer} has not ended: {here} refuses writes to {topics} since {since}. If that \
                 lasts, run the switchover again."
            );
            (text, vec![again(peer, here), (unfence, format!("if {peer} is lost"))])
        }
        FenceStage::Expected => {
            let text = format!(
                "SWITCHOVER from {peer} has not ended: since {since}, both clusters may refuse writes to {topics}. If \
                 that lasts, run the switchover again."
            );
            (text, vec![again(here, peer)])
        }
        FenceStage::Moved => {
            (format!("Until {}, clients of {topics} are told to move to {peer}.", until()), vec![])
        }
    };
    Notice { text, needs_person: fence.stage != FenceStage::Moved, next }
}

fn target(cluster: &str) -> String {
    let flag = if cluster.contains(':') { "--bootstrap-server" } else { "--cluster" };
    format!("{flag} {}", words::quoted(cluster))
}

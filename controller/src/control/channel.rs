//! PURE: which node may make which call on the quorum's channel. If a call has no rule, no node may make it.

use common::ids::{BrokerId, Fingerprint};
use common::metadata::{MetadataImage, MetadataRecord};
use common::network::grpc::Peer;
use common::security::node_name::NodeName;
use protocol::error_code::ErrorCode;

use super::ControlError;
use super::result::refuse;

/// The nodes that may make a call. The call's handler also compares the node id in the message with the certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Controllers,
    Brokers,
    RegisteredBrokers,
    ControllersAndRegisteredBrokers,
    AllNodes,
}

fn rule(path: &str) -> Option<Rule> {
    Some(match path.strip_prefix("/kagami.")?.split_once('/')? {
        (
            "raft.Raft",
            "Probe" | "PreVote" | "Vote" | "StreamAppend" | "InstallSnapshot" | "TransferLeader" | "Announce",
        )
        | ("controller.Relay", "Ask") => Rule::Controllers,
        ("controller.Controller", "RegisterBroker") => Rule::Brokers,
        (
            "controller.Controller",
            "Heartbeat"
            | "AlterPartition"
            | "AssignReplicasToDirs"
            | "ReportLogEnds"
            | "Forward"
            | "ProposeMirror"
            | "ProposeTier"
            | "ReportMirror",
        ) => Rule::RegisteredBrokers,
        ("metadata.Metadata", "Subscribe") | ("controller.Controller", "AskToStop") => {
            Rule::ControllersAndRegisteredBrokers
        }
        // A broker asks this before it registers with a controller that its file does not name.
        ("controller.Peers", "Identify") => Rule::AllNodes,
        _ => return None,
    })
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("this controller does not know the call")]
    NoRule,
    #[error("{0}")]
    NoNode(String),
    #[error("{0} may not make this call")]
    Role(NodeName),
    #[error("this controller knows no registration of broker {0}")]
    NotRegistered(BrokerId),
    #[error(
        "broker {0} was unregistered, so the key of its certificate is barred. To bring the broker back, give it a \
         certificate with a new key"
    )]
    Barred(BrokerId),
}

/// Refuses a peer that may make no call at all, now or later.
pub fn check_peer(image: &MetadataImage, peer: &Peer) -> Result<(), Denial> {
    match peer {
        Peer::Refused(reason) => Err(Denial::NoNode(reason.to_string())),
        Peer::Certified { name: NodeName::Broker(id), key }
            if image.broker_keys.is_barred(BrokerId(*id), *key) =>
        {
            Err(Denial::Barred(BrokerId(*id)))
        }
        Peer::Certified { .. } | Peer::Plaintext => Ok(()),
    }
}

/// `path` is the path of the gRPC call.
pub fn check_call(image: &MetadataImage, peer: &Peer, path: &str) -> Result<(), Denial> {
    check_peer(image, peer)?;
    let rule = rule(path).ok_or(Denial::NoRule)?;
    let &Peer::Certified { name, .. } = peer else { return Ok(()) };
    match (name, rule) {
        (_, Rule::AllNodes)
        | (NodeName::Controller(_), Rule::Controllers | Rule::ControllersAndRegisteredBrokers)
        | (NodeName::Broker(_), Rule::Brokers) => Ok(()),
        (NodeName::Broker(id), Rule::RegisteredBrokers | Rule::ControllersAndRegisteredBrokers) => {
            let id = BrokerId(id);
            if image.brokers.contains_key(&id) { Ok(()) } else { Err(Denial::NotRegistered(id)) }
        }
        _ => Err(Denial::Role(name)),
    }
}

/// The record of a key that a broker shows for the first time. A barred key is refused here again, because the record
/// that bars the key may not be committed yet.
pub fn note_key(
    image: &MetadataImage,
    broker_id: BrokerId,
    key: Option<Fingerprint>,
) -> Result<Option<MetadataRecord>, ControlError> {
    let Some(key) = key else { return Ok(None) };
    if image.broker_keys.is_barred(broker_id, key) {
        return refuse(ErrorCode::ClusterAuthorizationFailed, Denial::Barred(broker_id).to_string());
    }
    let is_new = !image.broker_keys.in_use(broker_id).contains(&key);
    Ok(is_new.then_some(MetadataRecord::BrokerKey { broker_id, key, barred: false }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The paths of all calls in the files that define the services.
    fn all_calls() -> Vec<String> {
        let mut calls = Vec::new();
        for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/proto")).unwrap() {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            let (mut package, mut service) = ("", "");
            for line in text.lines() {
                match line.trim().split([' ', '(', ';']).collect::<Vec<_>>()[..] {
                    ["package", name, ..] => package = name,
                    ["service", name, ..] => service = name,
                    ["rpc", name, ..] => calls.push(format!("/{package}.{service}/{name}")),
                    _ => {}
                }
            }
        }
        calls
    }

    fn allowed(peer: &Peer) -> Vec<String> {
        let mut calls = all_calls();
        calls.retain(|path| check_call(&MetadataImage::default(), peer, path).is_ok());
        calls
    }

    #[test]
    fn every_call_has_a_rule_and_other_paths_are_closed() {
        assert_eq!(allowed(&Peer::Plaintext), all_calls());
        for path in
            ["", "/", "/kagami.raft.Raft/", "/kagami.raft.Raft/Vote/", "/kagami.controller.Peers/Vote"]
        {
            assert_eq!(check_call(&MetadataImage::default(), &Peer::Plaintext, path), Err(Denial::NoRule));
        }
    }

    #[test]
    fn each_peer_may_make_only_the_calls_of_its_role() {
        let certified = |name| Peer::Certified { name, key: Fingerprint::ZERO };
        assert!(allowed(&Peer::Refused("no certificate".into())).is_empty());
        assert_eq!(
            allowed(&certified(NodeName::Broker(7))),
            ["/kagami.controller.Controller/RegisterBroker", "/kagami.controller.Peers/Identify"]
        );
        let mut others = all_calls();
        others.retain(|path| {
            !path.starts_with("/kagami.controller.Controller/") || path.ends_with("/AskToStop")
        });
        assert_eq!(allowed(&certified(NodeName::Controller(101))), others);
    }
}

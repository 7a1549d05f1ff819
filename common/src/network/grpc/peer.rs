//! PURE: the identity of the peer on a connection of the quorum's channel.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
use tonic::Status;
use uuid::Uuid;

use crate::ids::Fingerprint;
use crate::security::node_name::{NameError, NodeName};
use crate::security::tls::{Certificate, MappingRules};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// The mode allows plaintext, so the node believes the identity that the peer claims.
    Plaintext,
    Certified {
        name: NodeName,
        key: Fingerprint,
    },
    /// The peer may make no call, for this reason.
    Refused(Arc<str>),
}

impl Peer {
    pub fn key(&self) -> Option<Fingerprint> {
        match self {
            Peer::Certified { key, .. } => Some(*key),
            Peer::Plaintext | Peer::Refused(_) => None,
        }
    }

    /// Refuses a message in which the peer claims to be another node.
    pub fn check_is(&self, claimed: NodeName) -> Result<(), Status> {
        match self {
            Peer::Certified { name, .. } if *name != claimed => Err(Status::unauthenticated(format!(
                "the certificate names {name}, and the call names {claimed}"
            ))),
            Peer::Refused(reason) => Err(Status::unauthenticated(reason.to_string())),
            Peer::Certified { .. } | Peer::Plaintext => Ok(()),
        }
    }
}

/// How certificates name the nodes of a cluster.
#[derive(Debug)]
pub struct Naming {
    pub cluster_id: String,
    /// With rules only the subject counts, because the CA may not check who asks for which URI.
    pub rules: Option<MappingRules>,
}

impl Naming {
    pub fn name(&self, certificate: &Certificate) -> Result<NodeName, NameError> {
        let Some(rules) = &self.rules else {
            return NodeName::from_uris(certificate.uris(), &self.cluster_id);
        };
        let name = rules.apply(&certificate.subject).and_then(|name| NodeName::parse(&name));
        name.ok_or_else(|| NameError::NotMapped(certificate.subject.clone()))
    }

    /// `der` is a certificate that the handshake has checked.
    pub fn identify(&self, der: &[u8]) -> Result<(NodeName, Fingerprint), NameError> {
        let name = self.name(&Certificate::parse(der).ok_or(NameError::Missing)?)?;
        Ok((name, fingerprint(der).ok_or(NameError::Missing)?))
    }
}

/// Of the key and not of the certificate: a thief can change the bytes of a signature, and the signature stays valid.
fn fingerprint(der: &[u8]) -> Option<Fingerprint> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let hash = digest(&SHA256, certificate.public_key().raw);
    Some(Fingerprint(Uuid::from_bytes(*hash.as_ref().first_chunk()?)))
}

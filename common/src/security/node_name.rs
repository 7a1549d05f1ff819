//! PURE: the node that a certificate names on the quorum's channel.

use std::fmt;

/// With this text begins the alternative name of a node's certificate.
pub const URI_SCHEME: &str = "kagami://";

/// A node of this cluster. The text form is `broker-7` or `controller-101`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeName {
    Broker(i32),
    Controller(i32),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error(
        "the certificate names no node. Make a certificate with `kagami certificate node`, or add the alternative \
         name URI:kagami://CLUSTER_ID/broker/ID (or /controller/ID), or set quorum.ssl.principal.mapping.rules"
    )]
    Missing,
    #[error("the certificate names several nodes. Give each node a certificate of its own")]
    Several,
    #[error("the certificate names {0:?}, which is not kagami://CLUSTER_ID/broker/ID or .../controller/ID")]
    Malformed(String),
    #[error("the certificate is for cluster {found:?}, and this is cluster {expected}")]
    OtherCluster { found: String, expected: String },
    #[error(
        "quorum.ssl.principal.mapping.rules do not turn the subject {0:?} into broker-ID or controller-ID"
    )]
    NotMapped(String),
}

impl NodeName {
    /// The alternative name for this node's certificate.
    pub fn uri(self, cluster_id: &str) -> String {
        let (role, id) = self.parts();
        format!("{URI_SCHEME}{cluster_id}/{role}/{id}")
    }

    /// Reads the URIs among a certificate's alternative names. URIs of other schemes do not count.
    pub fn from_uris<'a>(
        uris: impl IntoIterator<Item = &'a str>,
        cluster_id: &str,
    ) -> Result<NodeName, NameError> {
        let mut ours = uris.into_iter().filter_map(|uri| uri.strip_prefix(URI_SCHEME));
        let path = ours.next().ok_or(NameError::Missing)?;
        if ours.next().is_some() {
            return Err(NameError::Several);
        }
        let malformed = || NameError::Malformed(format!("{URI_SCHEME}{path}"));
        let (rest, id) = path.rsplit_once('/').ok_or_else(malformed)?;
        let (cluster, role) = rest.rsplit_once('/').ok_or_else(malformed)?;
        let name = NodeName::from_parts(role, id).ok_or_else(malformed)?;
        if cluster != cluster_id {
            return Err(NameError::OtherCluster {
                found: cluster.to_owned(),
                expected: cluster_id.to_owned(),
            });
        }
        Ok(name)
    }

    /// Reads the text form.
    pub fn parse(text: &str) -> Option<NodeName> {
        let (role, id) = text.split_once('-')?;
        NodeName::from_parts(role, id)
    }

    fn parts(self) -> (&'static str, i32) {
        match self {
            NodeName::Broker(id) => ("broker", id),
            NodeName::Controller(id) => ("controller", id),
        }
    }

    fn from_parts(role: &str, text: &str) -> Option<NodeName> {
        // Each node has one spelling. A CA takes `broker-07` and `broker-7` for two different owners.
        let id = text.parse().ok().filter(|id: &i32| *id >= 0 && id.to_string() == text)?;
        match role {
            "broker" => Some(NodeName::Broker(id)),
            "controller" => Some(NodeName::Controller(id)),
            _ => None,
        }
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (role, id) = self.parts();
        write!(f, "{role}-{id}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_name_are_read_back() {
        assert_eq!(NodeName::Broker(7).uri("c"), "kagami://c/broker/7");
        for name in [NodeName::Broker(0), NodeName::Controller(i32::MAX)] {
            assert_eq!(NodeName::from_uris(["spiffe://a/b", name.uri("c").as_str()], "c"), Ok(name));
            assert_eq!(NodeName::parse(&name.to_string()), Some(name));
        }
    }

    #[test]
    fn bad_names_are_refused() {
        let read = |uris: &[&str]| NodeName::from_uris(uris.iter().copied(), "c").unwrap_err();
        assert_eq!(read(&["https://c/broker/7"]), NameError::Missing);
        assert_eq!(read(&["kagami://c/broker/7", "kagami://c/controller/1"]), NameError::Several);
        for uri in ["kagami://d/broker/7", "kagami://C/broker/7", "kagami://c/x/broker/7"] {
            assert!(matches!(read(&[uri]), NameError::OtherCluster { .. }), "{uri}");
        }
        for end in
            ["", "broker", "broker/", "broker/-1", "broker/+7", "broker/07", "broker/2147483648", "user/7"]
        {
            let uri = format!("kagami://c/{end}");
            assert_eq!(read(&[&uri]), NameError::Malformed(uri.clone()));
            assert_eq!(NodeName::parse(&end.replace('/', "-")), None, "{end}");
        }
    }
}

//! The name of a node, as a certificate gives it.

use common::security::node_name::NodeName;

use crate::fuzz::{Target, Trail, bound};

const CLUSTER: &str = "cluster";

pub struct NodeNames;

impl Target for NodeNames {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let names = [NodeName::Broker(7), NodeName::Controller(i32::MAX)].into_iter();
        names.flat_map(|name| [name.uri(CLUSTER), name.to_string()]).map(String::into_bytes).collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(4 << 10, 32, input)
    }

    fn longest_input_bytes(&self) -> usize {
        100
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, text) = (Trail::default(), String::from_utf8_lossy(input));
        if let Some(name) = trail.result(NodeName::from_uris([&*text], CLUSTER)) {
            trail.accept();
            assert_eq!(name.uri(CLUSTER), text, "each node has one URI");
        }
        if let Some(name) = NodeName::parse(&text) {
            trail.accept();
            assert_eq!(name.to_string(), text, "each node has one name");
        }
        trail
    }
}

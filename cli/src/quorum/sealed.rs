//! The part of `kagami quorum describe` that counts the secrets in the metadata by the master key that encrypts
//! (*seals*) them. It shows how far a key rotation has come, and which nodes lack a key.

use cli_support::output;
use protocol::quorum::SealedValues;

use crate::master_key::role;

pub fn print(sealed: &SealedValues) {
    let list = |nodes: &[i32]| nodes.iter().map(i32::to_string).collect::<Vec<String>>().join(",");
    let no_node = if sealed.nodes_not_heard.is_empty() { "none" } else { "unknown" };
    println!();
    if !sealed.keys.is_empty() {
        let rows = sealed.keys.iter().map(|key| {
            let missing_on =
                if key.missing_on.is_empty() { no_node.to_owned() } else { list(&key.missing_on) };
            vec![key.id.to_string(), role(key.seals).to_owned(), key.values.to_string(), missing_on]
        });
        output::print_table(&["master-key", "role", "values", "missing-on"], rows.collect());
    }
    if !sealed.nodes_not_heard.is_empty() {
        println!("Nodes that have not told their master keys: {}.", list(&sealed.nodes_not_heard));
    }
    if sealed.keys.iter().any(|key| key.seals) && sealed.keys.iter().any(|key| !key.seals && key.values > 0) {
        println!(
            "Some secrets are sealed with an old key. The rotation waits until all nodes have the key that seals, and \
             each controller has it as its first key. The log of the active controller names the nodes."
        );
    }
    if sealed.clear > 0 {
        println!("Secrets in clear: {}. They are sealed when all nodes have a master key.", sealed.clear);
    }
    if sealed.damaged > 0 {
        println!("Damaged secrets: {}. Set these secrets again.", sealed.damaged);
    }
}

//! The folder of each node, and the scripts that install these folders on machines with the package.

use cli_support::failure::Failure;
use cli_support::files::properties_text;
use common::config::Properties;
use common::words::quoted;

use super::authentication::Contents;
use super::changes::Files;
use super::configs::{self, PACKAGE};
use super::file::Standby;
use super::keys::{Keys, StoreAccess};
use super::nodes::{Node, Role, is_loopback};

pub fn files(
    standby: &Standby,
    nodes: &[Node],
    keys: &mut Keys<'_>,
    stores: &[StoreAccess],
    contents: &Contents,
) -> Result<Files, Failure> {
    let (mut files, mut script) = (Files::new(), include_str!("install-all.sh").to_owned());
    for node in nodes {
        let (name, config) = (node.name(), configs::of_node(standby, nodes, node, &PACKAGE, contents));
        files.extend(node_files(&standby.name, node, config, keys, stores)?);
        files.insert(format!("{name}/cluster.id"), format!("{}\n", keys.cluster_id));
        files.insert(format!("{name}/install.sh"), include_str!("install-node.sh").to_owned());
        let host = if is_loopback(&node.host) { "localhost" } else { &node.host };
        script.push_str(&format!("install_node {name} {}\n", quoted(host)));
    }
    files.insert("install.sh".to_owned(), script);
    Ok(files)
}

/// A controller and a broker can share a machine, so the files that differ carry the name of the role.
pub fn node_files(
    cluster: &str,
    node: &Node,
    mut config: Properties,
    keys: &mut Keys<'_>,
    stores: &[StoreAccess],
) -> Result<Files, Failure> {
    let (name, role) = (node.name(), node.role.name());
    let mut files = Files::from([
        (format!("{name}/{role}.pem"), keys.node_keystore(node)?),
        (format!("{name}/ca.pem"), keys.ca.clone()),
        (format!("{name}/master.keys"), keys.master_keys.clone()),
    ]);
    if node.role == Role::Controller {
        files.insert(format!("{name}/users"), keys.first_users());
    }
    for store in stores.iter().filter(|_| node.role == Role::Broker) {
        config.overlay(store.credentials.clone().unwrap_or_default());
        // With the CA in it, the file opens the bucket on any machine, as `kagami dev --from` needs.
        if let Some(ca) = &store.ca {
            config.set(store.purpose.keys.spell("remote.log.store.ssl.truststore.type"), "PEM");
            config.set(store.purpose.keys.spell("remote.log.store.ssl.truststore.certificates"), ca);
        }
    }
    let heading =
        format!("{name} of {cluster}. To change a key, put it into [{role}] of the standby's file.");
    files.insert(format!("{name}/{role}.properties"), properties_text(&heading, &config));
    Ok(files)
}

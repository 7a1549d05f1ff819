//! The values and the Secrets for the Helm chart. Both files are JSON, which is also YAML.

use cli_support::failure::Failure;
use cli_support::files::properties_text;
use common::security::authority::Holder;
use serde_json::{Value, json};

use super::authentication::Contents;
use super::changes::{Files, checksum};
use super::configs;
use super::file::{Kubernetes, Standby};
use super::keys::{Keys, StoreAccess};
use super::nodes::{HTTP_PORT, Node, Role};

pub const VALUES: &str = "helm/values.yaml";
pub const SECRETS: &str = "helm/secrets.yaml";

pub fn files(
    standby: &Standby,
    kubernetes: &Kubernetes,
    nodes: &[Node],
    keys: &mut Keys<'_>,
    stores: &[StoreAccess],
    contents: &Contents,
) -> Result<Files, Failure> {
    let cluster_id = keys.cluster_id.clone();
    let secret = |name: String, files: Value| {
        let metadata = json!({ "name": name, "namespace": kubernetes.namespace });
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": files })
    };
    // Kubernetes refuses another id, so the printed command stops before Helm restarts a pod.
    let mut guard = secret(format!("{}-cluster-id", standby.name), json!({ "cluster.id": cluster_id }));
    guard["immutable"] = true.into();
    let mut items = vec![guard];
    let mut values = values(standby, kubernetes, &cluster_id);
    let of_clients = add_authentication(standby, contents, keys, &mut values);
    for (purpose, files) in secrets(nodes, keys, stores)?.into_iter().chain(of_clients) {
        items.push(secret(secret_name(standby, &cluster_id, &purpose), files));
    }
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items });
    let files = [(VALUES, values), (SECRETS, list)];
    Ok(files.map(|(name, content)| (name.to_owned(), format!("{content:#}\n"))).into())
}

/// `kubectl apply` goes on after an error, so only a name of its own protects a Secret from another cluster's keys.
fn secret_name(standby: &Standby, cluster_id: &str, purpose: &str) -> String {
    format!("{}-{:.8}-{purpose}", standby.name, checksum(cluster_id))
}

/// The files of each Secret, by the end of its name.
fn secrets(
    nodes: &[Node],
    keys: &mut Keys<'_>,
    stores: &[StoreAccess],
) -> Result<Vec<(String, Value)>, Failure> {
    let admin = keys.keystore(&Holder::client("admin"))?;
    let mut secrets = vec![
        ("admin-tls".to_owned(), json!({ "ca.pem": keys.ca, "admin.pem": admin })),
        ("master-keys".to_owned(), json!({ "master.keys": keys.master_keys })),
        ("users".to_owned(), json!({ "users": keys.first_users() })),
    ];
    for role in Role::BOTH {
        let mut files = json!({ "ca.pem": keys.ca });
        for node in nodes.iter().filter(|node| node.role == role) {
            files[format!("{}.pem", node.name())] = keys.node_keystore(node)?.into();
        }
        secrets.push((format!("{}-tls", role.name()), files));
    }
    for store in stores {
        let name = store.purpose.chart_secret;
        if let Some(credentials) = &store.credentials {
            let text =
                properties_text(&format!("The credentials for the {}.", store.purpose.table), credentials);
            secrets.push((name.to_owned(), Value::from_iter([(format!("{name}.properties"), text)])));
        }
        secrets.extend(store.ca.as_ref().map(|ca| (format!("{name}-ca"), json!({ "ca.pem": ca }))));
    }
    Ok(secrets)
}

/// Adds the values for the tables `[authentication.*]`, and gives the files of their Secrets.
fn add_authentication(
    standby: &Standby,
    contents: &Contents,
    keys: &Keys<'_>,
    values: &mut Value,
) -> Vec<(String, Value)> {
    let (added, mut secrets) = (&standby.authentication, Vec::new());
    if let Some(certificates) = &added.certificates {
        values["auth"]["clientCaSecret"] = secret_name(standby, &keys.cluster_id, "client-ca").into();
        values["auth"]["mappingRules"] = certificates.mapping_rules().into();
        secrets.push(("client-ca".to_owned(), json!({ "ca.pem": contents.client_ca })));
    }
    let other = configs::chosen(standby, Role::Broker);
    if let Some(sasl) = added.sasl_keys(contents, &other, &["client", "external"]) {
        let text = properties_text("PLAIN and OAuth for the applications.", &sasl);
        values["auth"]["saslSecret"] = secret_name(standby, &keys.cluster_id, "sasl").into();
        // A broker reads these keys only at its start. The master key keeps readers from guessing the passwords.
        let version = checksum(&format!("{}{text}", keys.master_keys));
        values["broker"]["podAnnotations"] = json!({ "checksum/sasl": version });
        secrets.push(("sasl".to_owned(), json!({ "sasl.properties": text })));
    }
    secrets
}

fn values(standby: &Standby, kubernetes: &Kubernetes, cluster_id: &str) -> Value {
    let secret = |purpose: &str| secret_name(standby, cluster_id, purpose);
    // A colon before a slash belongs to the port of a registry.
    let tagged = kubernetes.image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (repository, tag) = tagged.unwrap_or((&kubernetes.image, ""));
    let mut values = json!({
        "clusterId": cluster_id,
        "image": { "repository": repository, "tag": tag },
        "tls": {
            "enabled": true,
            "controllerSecret": secret("controller-tls"),
            "brokerSecret": secret("broker-tls"),
            "adminSecret": secret("admin-tls"),
        },
        "auth": { "usersSecret": secret("users"), "acls": true, "superUsers": configs::super_users(standby) },
        "masterKeys": { "secret": secret("master-keys") },
        "external": { "enabled": true, "address": kubernetes.address },
    });
    for role in Role::BOTH {
        let config = Value::from_iter(configs::chosen(standby, role).iter());
        values[role.name()] = json!({ "replicas": kubernetes.count(role), "config": config });
    }
    values["controller"]["config"]["admin.listener"] = format!("0.0.0.0:{HTTP_PORT}").into();
    if let Some(size) = &kubernetes.storage {
        values["broker"]["storage"] = json!({ "size": size });
    }
    for (purpose, bucket) in standby.buckets() {
        let name = purpose.chart_secret;
        values[purpose.chart_value] = json!({
            "url": bucket.url,
            "endpoint": bucket.endpoint.as_deref().unwrap_or_default(),
            "region": bucket.region.as_deref().unwrap_or_default(),
            "credentialsSecret": bucket.credentials.as_ref().map(|_| secret(name)).unwrap_or_default(),
            "caSecret": bucket.ca.as_ref().map(|_| secret(&format!("{name}-ca"))).unwrap_or_default(),
            "machineIdentity": bucket.machine_identity,
        });
    }
    if standby.bucket.is_some() {
        values["tiering"]["newTopics"] = true.into();
    }
    values
}

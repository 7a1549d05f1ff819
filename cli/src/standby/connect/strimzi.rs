//! PURE: the KafkaUser for a Kafka that Strimzi runs. Its User Operator deletes each user and each ACL that has none.

use std::path::Path;

use common::security::acl::{Acl, Pattern, Permission, ResourceType};
use serde_json::json;

/// `password_file`: the command has chosen the password, and keeps it there.
pub fn note(user: &str, password_file: Option<&Path>, acls: &[&Acl]) -> String {
    let rules = String::from_iter(acls.iter().map(|acl| rule(acl)));
    let authorization = if rules.is_empty() {
        rules
    } else {
        format!("\n  authorization:\n    type: simple\n    acls:{rules}")
    };
    let problem =
        "Strimzi runs this Kafka. Its User Operator deletes the users and ACLs that no KafkaUser describes";
    let Some(file) = password_file else {
        return format!("{problem}. Put this into the spec of the KafkaUser {user}:{authorization}");
    };
    let (name, secret) = (json!(user), json!(format!("{user}-password")));
    format!(
        "{problem}. After this command, put the password of {} into the Secret {secret}. Then apply this resource, \
         with the name of your Kafka resource in place of KAFKA:\n\
         apiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\n\
         metadata: {{name: {name}, labels: {{strimzi.io/cluster: KAFKA}}}}\n\
         spec:\n  authentication:\n    type: scram-sha-512\n    \
         password: {{valueFrom: {{secretKeyRef: {{name: {secret}, key: password}}}}}}{authorization}",
        file.display()
    )
}

/// JSON is also YAML, and keeps each name one value.
fn rule(acl: &Acl) -> String {
    let kind = match acl.resource_type {
        ResourceType::TransactionalId => "transactionalId".to_owned(),
        other => other.name().to_lowercase(),
    };
    let pattern = if acl.pattern == Pattern::Prefixed { "prefix" } else { "literal" };
    let name = match acl.resource_type {
        ResourceType::Cluster => String::new(),
        _ => format!(", name: {}, patternType: {pattern}", json!(&*acl.name)),
    };
    let effect = if acl.permission == Permission::Deny { "deny" } else { "allow" };
    // Strimzi spells an operation as its variant is named, as in DescribeConfigs.
    let (operation, host) = (acl.operation, json!(&**acl.host.text()));
    format!(
        "\n      - {{resource: {{type: {kind}{name}}}, operations: [{operation:?}], host: {host}, type: {effect}}}"
    )
}

#[cfg(test)]
mod tests {
    use common::security::acl::{Operation, Resource};

    use super::*;

    #[test]
    fn the_resource_has_each_acl_and_takes_the_password_from_a_secret() {
        let of_cluster = Acl::allow("User:m", Operation::DescribeConfigs, Resource::Cluster);
        let of_topics =
            Acl { pattern: Pattern::Prefixed, ..Acl::allow("User:m", Operation::Read, Resource::Topic("a")) };
        let printed = note("m", Some(Path::new("paris.properties")), &[&of_cluster, &of_topics]);
        let end = r#"
    password: {valueFrom: {secretKeyRef: {name: "m-password", key: password}}}
  authorization:
    type: simple
    acls:
      - {resource: {type: cluster}, operations: [DescribeConfigs], host: "*", type: allow}
      - {resource: {type: topic, name: "a", patternType: prefix}, operations: [Read], host: "*", type: allow}"#;
        assert!(printed.ends_with(end), "{printed}");
        assert!(!note("m", None, &[&of_topics]).contains("password"));
    }
}

//! Keeps a backup that `kagami dev --from` has opened from the other users of the machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cli_backup::embedded::{HOST, Ports, Setup, unusable_directory};
use cli_support::failure::Failure;
use cli_support::files::{properties_text, write_private};
use common::config::Properties;
use common::process::storage;

const USER: &str = "kagami-dev";
const LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The sticky bit marks a directory that many users share, such as /tmp.
pub fn close_directory(directory: &Path) -> Result<(), Failure> {
    let closed = fs::metadata(directory).and_then(|found| match found.permissions().mode() & 0o1000 {
        0 => fs::set_permissions(directory, Permissions::from_mode(0o700)),
        _ => Err(std::io::Error::other("other users share it")),
    });
    closed.map_err(|error| unusable_directory(directory, error))
}

/// Returns the client file. Of all ways to authenticate, kcat and Kafka's tools read only PLAIN from the same keys.
pub fn require_password(setup: &mut Setup, directory: &Path, ports: Ports) -> Result<PathBuf, Failure> {
    let [controller_data, _] = Setup::data_directories(directory);
    let cluster_id =
        storage::load(&controller_data).map_err(|error| Failure::refused(error.to_string()))?.cluster_id;
    setup.require_certificates(directory, &cluster_id, USER)?;
    let password = uuid::Uuid::new_v4().simple();
    let login = format!("{LOGIN} username=\"{USER}\" password=\"{password}\"");
    setup.broker.set("listeners", format!("SASL_PLAINTEXT://{HOST}:{}", ports.broker));
    setup.broker.set("inter.broker.listener.name", "SASL_PLAINTEXT");
    setup.broker.set("sasl.enabled.mechanisms", "PLAIN");
    setup.broker.set("sasl.mechanism.inter.broker.protocol", "PLAIN");
    setup.broker.set(
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        format!("{login} user_{USER}=\"{password}\";"),
    );
    let client = Properties::from_iter([
        ("bootstrap.servers", format!("{HOST}:{}", ports.broker)),
        ("security.protocol", "SASL_PLAINTEXT".to_owned()),
        ("sasl.mechanism", "PLAIN".to_owned()),
        ("sasl.jaas.config", format!("{login};")),
    ]);
    let path = directory.join("client.properties");
    write_private(&path, &properties_text("Whoever can read this file can read the backup.", &client))
        .map(|()| path)
}

//! `kagami certificate`: a certificate authority (CA) in a directory, for people who have none.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, value_parser};
use cli_support::failure::Failure;
use cli_support::identities::new_authority;
use cli_support::output;
use common::process::properties_file;
use common::process::storage::check_cluster_id;
use common::security::authority::{Authority, Holder};
use common::security::node_name::NodeName;
use common::words;
use serde_json::{Value, json};

const CA_CERTIFICATE: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
pub const CA_DAYS: u16 = 3650;
const OWNER_ONLY: u32 = 0o600;
const READABLE: u32 = 0o644;
/// X.509 allows no longer common name.
const MAX_NAME_BYTES: usize = 64;

#[derive(Subcommand)]
pub enum CertificateCommand {
    /// Make a certificate authority: ca.pem is the truststore of nodes and clients, ca.key signs.
    #[command(after_help = examples!(
        "kagami certificate ca --dir ca",
        "kagami certificate ca --dir ca --days 730 --dry-run",
    ))]
    Ca {
        /// Where the files are written.
        #[arg(long, value_name = "DIRECTORY")]
        dir: PathBuf,
        /// How long the CA is valid.
        #[arg(long, default_value_t = CA_DAYS, value_parser = value_parser!(u16).range(1..))]
        days: u16,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    /// Make the keystore of a node, for the quorum's channel and for the node's listeners.
    #[command(after_help = examples!(
        "kagami certificate node broker-1 --dir ca --cluster-id q1Sh-9_ISia_zwGINzRvyQ --host berlin-1",
        "kagami certificate node controller-101 --dir ca --cluster-id q1Sh-9_ISia_zwGINzRvyQ --host c1,10.0.3.1",
    ))]
    Node {
        /// broker-ID or controller-ID, with the node's node.id.
        #[arg(value_parser = node_name)]
        node: NodeName,
        /// The id with which the node's directories are formatted.
        #[arg(long, value_name = "ID", allow_hyphen_values = true)]
        cluster_id: String,
        /// All host names and IP addresses under which others reach the node, with commas between.
        #[arg(long, required = true, value_delimiter = ',')]
        host: Vec<String>,
        #[command(flatten)]
        issuing: Issuing,
    },
    /// Make the keystore of a client. Its principal is User:CN=NAME.
    #[command(after_help = examples!(
        "kagami certificate client anna --dir ca",
        "kagami certificate client mirror --dir ca --days 90",
    ))]
    Client {
        /// Letters, digits and . _ - @
        #[arg(value_parser = client_name)]
        name: String,
        #[command(flatten)]
        issuing: Issuing,
    },
}

#[derive(Args)]
pub struct Issuing {
    /// The directory of the CA. The keystore is written there too.
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// How long the certificate is valid.
    #[arg(long, default_value_t = 365, value_parser = value_parser!(u16).range(1..))]
    days: u16,
    #[arg(long, help = cli_support::dry_run::HELP)]
    dry_run: bool,
}

fn node_name(text: &str) -> Result<NodeName, &'static str> {
    NodeName::parse(text).ok_or("write broker-ID or controller-ID, for example broker-7")
}

fn client_name(text: &str) -> Result<String, &'static str> {
    let is_plain = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-@".contains(letter));
    if !is_plain || !(1..=MAX_NAME_BYTES).contains(&text.len()) {
        return Err("use 1 to 64 letters, digits and . _ - @");
    }
    if NodeName::parse(text).is_some() {
        return Err(
            "a client with this name would have the permissions of a node; use `kagami certificate node`",
        );
    }
    Ok(text.to_owned())
}

pub fn run(command: CertificateCommand) -> Result<(), Failure> {
    match command {
        CertificateCommand::Ca { dir, dry_run: true, .. } => {
            would_write(&[&dir.join(CA_CERTIFICATE), &dir.join(CA_KEY)])
        }
        CertificateCommand::Ca { dir, days, .. } => create(&dir, days),
        CertificateCommand::Node { node, cluster_id, host, issuing } => {
            check_cluster_id(&cluster_id).map_err(|error| Failure::usage(error.to_string()))?;
            let hosts: Vec<&str> = host.iter().map(String::as_str).collect();
            issue(&issuing, Holder::node(&cluster_id, node, &hosts), "quorum.")
        }
        CertificateCommand::Client { name, issuing } => issue(&issuing, Holder::client(&name), ""),
    }
}

fn create(directory: &Path, days: u16) -> Result<(), Failure> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    made.map_err(|error| Failure::refused(format!("cannot make {}: {error}", directory.display())))?;
    let (certificate, key) = (directory.join(CA_CERTIFICATE), directory.join(CA_KEY));
    if certificate.exists() {
        return Err(exists(&certificate));
    }
    let authority = new_authority(days)?;
    write(&key, &authority.key(), OWNER_ONLY)?;
    write(&certificate, authority.certificate(), READABLE)?;
    output::fields(as_fields(&[&certificate, &key]));
    println!("{} is the truststore. Give this file to all nodes and clients.", certificate.display());
    println!("{} signs certificates. Keep this file secret, and copy it to no node.", key.display());
    Ok(())
}

/// The output has the form of a properties file, so that people can append it to their file.
fn issue(issuing: &Issuing, holder: Holder, prefix: &str) -> Result<(), Failure> {
    let directory =
        std::path::absolute(&issuing.dir).map_err(|error| Failure::usage(format!("--dir: {error}")))?;
    let truststore = directory.join(CA_CERTIFICATE);
    let authority = Authority::open(&read(&truststore)?, &read(&directory.join(CA_KEY))?)?;
    let holder = holder.valid_for_days(issuing.days);
    let keystore = directory.join(format!("{}.pem", holder.common_name));
    let issued = authority.issue(&holder)?;
    output::fields(json!({ "principal": format!("User:CN={}", holder.common_name) }));
    if issuing.dry_run {
        return would_write(&[&keystore]);
    }
    write(&keystore, &issued.keystore(), OWNER_ONLY)?;
    output::fields(as_fields(&[&keystore]));
    println!("# User:CN={}, valid for {} days", holder.common_name, issuing.days);
    for (store, file) in [("keystore", keystore), ("truststore", truststore)] {
        println!("{prefix}ssl.{store}.type=PEM");
        println!("{prefix}ssl.{store}.location={}", file.display());
    }
    Ok(())
}

fn would_write(files: &[&Path]) -> Result<(), Failure> {
    if let Some(file) = files.iter().find(|file| file.exists()) {
        return Err(exists(file));
    }
    let names = words::some_of(files.iter().map(|file| file.display()));
    cli_support::dry_run::done(&format!("The command would write {names}."), as_fields(files))
}

fn as_fields(files: &[&Path]) -> Value {
    json!({ "files": Vec::from_iter(files.iter().map(|file| file.to_string_lossy())) })
}

fn read(file: &Path) -> Result<String, Failure> {
    properties_file::read_text(file).map_err(|error| {
        Failure::refused(format!(
            "cannot read {}: {error}. `kagami certificate ca` makes a CA",
            file.display()
        ))
    })
}

/// Never replaces a file: the file may hold the only copy of a key.
fn write(file: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let opened = OpenOptions::new().write(true).create_new(true).mode(mode).open(file);
    let written =
        opened.and_then(|mut opened| opened.write_all(text.as_bytes()).and_then(|()| opened.sync_all()));
    written.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => exists(file),
        _ => Failure::refused(format!("cannot write {}: {error}", file.display())),
    })
}

fn exists(file: &Path) -> Failure {
    Failure::refused(format!(
        "{} exists already. To make a new key, move that file away first",
        file.display()
    ))
}

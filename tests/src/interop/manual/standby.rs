//! The pages that need a secured Kafka and MinIO. Each of their six machines is a loopback address and a directory.

use anyhow::{Context, Result};
use common::config::remote_store::{ENDPOINT, KEY_ID, SECRET_KEY, URL};

use super::Page;
use crate::foreign::script;
use crate::ports;
use crate::real_store::{Product, RealStore};
use crate::secured::{Protocol, SecuredKafka, SecuredSpec};

const KAFKA: &str = "kafka-1.example.com:9093,kafka-2.example.com:9093,kafka-3.example.com:9093";
const SETUPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/interop/manual/standby");
const SCRAM: &str = "SCRAM-SHA-512";

pub async fn from_one_file() -> Result<()> {
    run("standby/set-up.md", "one-file.sh").await
}

pub async fn over_http() -> Result<()> {
    run("reference/http-api.md", "automation.sh").await
}

async fn run(path: &'static str, own_setup: &str) -> Result<()> {
    let store = RealStore::start(Product::Minio).await?;
    let of_store = |key: &'static str| {
        store.properties().into_iter().find_map(|(other, value)| (other == key).then_some(value)).context(key)
    };
    let kafka =
        SecuredKafka::start(SecuredSpec::new(0, 1).with_authorizer().with_scram_user(SCRAM, "admin")).await?;
    let administrator = kafka.scram_settings(Protocol::SaslSsl, SCRAM, "admin")?;
    let setup = format!(
        "KAFKA={KAFKA} KAFKA_ADMIN='{}' KAFKA_CA='{}' KAFKA_DATA='{}' SCRIPTS='{}' STORE_KEY_ID={}\n\
         MACHINE=berlin-c2.example.com STORE=https://store.example.com:9000 BUCKET=s3://kafka-backup/berlin\n\
         STORE_SECRET=STORE-SECRET\n\
         for setup in kafka.sh machines.sh {own_setup}; do . '{SETUPS}'/$setup; done",
        kafka.write_settings("administrator.properties", &administrator)?.display(),
        kafka.path("ca.pem").display(),
        kafka.kafka.data_directory(1).display(),
        script("").display(),
        of_store(KEY_ID)?,
    );
    let mut addresses = vec![
        (KAFKA.to_owned(), kafka.bootstrap(Protocol::SaslSsl)),
        ("s3://kafka-backup/".to_owned(), of_store(URL)?),
        ("https://store.example.com:9000".to_owned(), of_store(ENDPOINT)?),
        (format!("{KEY_ID}=KEY-ID"), format!("{KEY_ID}={}", of_store(KEY_ID)?)),
        ("STORE-SECRET".to_owned(), of_store(SECRET_KEY)?),
    ];
    let machines = ["c1", "c2", "c3", "b1", "b2", "b3"];
    addresses.extend(machines.map(|name| (format!("berlin-{name}.example.com"), ports::cluster_host())));
    Page { path, setup, addresses }.run().await
}

//! A backup with `--key-file`. `KAGAMI_CASES=REGEX` chooses the cases by name.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::process::clock::{Clock as _, SystemClock};
use common::words::rfc3339;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::sleep;

use super::cases::{DATA, begin, start_kafka};
use super::{ADMIN, LIMIT, Machine, PLAIN, STORE, said, values};
use crate::azurite::{self, Azurite};
use crate::foreign::script;
use crate::interop::restore::{Case, run_cases};
use crate::interop::round_trip::Side;
use crate::process;
use crate::s3::Call;

const KEY: &str = "--key-file backup.key";
const MARKER: &str = "kagami-encryption";

pub async fn run() -> Result<()> {
    let kafka = start_kafka().await?;
    let side = Side::new(&kafka.bootstrap());
    let in_directory = async {
        let folder = TempDir::new()?;
        let keys = vec![("remote.log.store.url".to_owned(), format!("file://{}", folder.path().display()))];
        each_command_works_with_the_key(&side, "directory", Some(keys)).await
    };
    let at_azure = async {
        let azure = Azurite::start().await?;
        let keys = azurite::properties(&azure.endpoint, &azurite::account_key());
        each_command_works_with_the_key(&side, "azure", Some(keys)).await
    };
    let cases: [Case<'_>; 7] = [
        ("s3", Box::pin(each_command_works_with_the_key(&side, "s3", None))),
        ("directory", Box::pin(in_directory)),
        ("azure", Box::pin(at_azure)),
        ("hidden", Box::pin(only_the_key_reveals_the_store_and_a_copy_of_it(&side))),
        ("damage", Box::pin(a_flipped_cut_or_swapped_object_fails_the_check(&side))),
        ("refusals", Box::pin(a_missing_or_wrong_key_is_refused_and_changes_nothing(&side))),
        ("plain", Box::pin(a_key_is_refused_for_a_plain_backup_and_in_a_wrong_place(&side))),
    ];
    run_cases(cases).await
}

/// Without compression, only the key hides a value.
async fn with_key(kafka: &Side, topic: &str) -> Result<Machine> {
    let mut machine = begin(kafka, topic).await?;
    machine.sites.kagami("master-key new --file backup.key").await?;
    machine.arguments += &format!(" {PLAIN}");
    Ok(machine)
}

fn objects(machine: &Machine) -> Vec<(String, Bytes)> {
    machine.s3.keys("").into_iter().filter_map(|key| machine.s3.object(&key).map(|it| (key, it))).collect()
}

/// A time that no record has.
async fn moment() -> String {
    sleep(Duration::from_millis(5)).await;
    let now = rfc3339(SystemClock::new().now_ms());
    sleep(Duration::from_millis(5)).await;
    now
}

/// Without `keys`, the machine keeps its bucket.
async fn each_command_works_with_the_key(
    kafka: &Side,
    topic: &str,
    keys: Option<Vec<(String, String)>>,
) -> Result<()> {
    let (machine, table) = (with_key(kafka, topic).await?, format!("{topic}-table"));
    if let Some(keys) = keys {
        let lines = String::from_iter(keys.iter().map(|(key, value)| format!("{key}={value}\n")));
        fs::write(machine.sites.directory().join(STORE), lines)?;
    }
    kafka.client().create_topic(&table, 1, 1, &[("cleanup.policy", "compact")]).await?;
    kafka.write_keys(&table, 0, &[("ada", Some("London"))]).await?;
    let told = machine.once(DATA, KEY, 0).await?;
    ensure!(told.contains("If that key is lost, nobody can restore"), "{told}");

    let since = moment().await;
    kafka.write_keys(&table, 0, &[("ada", Some("bad"))]).await?;
    let window = format!("--topic {table} --since {since} --until {}", moment().await);
    kafka.write(topic, 0, "new", 2_000).await?;
    machine.lose(DATA)?;
    let told = machine.once(DATA, KEY, 0).await?;
    ensure!(told.contains("The directory was empty") && !told.contains("If that key is lost"), "{told}");

    for (verb, more, words) in [
        ("backup list", String::new(), topic),
        ("backup check", "--read-data".to_owned(), "has passed"),
        ("backup dump", format!("--topic {topic}"), "new-1999"),
        ("backup accept", "--topic 'tmp-.*' --always --yes".to_owned(), "Accepted"),
        ("remote points --config", format!("--topic {topic}"), "2005"),
    ] {
        let told = machine.sites.kagami(&format!("{verb} {STORE} {KEY} {more}")).await?;
        ensure!(told.replace(',', "").contains(words), "{verb}: {told}");
    }
    // The printed command must have the key too.
    let preview = format!("revert --from {STORE} --to {ADMIN} {KEY} {window} --dry-run");
    let preview = machine.sites.kagami(&preview).await?;
    let advice = preview.lines().rev().find_map(|line| line.trim_start().strip_prefix("kagami revert "));
    machine.sites.kagami(&format!("revert {} --yes", advice.context("no advice")?)).await?;
    ensure!(kafka.table(&table, 0).await?.get("ada").is_some_and(|it| it == "London"), "no revert");

    let line = format!("restore --from {STORE} --to {ADMIN} {KEY} --topic {topic} --as copy-of-{topic}");
    let restored = machine.restore(kafka.client(), &line).await?;
    ensure!(restored == values(&[("old", 5), ("new", 2_000)]), "the restore has {restored:?}");
    Ok(())
}

async fn only_the_key_reveals_the_store_and_a_copy_of_it(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "planted-topic";
    let machine = with_key(kafka, TOPIC).await?;
    kafka.write(TOPIC, 0, "planted-value", 1_000).await?;
    machine.once(DATA, KEY, 0).await?;
    let home = machine.sites.directory();
    for (key, bytes) in objects(&machine) {
        let text = format!("{key} {}", String::from_utf8_lossy(&bytes));
        ensure!(!text.contains("planted"), "{key} is readable");
        let path = home.join("copy").join(&key);
        fs::create_dir_all(path.parent().context("no folder")?)?;
        fs::write(path, bytes)?;
    }
    for key in machine.s3.keys("").into_iter().filter(|key| key != MARKER) {
        let mut command = Command::new("sh");
        command
            .args(["-c", r#""$0" backup.key copy "$1" >>plain"#])
            .arg(script("interop/decrypt.sh"))
            .arg(&key);
        command.current_dir(home);
        process::run("decrypt.py", command, 5 * LIMIT).await?.success(&key)?;
    }
    let decrypted = fs::read(home.join("plain"))?;
    let decrypted = String::from_utf8_lossy(&decrypted);
    ensure!(decrypted.contains("planted-value-999") && decrypted.contains(TOPIC), "the script finds nothing");

    let mut check = Command::new(crate::cluster::binary("kagami")?);
    check.args(["backup", "check", "copy", "--read-data"]).env("KAGAMI_BACKUP_KEY_FILE", "backup.key");
    check.current_dir(home);
    said(process::run("check", check, LIMIT).await?, 0).map(drop)
}

async fn a_flipped_cut_or_swapped_object_fails_the_check(kafka: &Side) -> Result<()> {
    let machine = with_key(kafka, "harmed").await?;
    machine.once(DATA, KEY, 0).await?;
    kafka.write("harmed", 0, "new", 1_000).await?;
    machine.once(DATA, KEY, 0).await?;
    let (mut keys, check) = (machine.s3.keys("/logs/"), format!("{KEY} --read-data"));
    keys.extend(machine.s3.keys("/points/").pop());
    ensure!(keys.len() >= 3, "{keys:?}");
    for (key, other) in keys.iter().zip(keys.iter().cycle().skip(1)) {
        let sound = machine.s3.object(key).context("no object")?;
        let flipped = |place: usize| {
            Bytes::from_iter(sound.iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == place)))
        };
        for (damage, bytes) in [
            ("header", flipped(9)),
            ("flipped", flipped(sound.len() / 2)),
            ("cut", sound.slice(..(sound.len() - 1).min(4_096))),
            ("swapped", machine.s3.object(other).context("no object")?),
        ] {
            machine.s3.put(key, bytes);
            let told = machine.check(&check, 1).await.with_context(|| format!("{damage} {key}"))?;
            ensure!(told.contains("the check has failed"), "{damage} {key}: {told}");
        }
        machine.s3.put(key, sound);
    }
    machine.check(&check, 0).await?;
    // The next run repairs such damage as it does without a key.
    for key in [&keys[0], &machine.s3.keys("/owner")[0], "running", MARKER] {
        machine.s3.flip_bit(key, 50)?;
    }
    machine.once(DATA, &check, 0).await?;
    machine.check(&check, 0).await.map(drop)
}

async fn a_missing_or_wrong_key_is_refused_and_changes_nothing(kafka: &Side) -> Result<()> {
    let machine = with_key(kafka, "locked").await?;
    machine.sites.kagami("master-key new --file other.key").await?;
    machine.once(DATA, KEY, 0).await?;
    let controller = "node.id=9\nlog.dirs=rebuilt\ncontroller.quorum.voters=9@127.0.0.1:2\n\
                      listeners=CONTROLLER://127.0.0.1:1\nquorum.listener=127.0.0.1:2\n";
    fs::write(machine.sites.directory().join("controller.properties"), controller)?;
    let rebuild = format!("storage format --config controller.properties --rebuild-from {STORE}");
    let lines = [
        machine.line(DATA, "--once"),
        machine.line("empty", "--once"),
        format!("backup check {STORE} --read-data"),
        format!("backup list {STORE}"),
        format!("backup accept {STORE} --topic locked --always --yes"),
        format!("backup dump {STORE} --topic locked"),
        format!("restore --from {STORE} --to {ADMIN} --topic locked --as unlocked --yes"),
        format!("revert --from {STORE} --to {ADMIN} --group billing --since {} --dry-run", moment().await),
        format!("dev --from {STORE}"),
        format!("remote points --config {STORE}"),
        rebuild.clone(),
    ];
    let changes = || [Call::Put, Call::Delete].map(|call| machine.s3.requests(call, ""));
    let before = changes();
    for lost in [&[][..], &[MARKER, "running"]] {
        lost.iter().try_for_each(|key| machine.s3.delete(key).map(drop))?;
        for line in &lines {
            for (key, words) in [("", "no key was given"), ("--key-file other.key", "does not have")] {
                let told =
                    said(machine.sites.run(&format!("{line} {key}")).await?, 1).context(line.clone())?;
                let is_clear =
                    told.contains(words) && told.contains("--key-file") && !told.contains("damage");
                ensure!(is_clear && told.trim().lines().count() == 1, "{line} {key}: {told}");
            }
        }
    }
    ensure!(changes() == before, "a refused command has written to the store");

    // The key's id chooses it, in a file that Windows has saved.
    let home = machine.sites.directory();
    let both = [fs::read_to_string(home.join("other.key"))?, fs::read_to_string(home.join("backup.key"))?];
    fs::write(
        home.join("other.key"),
        format!("\u{feff}# keys\n{}", both.concat().trim()).replace('\n', "\r\n"),
    )?;
    machine.sites.kagami(&format!("{rebuild} --key-file other.key")).await?;
    machine.once(DATA, "--key-file other.key", 0).await?;
    ensure!(machine.s3.object(MARKER).is_some(), "the run has not written the marker again");
    machine.check(&format!("{KEY} --read-data"), 0).await.map(drop)
}

async fn a_key_is_refused_for_a_plain_backup_and_in_a_wrong_place(kafka: &Side) -> Result<()> {
    let machine = with_key(kafka, "open").await?;
    machine.once(DATA, "", 0).await?;
    let before = objects(&machine);
    machine.is_refused(DATA, KEY, "is not encrypted").await?;
    machine.is_refused("empty", KEY, "is not encrypted").await?;
    ensure!(machine.check(KEY, 1).await?.contains("is not encrypted"), "the check accepts plain objects");
    machine.is_refused(DATA, "--key-file ''", "--key-file is empty").await?;
    machine.is_refused(DATA, "--key-file absent.key", "absent.key").await?;
    ensure!(objects(&machine) == before, "a refused command has changed the store");

    fs::create_dir(machine.sites.directory().join("share"))?;
    for (folder, words) in [("share", "inside the store"), (DATA, "inside the working directory")] {
        machine.sites.kagami(&format!("master-key new --file {folder}/backup.key")).await?;
        let line =
            machine.line(DATA, &format!("--once --key-file {folder}/backup.key")).replace(STORE, "share");
        let told = said(machine.sites.run(&line).await?, 2)?;
        ensure!(told.contains(words), "{told}");
    }
    Ok(())
}

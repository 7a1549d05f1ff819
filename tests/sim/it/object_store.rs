//! The broker's client of the object store, against the tests' server, MinIO, a directory and Azurite.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use broker_log::ProducerState;
use broker_tier::format::{BuiltObject, ObjectBuilder};
use broker_tier::objects::{ObjectError, Objects, Rates};
use broker_tier::paths::{ObjectName, object_key, owner_folder};
use broker_tier::serving::RemoteObject;
use broker_tier::store::{self, KeyProblem, Listing, MARKER, Store, StoreError};
use bytes::Bytes;
use common::config::remote_store::{KEY_FILE, StoreConfig, StoreKind, URL};
use common::config::{BrokerConfig, Properties};
use common::ids::{LeaderEpoch, Offset, OwnerId, RunId, Term};
use common::metadata::tier::{Owner, Run};
use common::security::sealing;
use kagami_sim::simulation::random::Random;
use kagami_tests::azurite::{self, Azurite, account_key, sas_token};
use kagami_tests::eventually::eventually;
use kagami_tests::real_store::{Product, RealStore};
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::web::Web;
use protocol::record_batch::BatchBuilder;
use tempfile::TempDir;

pub const PATIENT: (&str, &str) = ("remote.log.store.timeout.ms", "60000");

pub fn open(lines: Vec<(String, String)>, changes: &[(&str, &str)]) -> Result<Store> {
    let mut file = Properties::parse("node.id=1\nlog.dirs=unused\ncontroller.quorum.voters=9@127.0.0.1:1")?;
    file.overlay(Properties::from_iter(lines));
    file.overlay(Properties::from_iter(changes.iter().copied()));
    Ok(Store::open(&BrokerConfig::from_properties(&file)?.0.remote_store.context("a store")?)?)
}

/// As a daemon has them.
pub fn objects(store: Store) -> Objects {
    let objects = Objects::new(store, || Rates { copy: i64::MAX, fetch: i64::MAX });
    objects.expect_no_packs_of(|_| true);
    objects
}

pub fn run() -> Run {
    Run { owner: Owner { cluster_id: "cluster".into(), id: OwnerId::ZERO }, number: RunId(7), term: Term(1) }
}

/// Each batch has a producer of its own.
fn build(offsets: Range<i64>, value_bytes: usize) -> Result<BuiltObject> {
    let mut builder = ObjectBuilder::new(Offset(offsets.start), ProducerState::at(Offset(offsets.start)));
    for offset in offsets {
        let batch = BatchBuilder::new().base_offset(offset).producer(offset, 0, 0);
        builder.push(batch.record(offset, None, Some(&vec![offset as u8; value_bytes])).build())?;
    }
    Ok(builder.finish(LeaderEpoch(1), &[])?)
}

async fn all_keys(mut listing: Listing) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    while let Some(page) = listing.next_page().await? {
        keys.extend(page.objects.into_iter().map(|object| object.key).chain(page.folders));
    }
    Ok(keys)
}

/// The contract of every store. `lines` name an empty one.
async fn try_each_call(lines: Vec<(String, String)>) -> Result<()> {
    let store = open(lines.clone(), &[PATIENT])?;
    store.repeated(|| store.put("a/1", vec![Bytes::from("one "), Bytes::from("object")])).await?;
    store::check(&store).await?;
    let others = ["a/2", "a/b/1", "a/b/2", "a/c/1", "ab"].map(String::from);
    for key in &others {
        store.put(key, vec![Bytes::from("x")]).await?;
    }
    assert_eq!(store.get("a/1", 10).await?, "one object");
    assert_eq!(store.get_range("a/1", 2..6).await?, "e ob");
    assert!(matches!(store.get("a/1", 9).await, Err(StoreError::Unexpected(_))));
    // Azurite answers a range that begins exactly at the end with a malformed success.
    let end = if store.config().url.kind == StoreKind::Azure { 11 } else { 10 };
    for beyond in [5..11, end..end + 1] {
        let read = store.get_range("a/1", beyond).await;
        assert!(matches!(read, Err(StoreError::TooShort(_))), "{read:?}");
    }
    let place = store.config().url.to_string();
    let place = place.split_once("://").context("a URL")?.1;
    for absent in ["a/3", "a/b", "a/1/x", "none/x"] {
        assert_eq!(store.get(absent, 10).await, Err(StoreError::Missing(format!("{place}/{absent}"))));
    }
    assert!(all_keys(store.list("none/")).await?.is_empty());
    assert_eq!(all_keys(store.list("").after("a/b/1")).await?, others[2..]);
    assert_eq!(store.list("a/").next_page().await?.context("a page")?.objects[0].size_bytes, 10);
    assert!(matches!(store.create("a/1", Bytes::from("other")).await, Err(StoreError::Exists(_))));

    let reading = Store::open(&StoreConfig { is_read_only: true, ..store.config().clone() })?;
    assert_eq!(reading.put("a/1", vec![Bytes::from("x")]).await, Err(StoreError::ReadOnly));
    assert_eq!(reading.create("new", Bytes::from("x")).await, Err(StoreError::ReadOnly));
    assert_eq!(reading.delete(&others).await, Err(StoreError::ReadOnly));
    assert_eq!(reading.get("a/1", 10).await?, "one object");
    assert_eq!(all_keys(store.list("a/").after("a/1")).await?, others[..4]);
    assert_eq!(all_keys(store.list("a/").shallow()).await?, ["a/1", "a/2", "a/b/", "a/c/"]);
    for _ in 0..2 {
        store.delete(&others).await?;
    }
    assert_eq!(all_keys(store.list("")).await?, ["a/1"]);
    assert_eq!(all_keys(store.list("a/").shallow()).await?, ["a/1"]);
    replace_while_reading(&store).await?;

    let (objects, built) = (objects(store), build(0..5, 400 << 10)?);
    objects.upload(&run(), &built).await?;
    let piece = objects.piece_at(&run(), Offset(3)..Offset(5)).await?.context("a piece")?;
    assert_eq!(piece.object, Some(built.object));
    let trailer = objects.trailer(&run(), built.object).await?;
    let (blocks, memory) =
        (trailer.blocks_for(piece.offsets, 4 << 20), objects.read_memory().reserve(4 << 20).await);
    let read = objects.read_blocks(&run(), &built.object.name, blocks, memory).await?;
    assert!(read == built.parts[2..5].concat());
    assert_eq!(objects.read_memory().used_bytes() >> 10, (read.len() as u64).div_ceil(1 << 10));
    Ok(())
}

/// Adds a new key file, which lasts as long as the folder.
fn with_key(mut lines: Vec<(String, String)>) -> Result<(Vec<(String, String)>, TempDir)> {
    let folder = TempDir::new()?;
    let file = folder.path().join("backup.key");
    sealing::add_key(&file)?;
    lines.push((KEY_FILE.to_owned(), file.display().to_string()));
    Ok((lines, folder))
}

/// The same contract with a key, and what the key adds to it. `lines` name an empty store. A bucket ends empty too.
async fn try_each_call_with_a_key(lines: Vec<(String, String)>) -> Result<()> {
    let (keyed, _folder) = with_key(lines.clone())?;
    let (store, raw) = (open(keyed.clone(), &[PATIENT])?, open(lines, &[PATIENT])?);
    store.repeated(|| store.check_key()).await?;
    store::check(&store).await?;
    assert!(all_keys(raw.list("")).await?.is_empty(), "a check has decided that the store is encrypted");
    try_each_call(keyed).await?;

    let mut random = Random::new(1);
    let plain = Bytes::from_iter((0..50_000).map(|_| random.below(256) as u8));
    store.put("long", vec![plain.clone()]).await?;
    for _ in 0..30 {
        let start = random.below(plain.len());
        let end = start + 1 + random.below(plain.len() - start);
        assert_eq!(store.get_range("long", start as u64..end as u64).await?, plain[start..end]);
    }
    for beyond in [49_000..50_001, 90_000..90_001] {
        assert!(matches!(store.get_range("long", beyond).await, Err(StoreError::TooShort(_))));
    }
    let stored = raw.get("long", 60_000).await?;
    assert!(!stored.windows(16).any(|bytes| bytes == &plain[..16]));
    for (name, bytes) in [("renamed", stored.clone()), ("long", plain), ("long", stored.slice(..8_192))] {
        raw.put(name, vec![bytes]).await?;
        for read in [store.get(name, 60_000).await, store.get_range(name, 5_000..5_001).await] {
            assert!(matches!(read, Err(StoreError::Damaged { .. })), "{name}: {read:?}");
        }
    }
    // An emptied directory would look like a share that is not mounted.
    if raw.config().url.kind != StoreKind::Directory {
        raw.delete(&all_keys(raw.list("")).await?).await?;
    }
    Ok(())
}

#[tokio::test]
async fn each_call_works_with_a_key_in_a_bucket_and_in_a_directory() -> Result<()> {
    let (s3, root) = (S3::start()?, TempDir::new()?);
    try_each_call_with_a_key(s3.properties()).await?;
    try_each_call_with_a_key(vec![(URL.to_owned(), format!("file://{}", root.path().display()))]).await
}

#[tokio::test]
async fn a_key_that_does_not_fit_the_store_reads_and_changes_nothing() -> Result<()> {
    let (s3, owner) = (S3::start()?, Owner { cluster_id: "q1Sh-9_ISia_zwGINzRvyQ".into(), ..run().owner });
    let [(own, _own), (other, _other)] = [with_key(s3.properties())?, with_key(s3.properties())?];
    let (key, text) = (format!("{}owner", owner_folder(&owner)), Bytes::from("kagami.owner.version=1\n"));
    let refusal = async |lines: &[(String, String)]| {
        let (store, before) = (open(lines.to_vec(), &[PATIENT])?, s3.keys(""));
        let Err(StoreError::Key(problem)) = store.check_key().await else { anyhow::bail!("no refusal") };
        let errors = [
            store.get(&key, 100).await.err(),
            store.get_range(&key, 0..1).await.err(),
            store.list("").next_page().await.err(),
            store.put("new", vec![text.clone()]).await.err(),
            store.delete(std::slice::from_ref(&key)).await.err(),
        ];
        assert!(errors.iter().all(|error| *error == Some(problem.clone().into())), "{errors:?}");
        assert_eq!(s3.keys(""), before);
        Ok(problem)
    };
    s3.put(&key, text.clone());
    assert_eq!(refusal(&own).await?, KeyProblem::Plain);
    s3.delete(&key)?;

    // Both find an empty store, and the first write decides.
    let (first, late) = (open(own.clone(), &[PATIENT])?, open(other.clone(), &[PATIENT])?);
    late.check_key().await?;
    first.put(&key, vec![text.clone()]).await?;
    assert!(matches!(late.put("new", Vec::new()).await, Err(StoreError::Key(KeyProblem::Wrong(Some(_))))));
    assert!(matches!(refusal(&s3.properties()).await?, KeyProblem::Missing(Some(_))));

    let marker = s3.delete(MARKER)?;
    assert_eq!(refusal(&s3.properties()).await?, KeyProblem::Missing(None));
    assert_eq!(refusal(&other).await?, KeyProblem::Wrong(None));
    let store = open(own, &[PATIENT])?;
    assert_eq!((store.get(&key, 100).await?, s3.object(MARKER)), (text, None));
    // Some stores have no conditional write.
    s3.inject(Rule::of(Fault::Fail(501, "NotImplemented")).call(Call::Put).times(1));
    store.put("new", Vec::new()).await?;
    assert_eq!(s3.object(MARKER), Some(marker));
    Ok(())
}

#[tokio::test]
async fn a_flipped_segment_costs_only_the_block_that_it_holds() -> Result<()> {
    let s3 = S3::start()?;
    let (lines, _folder) = with_key(s3.properties())?;
    let (objects, built) = (objects(open(lines, &[PATIENT])?), build(0..8, 400 << 10)?);
    objects.upload(&run(), &built).await?;
    let trailer = objects.trailer(&run(), built.object).await?;
    let second = &trailer.blocks[1];
    s3.flip_bit(&object_key(&run(), &built.object.name), second.stored.start as usize + (100 << 10))?;
    let memory = objects.read_memory().reserve(4 << 20).await;
    let read = objects.read_blocks(&run(), &built.object.name, &trailer.blocks, memory).await;
    assert!(matches!(read, Err(ObjectError::Damaged { offsets, .. }) if offsets == second.offsets));
    Ok(())
}

async fn replace_while_reading(store: &Store) -> Result<()> {
    let version = |letter: u8| vec![Bytes::from(vec![letter; 16 << 10]); 4];
    store.put("whole", version(0)).await?;
    for letter in 1..4 {
        let (written, read) = tokio::join!(store.put("whole", version(letter)), store.get("whole", 64 << 10));
        let ((), read) = (written?, read?);
        assert!(read == version(letter).concat() || read == version(letter - 1).concat());
    }
    Ok(())
}

/// No call may say that an object is absent.
async fn assert_unreachable(store: &Store) {
    let errors = [
        store.get("a/1", 10).await.err(),
        store.get("a/3", 10).await.err(),
        store.list("a/").next_page().await.err(),
        store.put("a/3", vec![Bytes::from("x")]).await.err(),
        store.delete(&["a/3".to_owned()]).await.err(),
    ];
    assert!(errors.iter().all(|error| error.as_ref().is_some_and(StoreError::is_passing)), "{errors:?}");
}

/// What the tests' server and a real one must agree on.
async fn try_bucket(lines: Vec<(String, String)>) -> Result<()> {
    try_each_call(lines.clone()).await?;
    let refusal = async |key: &str, value: &str| {
        let store = open(lines.clone(), &[PATIENT, (format!("remote.log.store.{key}").as_str(), value)])?;
        store.get("a/1", 10).await.err().context("a refusal")
    };
    assert_eq!(refusal("url", "s3://other").await?, StoreError::NoSuchBucket("other".to_owned()));
    assert_eq!(refusal("region", "eu-west-1").await?, StoreError::Region(Some("us-east-1".to_owned())));
    assert!(matches!(refusal("secret.access.key", "wrong").await?, StoreError::Credentials(_)));
    Ok(())
}

#[tokio::test]
async fn each_call_works_over_tls_and_connections_are_kept() -> Result<()> {
    let s3 = S3::start_with_tls()?;
    s3.set_page_keys(2);
    try_bucket(s3.properties()).await?;
    assert!(s3.connections() < 16, "{} connections for more than 45 requests", s3.connections());
    s3.inject(Rule::of(Fault::Drop));
    assert_unreachable(&open(s3.properties(), &[PATIENT])?).await;
    Ok(())
}

#[tokio::test]
async fn each_call_works_in_a_directory_and_none_without_its_share() -> Result<()> {
    let machine = tempfile::tempdir()?;
    let (root, unmounted) = (machine.path().join("store"), machine.path().join("unmounted"));
    let lines = vec![(URL.to_owned(), format!("file://{}", root.display()))];
    let store = open(lines.clone(), &[PATIENT])?;
    assert_unreachable(&store).await;
    fs::create_dir(&root)?;
    try_each_call(lines.clone()).await?;
    assert_eq!(store.get("a/1", 10).await?, "one object");
    assert!(matches!(store.put("../outside", Vec::new()).await, Err(StoreError::Unexpected(_))));

    // A stray file below the mount point makes no store of it.
    fs::rename(&root, &unmounted)?;
    fs::create_dir_all(root.join("lost+found"))?;
    fs::write(root.join("NOT_MOUNTED"), "")?;
    let restarted = open(lines, &[PATIENT])?;
    restarted.expect_backup_if(|| true);
    for store in [&store, &restarted] {
        assert_unreachable(store).await;
    }
    assert_eq!(fs::read_dir(&root)?.count(), 2);
    // This is how an operator says that the files are really gone.
    fs::create_dir_all(root.join(owner_folder(&run().owner)))?;
    assert!(matches!(restarted.get("a/1", 10).await, Err(StoreError::Missing(_))));
    Ok(())
}

#[tokio::test]
async fn a_listing_of_a_directory_continues_after_an_outage() -> Result<()> {
    let machine = tempfile::tempdir()?;
    let (root, unmounted) = (machine.path().join("store"), machine.path().join("unmounted"));
    fs::create_dir_all(root.join("a"))?;
    let keys = Vec::from_iter((0..2_500).map(|number| format!("a/{number:04}")));
    keys.iter().try_for_each(|key| fs::write(root.join(key), ""))?;
    let store = open(vec![(URL.to_owned(), format!("file://{}", root.display()))], &[PATIENT])?;
    let mut listing = store.list("");
    assert_eq!(listing.next_page().await?.context("a page")?.objects.len(), 1_000);
    fs::rename(&root, &unmounted)?;
    assert!(listing.next_page().await.is_err());
    fs::rename(&unmounted, &root)?;
    assert_eq!(all_keys(listing).await?, keys[1_000..]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn each_call_works_at_minio() -> Result<()> {
    let minio = RealStore::start(Product::Minio).await?;
    try_each_call_with_a_key(minio.properties()).await?;
    try_bucket(minio.properties()).await
}

#[tokio::test]
#[ignore = "needs Azurite"]
async fn each_call_works_at_azurite_with_a_key_and_with_a_token() -> Result<()> {
    let server = Azurite::start().await?;
    let lines = |secret: &str| azurite::properties(&server.endpoint, secret);
    try_each_call_with_a_key(lines(&account_key())).await?;
    for secret in [account_key(), sas_token("rwdlc")] {
        try_each_call(lines(&secret)).await?;
        let store = open(lines(&secret), &[PATIENT])?;
        store.delete(&all_keys(store.list("")).await?).await?;
    }
    let elsewhere = open(lines(&account_key()), &[PATIENT, (URL, "az://other")])?;
    assert_eq!(elsewhere.get("a", 1).await, Err(StoreError::NoSuchBucket("other".to_owned())));
    assert_eq!(elsewhere.delete(&["a".to_owned()]).await, Err(StoreError::NoSuchBucket("other".to_owned())));
    let refusal = open(lines("d3Jvbmc="), &[PATIENT])?.get("a", 1).await.err().context("a refusal")?;
    assert!(
        matches!(refusal, StoreError::AzureAccess(_)) && !refusal.to_string().contains("RequestId"),
        "{refusal}"
    );
    let said = store::check(&open(lines(&sas_token("rl")), &[PATIENT])?).await.err().context("a refusal")?;
    let said = said.to_string();
    assert!(
        said.contains("request to put") && said.contains("request to delete") && !said.contains("sig="),
        "{said}"
    );
    Ok(())
}

/// Azurite ignores the offset of a listing.
#[tokio::test]
async fn a_listing_at_azure_sends_its_offset_and_an_outage_is_no_loss() -> Result<()> {
    let azure = Web::start("http", |head, _| {
        let (name, marker) = match head {
            _ if head.contains("startFrom=kagami%2Fa%2F2&") => (["2", "3"], "next"),
            _ if head.contains("marker=next&") => (["4", "5"], ""),
            _ if head.contains("comp=list") => return Ok((200, "<html>Sign in</html>".to_owned())),
            _ => return Ok((404, String::new())),
        };
        let blobs = name.map(|name| {
            format!(
                "<Blob><Name>kagami/a/{name}</Name><Properties><Content-Length>1</Content-Length><Content-Type/>\
                 <Last-Modified>Mon, 04 Jan 2027 20:00:00 GMT</Last-Modified></Properties></Blob>"
            )
        });
        let content = format!("<Blobs>{}</Blobs><NextMarker>{marker}</NextMarker>", blobs.concat());
        Ok((200, format!("\u{feff}<?xml version=\"1.0\"?><EnumerationResults>{content}</EnumerationResults>")))
    })
    .await?;
    let store = open(azurite::properties(azure.url.trim_end_matches("/path"), &sas_token("rl")), &[PATIENT])?;
    assert_eq!(all_keys(store.list("a/").after("a/2")).await?, ["a/3", "a/4", "a/5"]);
    assert!(matches!(store.list("b/").next_page().await, Err(StoreError::Unexpected(_))));
    assert!(matches!(store.get("a/1", 1).await, Err(StoreError::Unexpected(_))));
    azure.set_away(true);
    assert_unreachable(&store).await;
    Ok(())
}

#[tokio::test]
async fn a_failing_store_says_nothing_about_objects_and_a_slow_one_is_waited_for() -> Result<()> {
    let s3 = S3::start()?;
    s3.put("a", vec![7; 1 << 20]);
    let store = open(s3.properties(), &[("remote.log.store.timeout.ms", "1000")])?;
    for fault in [Fault::Hang, Fault::Drop, Fault::CutAnswer, Fault::Fail(503, "SlowDown")] {
        s3.inject(Rule::of(fault));
        assert!(matches!(store.get("a", 1 << 20).await, Err(StoreError::Unavailable(_))), "{fault:?}");
        s3.heal();
    }
    assert_eq!(
        (store.counters().requests(store::Call::Get), store.counters().failures(store::Call::Get)),
        (4, 4)
    );

    // Twice the time-out, with progress all along.
    s3.set_rate(Some(512 << 10));
    s3.inject(Rule::of(Fault::Fail(500, "InternalError")).times(2));
    let reading = tokio::time::timeout(Duration::from_secs(60), store.repeated(|| store.get("a", 1 << 20)));
    assert_eq!((reading.await??.len(), store.counters().bytes(store::Call::Get)), (1 << 20, 1 << 20));

    // The server closes the connection that was kept.
    let store = open(s3.properties(), &[PATIENT])?;
    store.put("b", vec![Bytes::from("b")]).await?;
    s3.inject(Rule::of(Fault::Drop).times(1));
    assert_eq!(store.get("b", 1).await?, "b");

    s3.inject(Rule::of(Fault::Hold));
    let is_held = eventually("a held PUT", Duration::from_secs(60), || async { Ok(s3.held().pop()) });
    tokio::select! {
        outcome = store.put("late", vec![Bytes::from("x")]) => panic!("{outcome:?}"),
        held = is_held => assert_eq!((held?, s3.object("late")), ("late".to_owned(), None)),
    }
    s3.release();
    assert_eq!(store.get("late", 1).await?, "x");
    Ok(())
}

#[tokio::test]
async fn a_trailer_costs_one_request_and_damage_is_told_from_an_outage() -> Result<()> {
    let s3 = S3::start()?;
    let (objects, run) = (objects(open(s3.properties(), &[PATIENT])?), run());
    let [usual, crowded, lost] = [build(0..4, 400 << 10)?, build(4..4_000, 1)?, build(4_000..4_001, 1)?];
    for built in [&usual, &crowded] {
        objects.upload(&run, built).await?;
    }
    let readers = (0..50).map(|_| objects.trailer(&run, usual.object));
    futures::future::try_join_all(readers).await?;
    let trailer = objects.trailer(&run, usual.object).await?;
    assert_eq!(s3.requests(Call::Get, ""), 1);
    assert_eq!(objects.trailer(&run, crowded.object).await?.after.state()?.entries().len(), 3_996);
    assert_eq!(s3.requests(Call::Get, ""), 3);

    s3.flip_bit(&object_key(&run, &usual.object.name), 1 << 20)?;
    let memory = objects.read_memory().reserve(4 << 20).await;
    let read = objects.read_blocks(&run, &usual.object.name, &trailer.blocks, memory).await;
    assert!(matches!(read, Err(ObjectError::Damaged { offsets, .. }) if offsets == (Offset(2)..Offset(4))));
    assert_eq!(objects.read_memory().used_bytes(), 0);

    s3.inject(Rule::of(Fault::Fail(404, "")).times(1));
    assert!(matches!(objects.trailer(&run, lost.object).await, Err(ObjectError::NotNow(_))));
    assert!(matches!(objects.trailer(&run, lost.object).await, Err(ObjectError::Damaged { .. })));
    s3.put(&object_key(&run, &lost.object.name), build(4_001..4_002, 1)?.parts.concat());
    assert!(matches!(objects.trailer(&run, lost.object).await, Err(ObjectError::Damaged { .. })));
    Ok(())
}

#[tokio::test]
async fn a_long_run_is_listed_once_and_then_only_where_it_is_read() -> Result<()> {
    let s3 = S3::start()?;
    let small = ("remote.log.memory.bytes", "1048576");
    let (objects, run) = (objects(open(s3.properties(), &[PATIENT, small])?), run());
    let put = |first: i64, end: i64, epoch: i32| {
        let (epoch, newest_timestamp_ms) = (LeaderEpoch(epoch), end);
        let name = ObjectName {
            first: Offset(first),
            end: Offset(end),
            epoch,
            newest_timestamp_ms,
            crc: 0,
            batch_bytes: None,
            size_bytes: None,
        };
        s3.put(&object_key(&run, &name), vec![0; (end - first) as usize]);
        RemoteObject { name, size_bytes: (end - first) as u64 }
    };
    let mut all = Vec::from_iter((0..2_500).map(|index| put(10 * index, 10 * index + 10, 1)));
    // It begins in the first page, and wins over objects of the second.
    let long = put(9_900, 10_500, 2);
    let serving = async |offset: i64, end: i64| {
        let piece = objects.piece_at(&run, Offset(offset)..Offset(end)).await?;
        anyhow::Ok(piece.context("a piece")?.object)
    };
    assert_eq!(objects.size_bytes(&run, Offset(0)..Offset(25_000)).await?, 25_000);
    assert_eq!(serving(24_999, 25_000).await?, Some(all[2_499]));
    assert_eq!(s3.requests(Call::List, ""), 3);
    assert_eq!(serving(10_400, 25_000).await?, Some(long));
    assert_eq!(serving(5, 25_000).await?, Some(all[0]));
    assert_eq!(serving(15, 25_000).await?, Some(all[1]));
    assert_eq!(s3.requests(Call::List, ""), 5);
    assert!(objects.cached_bytes() <= 64 << 10);
    assert_eq!(objects.size_bytes(&run, Offset(5)..Offset(24_000)).await?, 23_995);
    let reaching = objects.first_reaching(&run, Offset(0)..Offset(25_000), 20_005).await?;
    assert_eq!(reaching.context("a piece")?.object, Some(all[2_000]));

    all.push(put(25_000, 25_010, 1));
    assert_eq!(serving(25_000, 25_010).await?, Some(all[2_500]));
    let (listed, committed) = (s3.requests(Call::List, ""), put(25_010, 25_020, 1));
    objects.note_committed(&run, committed);
    assert_eq!((serving(25_015, 25_020).await?, s3.requests(Call::List, "")), (Some(committed), listed));

    s3.delete(&object_key(&run, &all[7].name))?;
    let gaps = objects.gaps(&run, Offset(0)..Offset(25_030)).await?;
    assert_eq!(gaps, [Offset(70)..Offset(80), Offset(25_020)..Offset(25_030)]);
    assert_eq!(serving(75, 25_020).await?, None);
    Ok(())
}

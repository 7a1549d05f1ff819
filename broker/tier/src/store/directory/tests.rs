use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use common::config::Properties;
use common::config::remote_store::URL;
use proptest::prelude::*;
use tempfile::TempDir;

use super::changes::{PARTIAL, Step};
use super::*;
use crate::store::{Backend, Store};

const KEY: &str = "c/AAAAAAAAAAAAAAAAAAAAAA/owner";

type Hook = Arc<dyn Fn(usize, Step) -> io::Result<()> + Send + Sync>;

#[derive(Default)]
pub(super) struct Faults {
    steps: Mutex<Vec<Step>>,
    /// It gets the number of each step.
    hook: Mutex<Option<Hook>>,
}

impl Faults {
    pub(super) fn before(&self, step: Step) -> io::Result<()> {
        let number = {
            let mut steps = self.steps.lock();
            steps.push(step);
            steps.len() - 1
        };
        let hook = self.hook.lock().clone();
        hook.map_or(Ok(()), |hook| hook(number, step))
    }
}

fn open(root: &Path, timeout: Duration) -> (Store, Arc<Directory>) {
    let keys = Properties::from_iter([(URL, format!("file://{}", root.display()))]);
    let config = StoreConfig { is_read_only: false, timeout, ..StoreConfig::for_reading(&keys).unwrap() };
    let store = Store::open(&config).unwrap();
    let Backend::Directory(directory) = &store.shared.backend else { panic!("no directory") };
    let directory = directory.clone();
    (store, directory)
}

fn patient(root: &Path) -> (Store, Arc<Directory>) {
    open(root, Duration::from_secs(600))
}

fn halves(text: &'static str) -> Vec<Bytes> {
    vec![Bytes::from(&text[..1]), Bytes::from(&text[1..])]
}

fn unfinished(root: &Path) -> Vec<PathBuf> {
    fs::read_dir(root.join(PARTIAL)).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test]
async fn a_file_is_synced_before_it_gets_its_name_and_each_folder_after_that() {
    use Step::{Place, Remove, Sync, SyncFolder, Write};
    let root = TempDir::new().unwrap();
    let (store, directory) = patient(root.path());
    store.put("a/b", halves("new")).await.unwrap();
    store.delete(&["a/b".to_owned()]).await.unwrap();
    let expected = [Write, Write, Sync, Place, SyncFolder, SyncFolder, Remove, SyncFolder];
    assert_eq!(*directory.faults.steps.lock(), expected);
    assert!(!root.path().join("a").exists());
}

#[tokio::test]
async fn a_crash_at_any_step_leaves_a_whole_object_and_its_remains_are_removed() {
    for last in 0.. {
        let root = TempDir::new().unwrap();
        patient(root.path()).0.put(KEY, halves("old")).await.unwrap();
        let (dying, directory) = patient(root.path());
        let die = move |number, _| if number < last { Ok(()) } else { Err(io::Error::other("dead")) };
        *directory.faults.hook.lock() = Some(Arc::new(die));
        if dying.put(KEY, halves("new")).await.is_ok() {
            assert_eq!(last, 7);
            break;
        }
        let (store, is_placed) = (patient(root.path()).0, last > 3);
        assert_eq!(store.get(KEY, 3).await.unwrap(), if is_placed { "new" } else { "old" });
        assert_eq!(store.list("").next_page().await.unwrap().unwrap().objects.len(), 1);
        assert_eq!(unfinished(root.path()).len(), usize::from(!is_placed));
        for path in unfinished(root.path()) {
            File::open(path).unwrap().set_modified(SystemTime::now() - Duration::from_secs(700)).unwrap();
        }
        let of_another_broker = root.path().join(PARTIAL).join("young");
        fs::write(&of_another_broker, "").unwrap();
        store.put(KEY, halves("end")).await.unwrap();
        assert_eq!(unfinished(root.path()), [of_another_broker]);
    }
}

#[tokio::test]
async fn a_full_share_is_an_outage_and_keeps_no_part_of_the_object() {
    let root = TempDir::new().unwrap();
    let (store, directory) = patient(root.path());
    let fill = |number, _| if number == 1 { Err(ErrorKind::StorageFull.into()) } else { Ok(()) };
    *directory.faults.hook.lock() = Some(Arc::new(fill));
    assert!(store.put(KEY, halves("new")).await.unwrap_err().is_passing());
    assert!(unfinished(root.path()).is_empty());
    assert!(matches!(store.get(KEY, 3).await, Err(StoreError::Missing(_))));
    store.put(KEY, halves("new")).await.unwrap();
}

#[tokio::test]
async fn a_share_that_hangs_is_an_outage() {
    let root = TempDir::new().unwrap();
    let (store, directory) = open(root.path(), Duration::from_millis(100));
    let (release, held) = std::sync::mpsc::channel::<()>();
    let held = Mutex::new(held);
    *directory.faults.hook.lock() = Some(Arc::new(move |_, _| held.lock().recv().map_err(io::Error::other)));
    let error = store.put(KEY, halves("new")).await.unwrap_err();
    assert!(error.is_passing() && error.to_string().contains("not responded for 100 ms"), "{error}");
    drop(release);
}

#[test]
fn a_page_opens_only_the_folders_that_hold_its_keys() {
    let root = TempDir::new().unwrap();
    for folder in 0..20 {
        fs::create_dir(root.path().join(format!("{folder:02}"))).unwrap();
        (0..10).for_each(|name| fs::write(root.path().join(format!("{folder:02}/{name}")), "").unwrap());
    }
    let (_store, directory) = patient(root.path());
    let (first, cursor) = directory.page(Cursor::new("", "10/3", false), 2).unwrap();
    let (second, _) = directory.page(cursor, 2).unwrap();
    let keys = Vec::from_iter(first.objects.into_iter().chain(second.objects).map(|entry| entry.key));
    assert_eq!(keys, ["10/4", "10/5", "10/6", "10/7"]);
    // The names of the root and of one folder, and the four files.
    assert_eq!(directory.steps[Call::List as usize].load(Relaxed), 20 + 10 + 4);
}

/// The power fails before step `last` of an upload, and of the bytes that were not synced only `torn_bytes` stay.
/// Returns whether the upload has succeeded before that.
fn put_until_power_cut(root: &Path, key: &str, bytes: &Bytes, last: usize, torn_bytes: u64) -> bool {
    let ((store, directory), earlier) = (patient(root), unfinished(root));
    // The open file follows a rename.
    let unsynced: Arc<Mutex<Option<File>>> = Arc::default();
    let (folder, watched) = (root.to_owned(), unsynced.clone());
    *directory.faults.hook.lock() = Some(Arc::new(move |number, step| {
        match step {
            _ if number >= last => return Err(io::Error::other("no power")),
            Step::Write => {
                let new = unfinished(&folder).into_iter().find(|path| !earlier.contains(path)).unwrap();
                *watched.lock() = Some(File::options().write(true).open(new)?);
            }
            Step::Sync => *watched.lock() = None,
            _ => {}
        }
        Ok(())
    }));
    let parts = Vec::from_iter(bytes.chunks(50).map(Bytes::copy_from_slice));
    let is_stored = directory.write(key, &parts, true).is_ok();
    if let Some(file) = unsynced.lock().take() {
        file.set_len(torn_bytes.min(file.metadata().unwrap().len())).unwrap();
    }
    drop(store);
    is_stored
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn torn_writes_leave_each_object_old_or_new_and_lose_no_finished_upload(
        uploads in prop::collection::vec(("[ab]/[xy]", 1..200_usize, 0..12_usize, 0..200_u64), 1..8),
    ) {
        let (root, mut stored) = (TempDir::new().unwrap(), BTreeMap::new());
        fs::create_dir(root.path().join(PARTIAL)).unwrap();
        for (number, (key, length, last, torn_bytes)) in (1..).zip(uploads) {
            let bytes = Bytes::from(vec![number; length]);
            let is_stored = put_until_power_cut(root.path(), &key, &bytes, last, torn_bytes);
            let (_store, directory) = patient(root.path());
            if is_stored || directory.read(&key, None, length).is_ok_and(|found| found == bytes) {
                stored.insert(key, bytes);
            }
            let listed = directory.page(Cursor::new("", "", false), 100).unwrap().0.objects;
            let read = |key: String| (key.clone(), directory.read(&key, None, 200).unwrap());
            prop_assert_eq!(&BTreeMap::from_iter(listed.into_iter().map(|entry| read(entry.key))), &stored);
        }
    }

    /// A hyphen sorts before the slash, and a digit behind it.
    #[test]
    fn a_listing_is_that_of_a_bucket(
        keys in prop::collection::btree_set("(a[0-]?/){0,3}a[0-]?[x-]{2}", 0..40),
        empty_folders in prop::collection::vec("(a[0-9]/){1,2}", 0..12),
        folder in "(a/)?",
        after in "[a0/-]{0,5}",
        is_shallow: bool,
    ) {
        let root = TempDir::new().unwrap();
        let (_store, directory) = patient(root.path());
        for path in keys.iter().map(|key| root.path().join(key)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        empty_folders.iter().for_each(|folder| fs::create_dir_all(root.path().join(folder)).unwrap());
        let shown = keys.iter().filter_map(|key| {
            let slash = key.strip_prefix(&folder)?.find('/').filter(|_| is_shallow);
            Some(slash.map_or(key.as_str(), |slash| &key[..=folder.len() + slash]))
        });
        let expected = Vec::from_iter(BTreeSet::from_iter(shown.filter(|key| *key > after.as_str())));
        let (mut cursor, mut listed) = (Cursor::new(&folder, &after, is_shallow), Vec::new());
        while !cursor.is_over() {
            let (page, next) = directory.page(cursor, 1).unwrap();
            listed.extend(page.objects.into_iter().map(|entry| entry.key).chain(page.folders));
            cursor = next;
        }
        prop_assert_eq!(listed, expected);
    }
}

#[tokio::test]
async fn a_call_that_hangs_ends_although_others_move() {
    let root = TempDir::new().unwrap();
    let (store, directory) = open(root.path(), Duration::from_millis(100));
    let (_release, held) = std::sync::mpsc::channel::<()>();
    let hanging = directory.run(crate::store::Call::Get, move |_| Ok(held.recv()));
    let others = async {
        loop {
            let _ = store.get("a", 1).await;
        }
    };
    tokio::select! {
        outcome = tokio::time::timeout(Duration::from_secs(60), hanging) => assert!(outcome.unwrap().is_err()),
        () = others => {}
    }
}

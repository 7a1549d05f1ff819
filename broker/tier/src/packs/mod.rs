//! The small uploads of `kagami backup run` share objects, the *packs* (ADR 192). A *member* of a pack is an ordinary
//! object of some run, and counts as if it lay in that run's folder.
//!
//! `format` has the bytes, and `gathering` collects the uploads of one moment. The sweep calls `repacking`, which moves
//! the members on with `merging`. `look` lists many runs at once for a command.
//!
//! The invariant: a pack is deleted only when other objects have the offsets that anything needs of it
//! (rules.md#tier-packs).

pub mod format;
mod gathering;
pub mod look;
pub(crate) mod merging;
pub(crate) mod repacking;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::metadata::tier::{Owner, Run};
use common::process::concurrent::join_all;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use uuid::Uuid;

use self::format::{Draft, IndexError, Member, PackName};
use crate::paths::{ObjectName, object_key, packs_folder};
use crate::points::reading::next_page;
use crate::store::{Entry, Store, StoreError};

const AT_ONCE: usize = 16;
const MOST_LISTINGS: usize = 6;
/// Each reader holds all members in memory. While no sweep merges so many, uploads get objects of their own.
const MOST_MEMBERS: usize = 250_000;
/// A command that has read so often from a pack downloads all of it.
const READS_BEFORE_WHOLE: u64 = 16;

/// Whether the store has answered that the object is lost or damaged.
fn is_loss(error: &StoreError) -> bool {
    matches!(error, StoreError::Missing(_) | StoreError::TooShort(_) | StoreError::Damaged { .. })
}

pub(crate) struct Pack {
    entry: Entry,
    /// In their order, and without those that were cut off.
    members: Vec<Member>,
    /// It may have had further members.
    is_damaged: bool,
    reads: AtomicU64,
    whole: OnceCell<Option<Bytes>>,
}

impl Pack {
    fn new(entry: Entry, members: Option<Vec<Member>>) -> Arc<Pack> {
        let is_there = |member: &Member| member.positions().end <= entry.size_bytes;
        let is_damaged = !members.as_ref().is_some_and(|all| all.iter().all(is_there));
        let members = members.into_iter().flatten().filter(is_there).collect();
        Arc::new(Pack { entry, members, is_damaged, reads: AtomicU64::new(0), whole: OnceCell::new() })
    }

    fn of(&self, run: &Run) -> impl Iterator<Item = &Member> {
        let rest = &self.members[self.members.partition_point(|member| member.run < *run)..];
        rest[..rest.partition_point(|member| member.run == *run)].iter()
    }
}

/// The packs of one owner, by their keys.
#[derive(Clone, Default)]
pub(crate) struct View(Arc<BTreeMap<String, Arc<Pack>>>);

impl View {
    pub fn members_of(&self, run: &Run) -> impl Iterator<Item = &Member> {
        self.0.values().flat_map(move |pack| pack.of(run))
    }

    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.0.values().flat_map(|pack| &pack.members).map(|member| &member.run)
    }
}

/// Where the bytes of an object lie.
pub(crate) struct Location {
    pub key: String,
    in_pack: Option<(Arc<Pack>, u64)>,
}

type Members = Vec<Member>;
type OwnerTest = Box<dyn Fn(&Owner) -> bool + Send + Sync>;

pub(crate) struct Packs {
    pub store: Store,
    /// Chooses the owners that are known to write no packs.
    pub absent: OnceLock<OwnerTest>,
    known: Mutex<BTreeMap<Owner, View>>,
    /// Counts the listings that have begun.
    rounds: AtomicU64,
    /// The last listing of each owner, with its round.
    listed: tokio::sync::Mutex<BTreeMap<Owner, (u64, View)>>,
    has_seen: AtomicBool,
    has_written: AtomicBool,
    /// For packs that are downloaded whole.
    room_bytes: AtomicU64,
    open: Mutex<Option<gathering::Open>>,
}

impl Packs {
    pub fn new(store: Store) -> Arc<Packs> {
        let (absent, known, rounds, listed, has_seen, has_written, room_bytes, open) = Default::default();
        Arc::new(Packs { store, absent, known, rounds, listed, has_seen, has_written, room_bytes, open })
    }

    /// Otherwise no earlier listing has shown an object that a sweep may have merged since.
    pub fn has_seen(&self) -> bool {
        self.has_seen.load(SeqCst)
    }

    pub fn has_room(&self, owner: &Owner) -> bool {
        let members = |view: &View| view.0.values().map(|pack| pack.members.len()).sum::<usize>();
        self.known.lock().get(owner).map_or(0, members) < MOST_MEMBERS
    }

    /// From a listing that begins after this call. Callers that wait together share it.
    pub async fn list(&self, owner: &Owner) -> Result<View, StoreError> {
        if self.absent.get().is_some_and(|is_absent| is_absent(owner)) {
            return Ok(View::default());
        }
        let asked = self.rounds.load(SeqCst);
        let mut listed = self.listed.lock().await;
        if let Some((_, view)) = listed.get(owner).filter(|(round, _)| *round > asked) {
            return Ok(view.clone());
        }
        let round = self.rounds.fetch_add(1, SeqCst) + 1;
        let mut before = self.known.lock().get(owner).cloned().unwrap_or_default();
        // A listing beside a sweep can miss both the old pack and the new one. Only the writer knows all old ones.
        for count in usize::from(self.has_written.load(SeqCst))..MOST_LISTINGS {
            let view = self.list_once(owner, &before).await?;
            let is_calm = before.0.keys().all(|key| view.0.contains_key(key))
                && view.0.iter().all(|(key, pack)| !pack.is_damaged || before.0.contains_key(key));
            if count > 0 && is_calm {
                self.has_seen.fetch_or(!view.0.is_empty(), SeqCst);
                self.known.lock().insert(owner.clone(), view.clone());
                listed.insert(owner.clone(), (round, view.clone()));
                return Ok(view);
            }
            before = view;
        }
        Err(StoreError::Unavailable(format!("each listing of {} differs", packs_folder(owner))))
    }

    async fn list_once(&self, owner: &Owner, before: &View) -> Result<View, StoreError> {
        let (folder, mut packs, mut unread) =
            (packs_folder(owner), Vec::new(), Vec::<(PackName, Entry)>::new());
        let mut listing = self.store.list(&folder);
        while let Some(page) = next_page(&mut listing).await? {
            for entry in page.objects {
                match before.0.get(&entry.key) {
                    Some(pack) if !pack.is_damaged && pack.entry.size_bytes == entry.size_bytes => {
                        packs.push(pack.clone());
                    }
                    _ => unread.extend(
                        entry.key.strip_prefix(&folder).and_then(PackName::parse).map(|name| (name, entry)),
                    ),
                }
            }
        }
        for some in unread.chunks(AT_ONCE) {
            let reads = Vec::from_iter(some.iter().map(|(name, entry)| self.index(owner, *name, &entry.key)));
            for ((_, entry), members) in some.iter().zip(join_all(reads).await) {
                packs.push(Pack::new(entry.clone(), members?));
            }
        }
        Ok(View(Arc::new(packs.into_iter().map(|pack| (pack.entry.key.clone(), pack)).collect())))
    }

    /// `None`: both copies are lost or damaged.
    async fn index(&self, owner: &Owner, name: PackName, key: &str) -> Result<Option<Members>, StoreError> {
        let newer = || StoreError::Unexpected(format!("only a newer version of Kagami can read {key}"));
        for positions in name.index_positions() {
            match self.store.get_range(key, positions).await.map(|bytes| name.parse_index(owner, &bytes)) {
                Ok(Ok(members)) => return Ok(Some(members)),
                Ok(Err(IndexError::Unknown)) => return Err(newer()),
                Err(error) if !is_loss(&error) => return Err(error),
                Ok(Err(IndexError::Damaged)) | Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Returns the key and the bytes.
    async fn put(&self, owner: &Owner, draft: Draft) -> Result<(String, Bytes), StoreError> {
        let unreadable = || StoreError::Unexpected("the index of a new pack contradicts itself".to_owned());
        let (name, members, bytes) = draft.encode(owner, Uuid::new_v4()).ok_or_else(unreadable)?;
        let key = format!("{}{name}", packs_folder(owner));
        self.has_seen.store(true, SeqCst);
        self.store.put(&key, vec![bytes.clone()]).await?;
        // Its time matters only once it is damaged, and then a listing tells that.
        let entry = Entry { key: key.clone(), size_bytes: name.size_bytes, modified_ms: i64::MAX };
        let pack = Pack::new(entry, Some(members));
        Arc::make_mut(&mut self.known.lock().entry(owner.clone()).or_default().0).insert(key.clone(), pack);
        self.has_written.store(true, SeqCst);
        Ok((key, bytes))
    }

    /// As far as the last listing tells.
    pub fn locate(&self, run: &Run, name: &ObjectName) -> Location {
        let view = self.known.lock().get(&run.owner).cloned().unwrap_or_default();
        let find = |pack: &Arc<Pack>| {
            Some((pack.clone(), pack.of(run).find(|it| it.object.name == *name)?.position))
        };
        let in_pack = view.0.values().filter_map(find).min_by_key(|(pack, _)| pack.is_damaged);
        let key = in_pack.as_ref().map_or_else(|| object_key(run, name), |(pack, _)| pack.entry.key.clone());
        Location { key, in_pack }
    }

    /// `positions` count from the start of the object.
    pub async fn read(&self, location: &Location, positions: Range<u64>) -> Result<Bytes, StoreError> {
        let Some((pack, start)) = &location.in_pack else {
            return self.store.get_range(&location.key, positions).await;
        };
        let positions = start + positions.start..start + positions.end;
        if pack.reads.fetch_add(1, SeqCst) >= READS_BEFORE_WHOLE {
            let size_bytes = pack.entry.size_bytes;
            let download = || async {
                self.room_bytes.try_update(SeqCst, SeqCst, |room| room.checked_sub(size_bytes)).ok()?;
                self.store.get_range(&location.key, 0..size_bytes).await.ok()
            };
            if let Some(whole) = Box::pin(pack.whole.get_or_init(download)).await
                && positions.end <= size_bytes
            {
                return Ok(whole.slice(positions.start as usize..positions.end as usize));
            }
        }
        self.store.get_range(&location.key, positions).await
    }
}

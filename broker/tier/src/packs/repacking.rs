//! The sweep's work on the packs of one owner. It copies the needed members, reads the copies back, and only then
//! deletes the packs. So it may be killed at any step, and the next sweep merges what it has left twice.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_log::invariant::check;
use bytes::Bytes;
use common::ids::Offset;
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, Run};
use common::process::concurrent::{join_all, spawn_blocking};
use common::process::fault;

use super::format::{Draft, FULL_BYTES, FULL_MEMBERS, Member, is_small};
use super::merging::{Source, merge};
use super::{AT_ONCE, Pack, Packs, is_loss};
use crate::paths::{Place, object_key};
use crate::points::sweeping::{Deleted, SweepError};
use crate::points::{Needed, needs_of};
use crate::store::StoreError;

const DAY_MS: i64 = 86_400_000;
/// Fewer packs are rewritten only for a member that has to leave.
const MANY_PACKS: usize = 8;

pub struct Repacking<'a> {
    pub owner: &'a Owner,
    /// The sweep's judgement of an object.
    pub deletes: &'a (dyn Fn(&Place) -> bool + Sync),
    pub image: &'a MetadataImage,
    /// A wrong time only changes the costs.
    pub now_ms: i64,
    /// When the store got the oldest point that stays.
    pub oldest_point_ms: i64,
    pub compresses: bool,
}

/// The members of a pack that stay.
type Kept<'a> = (&'a Pack, &'a Member);

impl Repacking<'_> {
    fn is_dropped(&self, member: &Member) -> bool {
        (self.deletes)(&Place::Log(member.run.clone(), member.object.name))
    }

    fn is_due(&self, member: &Member) -> bool {
        self.now_ms.abs_diff(member.since_ms) >= DAY_MS.unsigned_abs()
    }

    /// A sound pack lives for a day. A damaged one stays for a whole window longer, in which the check reports it.
    fn is_overdue(&self, pack: &Pack) -> bool {
        pack.entry.modified_ms.saturating_add(DAY_MS) < self.oldest_point_ms
    }

    pub async fn run(&self, packs: &Packs, deleted: &mut Deleted) -> Result<(), SweepError> {
        let view = packs.list(self.owner).await?;
        let is_empty = |pack: &&Pack| pack.members.iter().all(|it| self.is_dropped(it));
        let (empty, used): (Vec<&Pack>, _) = view.0.values().map(|pack| &**pack).partition(is_empty);
        // This needs no room in the store.
        self.delete(packs, &empty, &BTreeSet::new(), deleted).await?;
        let all = used.iter().flat_map(|pack| pack.members.iter().map(move |member| (*pack, member)));
        let (dropped, mut kept): (Vec<Kept<'_>>, Vec<Kept<'_>>) =
            all.partition(|(_, it)| self.is_dropped(it));
        if used.len() < MANY_PACKS && dropped.is_empty() && !kept.iter().any(|(_, it)| self.is_due(it)) {
            return Ok(());
        }
        kept.sort_by(|(_, a), (_, b)| a.order().cmp(&b.order()));
        let (mut written, mut unread) = (Vec::new(), BTreeSet::new());
        if let Err(error) = Box::pin(self.copy(packs, &kept, &mut written, &mut unread)).await {
            // Each failed try would otherwise fill a nearly full store further.
            let _ = packs.store.delete(&written).await;
            return Err(error.into());
        }
        fault::point("tier.repack.delete", self.owner.id).await;
        self.delete(packs, &used, &unread, deleted).await?;
        Ok(packs.list(self.owner).await.map(drop)?)
    }

    async fn delete(
        &self,
        packs: &Packs,
        old: &[&Pack],
        unread: &BTreeSet<String>,
        deleted: &mut Deleted,
    ) -> Result<(), SweepError> {
        let is_copied = |pack: &Pack| !pack.is_damaged && !unread.contains(&pack.entry.key);
        let old = Vec::from_iter(old.iter().filter(|pack| is_copied(pack) || self.is_overdue(pack)));
        let dropped =
            Vec::from_iter(old.iter().flat_map(|pack| &pack.members).filter(|it| self.is_dropped(it)));
        let mut of_logs = BTreeMap::<Run, Vec<Range<Offset>>>::new();
        dropped
            .iter()
            .for_each(|it| of_logs.entry(it.run.clone()).or_default().push(it.object.name.offsets()));
        check::sweep(&of_logs, self.image.all_saved().flat_map(|(_, tier)| &tier.ranges))?;
        packs.store.delete(&Vec::from_iter(old.iter().map(|pack| pack.entry.key.clone()))).await?;
        deleted.objects += dropped.len() as u64;
        deleted.bytes += dropped.iter().map(|it| it.object.size_bytes).sum::<u64>();
        Ok(())
    }

    /// `written` gets the keys of the new packs, and `unread` those of the old ones that have not given out a member.
    async fn copy(
        &self,
        packs: &Packs,
        mut rest: &[Kept<'_>],
        written: &mut Vec<String>,
        unread: &mut BTreeSet<String>,
    ) -> Result<(), StoreError> {
        let (mut live, mut draft) = (Needed::default(), Draft::default());
        live.add(needs_of(self.image));
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take(FULL_MEMBERS).take_while(|(_, member)| {
                bytes += member.object.size_bytes;
                bytes <= FULL_BYTES
            });
            let some;
            (some, rest) = rest.split_at(fitting.count());
            let (read, compresses) = (read_all(packs, some, unread).await?, self.compresses);
            let sources = Vec::from_iter(read.iter().map(|((_, member), bytes)| Source {
                is_live: live.touches(&member.run, member.object.name.offsets()),
                member: (*member).clone(),
                bytes: bytes.clone(),
            }));
            let merged = spawn_blocking(move || merge(sources, compresses)).await;
            let (merged, damaged) = merged.map_err(|error| StoreError::Unavailable(error.to_string()))?;
            // The damage may have happened on the way, so the bytes are read anew. A sound twin overwrites them.
            for place in damaged {
                for ((_, member), bytes) in read_all(packs, &[read[place].0], unread).await? {
                    put_own(packs, member, &bytes).await?;
                }
            }
            let (small, own): (Vec<_>, Vec<_>) =
                merged.into_iter().partition(|(it, _)| is_small(&it.object.name) && !self.is_due(it));
            for some in own.chunks(AT_ONCE) {
                let puts = Vec::from_iter(some.iter().map(|(member, bytes)| put_own(packs, member, bytes)));
                join_all(puts).await.into_iter().collect::<Result<(), _>>()?;
            }
            small.into_iter().for_each(|(member, bytes)| draft.push(member, bytes));
            if draft.is_full() || (rest.is_empty() && draft.count() > 0) {
                let (key, bytes) = packs.put(self.owner, std::mem::take(&mut draft)).await?;
                written.push(key.clone());
                read_back(packs, &key, &bytes).await?;
            }
        }
        Ok(())
    }
}

async fn put_own(packs: &Packs, member: &Member, bytes: &Bytes) -> Result<(), StoreError> {
    let key = object_key(&member.run, &member.object.name);
    packs.store.put(&key, vec![bytes.clone()]).await?;
    read_back(packs, &key, bytes).await
}

async fn read_back(packs: &Packs, key: &str, bytes: &Bytes) -> Result<(), StoreError> {
    let differs = || StoreError::Unexpected(format!("it gives out other bytes for {key} than it has stored"));
    (packs.store.get(key, bytes.len()).await? == *bytes).then_some(()).ok_or_else(differs)
}

/// The members are neighbours in their order, so one request reads those of a pack.
async fn read_all<'a>(
    packs: &Packs,
    wanted: &[Kept<'a>],
    unread: &mut BTreeSet<String>,
) -> Result<Vec<(Kept<'a>, Bytes)>, StoreError> {
    let mut places = BTreeMap::<&str, Vec<usize>>::new();
    for (place, (pack, _)) in wanted.iter().enumerate() {
        places.entry(&pack.entry.key).or_default().push(place);
    }
    let mut read = vec![None; wanted.len()];
    for (key, places) in places {
        let positions = |place: &usize| wanted[*place].1.positions();
        let start = places.iter().map(|place| positions(place).start).min().unwrap_or(0);
        let end = places.iter().map(|place| positions(place).end).max().unwrap_or(0);
        let all = packs.store.get_range(key, start..end).await;
        for place in &places {
            let own = positions(place);
            let bytes = match &all {
                // A copy frees the dropped members between them.
                Ok(all) => {
                    Ok(Bytes::copy_from_slice(&all[(own.start - start) as usize..(own.end - start) as usize]))
                }
                Err(error) if is_loss(error) => packs.store.get_range(key, own).await,
                Err(error) => Err(error.clone()),
            };
            match bytes {
                Ok(bytes) => read[*place] = Some(bytes),
                Err(error) if is_loss(&error) => drop(unread.insert(key.to_owned())),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(wanted.iter().zip(read).filter_map(|(kept, bytes)| Some((*kept, bytes?))).collect())
}

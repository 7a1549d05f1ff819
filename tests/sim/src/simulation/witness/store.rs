//! The bucket at the third place.

use std::collections::{BTreeMap, BTreeSet};

use common::metadata::witness::{Folder, Term};
use kagami_mirror::synchronous::witness::claims::{Creation, Reading, Side, creates_only_once};

use super::network::{Answer, Call};
use super::{Mutation, World};

#[derive(Default)]
pub struct Bucket {
    pub anchors: BTreeSet<Folder>,
    claims: BTreeMap<(Folder, Term), Side>,
}

#[derive(Default)]
pub struct Store {
    pub bucket: Bucket,
    /// This site reaches another bucket under the same name.
    pub namesake: Option<(usize, Bucket)>,
    pub ignores_condition: bool,
}

impl Store {
    fn bucket_of(&mut self, site: usize) -> &mut Bucket {
        match &mut self.namesake {
            Some((misled, bucket)) if *misled == site => bucket,
            _ => &mut self.bucket,
        }
    }

    fn create(&mut self, site: usize, key: (Folder, Term), side: Side) -> Creation {
        if !self.ignores_condition && self.bucket_of(site).claims.contains_key(&key) {
            return Creation::Refused;
        }
        self.bucket_of(site).claims.insert(key, side);
        Creation::Created
    }
}

impl World {
    pub(super) fn serve_at_store(&mut self, site: usize, call: Call) -> Option<Answer> {
        match call {
            Call::Create(agreement, side) => {
                let creation = self.store.create(site, (agreement.settings.folder, agreement.term), side);
                self.trace(format_args!("store: {side:?} claims {:?}: {creation:?}", agreement.term));
                self.oracle.first_claims.entry(agreement.term).or_insert(side);
                Some(Answer::Creation(agreement.term, creation))
            }
            Call::ReadClaim(agreement) => {
                let owner =
                    self.store.bucket_of(site).claims.get(&(agreement.settings.folder, agreement.term));
                Some(Answer::Claim(agreement, owner.copied()))
            }
            Call::ReadAnchor(folder, reading) => {
                if self.is(Mutation::AnchorComesBack) && site == self.standby() {
                    self.store.bucket.anchors.insert(folder);
                }
                let has_anchor = self.store.bucket_of(site).anchors.contains(&folder)
                    || self.is(Mutation::AnchorIsNotRead);
                Some(Answer::Anchor(Reading { has_anchor, ..reading }))
            }
            _ => unreachable!("the store serves no other call"),
        }
    }

    /// `None`: the store is unreachable or unfit.
    pub(super) fn create_folder(&mut self, site: usize) -> Option<Folder> {
        if self.network.cuts.to_store[site] || self.network.cuts.from_store[site] {
            return None;
        }
        let (folder, trial) = (Folder(self.random.number().into()), self.fresh_term());
        let [first, second] = [(); 2].map(|()| self.store.create(site, (folder, trial), Side::Standby));
        (creates_only_once(first, second) || self.is(Mutation::StoreIsNotChecked)).then(|| {
            self.store.bucket_of(site).anchors.insert(folder);
            folder
        })
    }
}

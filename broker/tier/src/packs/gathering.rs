//! Uploads that come at about the same time wait for each other, and then share one PUT and its outcome.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::metadata::tier::Owner;
use futures::FutureExt;
use futures::future::{BoxFuture, WeakShared};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::Packs;
use super::format::{Draft, Member};
use crate::store::StoreError;

/// The leaders upload for a restore point in one burst. So long a pause ends it.
const QUIET: Duration = Duration::from_millis(25);
const MOST_PAUSES: usize = 20;

pub(super) struct Open {
    owner: Owner,
    /// `None` once the PUT has begun.
    draft: Arc<Mutex<Option<Draft>>>,
    /// The members drive it, so it ends when the last of them gives up.
    outcome: WeakShared<BoxFuture<'static, Result<(), StoreError>>>,
}

impl Packs {
    pub async fn upload(self: &Arc<Self>, member: Member, bytes: Bytes) -> Result<(), StoreError> {
        let (owner, mut waiting) = (member.run.owner.clone(), Some((member, bytes)));
        let outcome = {
            let mut open = self.open.lock();
            let joined = open.as_ref().filter(|open| open.owner == owner).and_then(|open| {
                let (outcome, mut draft) = (open.outcome.upgrade()?, open.draft.lock());
                let draft = draft.as_mut().filter(|draft| !draft.is_full())?;
                let (member, bytes) = waiting.take()?;
                draft.push(member, bytes);
                Some(outcome)
            });
            joined.unwrap_or_else(|| {
                let mut draft = Draft::default();
                waiting.into_iter().for_each(|(member, bytes)| draft.push(member, bytes));
                let draft = Arc::new(Mutex::new(Some(draft)));
                let outcome = self.clone().gather(owner.clone(), draft.clone()).boxed().shared();
                *open = outcome.downgrade().map(|outcome| Open { owner, draft, outcome });
                outcome
            })
        };
        outcome.await
    }

    async fn gather(
        self: Arc<Self>,
        owner: Owner,
        draft: Arc<Mutex<Option<Draft>>>,
    ) -> Result<(), StoreError> {
        let count = || draft.lock().as_ref().map(Draft::count);
        for _ in 0..MOST_PAUSES {
            let before = count();
            sleep(QUIET).await;
            if count() == before {
                break;
            }
        }
        let closed = draft.lock().take().unwrap_or_default();
        self.put(&owner, closed).await.map(drop)
    }
}

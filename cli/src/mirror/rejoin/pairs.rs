//! Splits a failback by mirror, if the other cluster has several mirrors of this one. The topics of each go into that
//! mirror's own reverse mirror, and the two are a *pair* (ADR 122).

use std::collections::BTreeSet;

use cli_support::admin::gather::{MirrorLook, copied_by};
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use cli_support::site::Site;
use common::words;
use kagami_mirror::operation::dry_run::Preview;
use kagami_mirror::topics::partitions::DescribedPartition;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::list_mirrors::PeerMirror;
use protocol::mirror::roles::{DescribedRole, Role};

use super::screen;
use crate::mirror::cuts::Cuts;
use crate::mirror::older::Older;
use crate::mirror::pair::way_back::reverse_mirror;
use crate::mirror::results::{counted, tell};

/// The part of a failback that concerns one pair of mirrors.
pub struct PairTopics<'a> {
    /// The mirror of the other cluster.
    pub first: &'a MirrorLook,
    pub reverse: String,
    pub topics: BTreeSet<String>,
}

pub struct OtherCluster<'a> {
    pub site: &'a Site,
    pub id: &'a str,
    /// Those that have copied from this cluster.
    pub mirrors: &'a [MirrorLook],
}

pub fn default_name(from: &Site) -> String {
    if from.name().contains(':') { "back".to_owned() } else { format!("from-{}", from.name()) }
}

impl<'a> OtherCluster<'a> {
    /// `selected` has the topics of `--topic`, and `named` is `--mirror`. Empty: none of the mirrors has such a topic.
    pub async fn pairs(
        &self,
        here: &mut Session,
        selected: Option<&BTreeSet<String>>,
        named: Option<&str>,
        is_forced: bool,
    ) -> Result<Vec<PairTopics<'a>>, Failure> {
        let (mut pairs, mut ranks) = (Vec::<PairTopics<'a>>::new(), Vec::new());
        let mut refusals = Vec::new();
        for first in self.mirrors {
            let topics = first.partitions.iter().map(|one| one.topic.clone());
            let topics =
                BTreeSet::from_iter(topics.filter(|topic| selected.is_none_or(|all| all.contains(topic))));
            if topics.is_empty() {
                continue;
            }
            let (reverse, exists) =
                match Box::pin(reverse_mirror(here, self.site, self.peer(first, &pairs))).await {
                    // The refusal counts only if this pair is to fail back.
                    Err(refusal @ Failure::Refused(_)) => {
                        refusals.push((&first.head.mirror_name, refusal));
                        (String::new(), false)
                    }
                    chosen => chosen?,
                };
            let has_choice = selected.is_none() && self.mirrors.len() > 1;
            // The repetition of a forced failback must not go on to the next pair.
            let is_done = has_choice
                && !is_forced
                && exists
                && topics.is_subset(&Box::pin(copied_by(here, &reverse)).await?);
            let still_copies = has_choice
                && (first.head.drill.is_some() || !first.partitions.iter().any(|one| one.writable));
            let is_unnamed = named != Some(&*reverse) && named != Some(first.head.mirror_name.as_str());
            ranks.push((
                has_choice && named != Some(&*reverse),
                has_choice && is_unnamed,
                still_copies,
                is_done,
            ));
            pairs.push(PairTopics { first, reverse, topics });
        }
        // The pair that the operator names comes first, and then those that wait for their failback.
        let best = ranks.iter().min().copied();
        let chosen = pairs.into_iter().zip(ranks).filter(|(_, rank)| Some(*rank) == best);
        let mut pairs = Vec::from_iter(chosen.map(|(pair, _)| pair));
        refusals.retain(|(name, _)| pairs.iter().any(|pair| pair.first.head.mirror_name == **name));
        if let Some((_, refusal)) = refusals.pop() {
            return Err(refusal);
        }
        let in_pairs: usize = pairs.iter().map(|pair| pair.topics.len()).sum();
        match (&mut pairs[..], selected) {
            ([only], Some(selected)) => only.topics.clone_from(selected),
            ([_, _, ..], _) if named.is_some() => {
                return Err(self.choose_one(&pairs, "--mirror names only one"));
            }
            ([_, _, ..], Some(selected)) if in_pairs < selected.len() => {
                return Err(self.choose_one(&pairs, "some topics are in none of them"));
            }
            _ => {}
        }
        Ok(pairs)
    }

    fn peer(&self, first: &MirrorLook, earlier: &[PairTopics<'_>]) -> PeerMirror {
        let name = first.head.mirror_name.clone();
        let others =
            self.mirrors.iter().map(|other| other.head.mirror_name.clone()).filter(|other| *other != name);
        let topics = BTreeSet::from_iter(first.partitions.iter().map(|one| one.topic.as_str()));
        PeerMirror {
            cluster_id: text(self.id),
            topics: topics.into_iter().map(text).collect(),
            other_mirrors: others.chain(earlier.iter().map(|pair| text(&pair.reverse))).collect(),
            new_name: if self.mirrors.len() == 1 { text(&default_name(self.site)) } else { name.clone() },
            name,
            ..Default::default()
        }
    }

    /// A mirror that was deleted after its failover lists no topics, so the failback has left them out.
    pub async fn require_none_deleted(&self, here: &mut Session) -> Result<(), Failure> {
        here.renew();
        let described =
            here.call(DescribeMirrorsRequest { summary_only: true, ..Default::default() }).await?;
        let has_lost_mirror = |role: &&DescribedRole| {
            let remote = role.pair.as_ref().and_then(|pair| pair.remote_mirror.as_ref());
            role.role == Role::Superseded
                && *role.peer_cluster_id == *self.id
                && remote
                    .is_some_and(|remote| self.mirrors.iter().all(|look| look.head.mirror_name != *remote))
        };
        let Some(role) = described.site.iter().flat_map(|site| &site.roles).find(has_lost_mirror) else {
            return Ok(());
        };
        let local = role.pair.as_ref().and_then(|pair| pair.local_mirror.as_ref());
        Err(Failure::refused(format!(
            "{} has also taken over mirror {}, but no longer shows it. For its topics, repeat the failback with {} and \
             --topic",
            self.site.name(),
            role.mirror_name.as_str(),
            common::words::flag("--mirror", local.unwrap_or(&role.mirror_name))
        )))
    }

    pub fn choose_one(&self, pairs: &[PairTopics<'_>], why: &str) -> Failure {
        Failure::refused(format!(
            "these topics belong to the mirrors {} of {}. Each needs a reverse mirror of its own, and {why}. Nothing was \
             changed. Run one failback for each, and choose with --topic, or with --mirror and one of: {}",
            words::some_of(pairs.iter().map(|pair| pair.first.head.mirror_name.as_str())),
            self.site.name(),
            words::some_of(pairs.iter().map(|pair| &pair.reverse))
        ))
    }
}

/// Of all pairs of one failback. A script that reads what is truncated must not get the numbers of only the last pair.
#[derive(Default)]
pub struct Totals {
    pub mirrors: Vec<String>,
    pub topics: BTreeSet<String>,
    pub preview: Preview,
    /// The partitions that this command has made copies.
    pub rejoined: Vec<DescribedPartition>,
    pub mirroring: usize,
    pub took_ms: i64,
}

impl Totals {
    pub fn tell(self, dry_run: bool, is_done: bool) {
        output::forget(&["mirror", "plan", "sync"]);
        let cuts = if dry_run { screen::cuts(&self.preview) } else { Cuts::of(&self.rejoined) };
        let planned: usize = self.preview.plan.iter().map(|topic| topic.partitions.len()).sum();
        tell!(Failback {
            mirrors: self.mirrors,
            topics: Vec::from_iter(self.topics),
            partitions: counted(planned.max(self.mirroring)),
            mirroring: (!dry_run).then(|| counted(self.mirroring)),
            took_ms: (is_done && !dry_run).then_some(self.took_ms),
            cut: cuts.as_value(),
            older: Older::of(&self.preview.plan).as_value(),
        });
    }
}

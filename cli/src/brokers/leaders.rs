//! PURE: spreads the preferred leaders of each topic, and then those of the cluster. That changes only the order of
//! replicas, which copies nothing. Brokers, topics and partitions are known by their places in the input.

use std::collections::{BTreeMap, VecDeque};

/// A change in one topic can allow a change in another. This bounds the work.
const MOST_ROUNDS: usize = 8;

struct Leaders<'a> {
    replicas: &'a mut [Vec<usize>],
    topics: &'a [usize],
    is_open: &'a [bool],
    /// How many partitions each broker leads.
    total: Vec<usize>,
    /// The same for each topic.
    by_topic: Vec<Vec<usize>>,
}

/// `topics` has the topic of each partition. Only a broker that `is_open` gets further leaders.
pub fn spread(replicas: &mut [Vec<usize>], topics: &[usize], is_open: &[bool], changeable: &[usize]) {
    let mut total = vec![0; is_open.len()];
    let mut by_topic = vec![total.clone(); topics.iter().max().map_or(0, |last| last + 1)];
    for (own, topic) in replicas.iter().zip(topics) {
        if let Some(first) = own.first() {
            total[*first] += 1;
            by_topic[*topic][*first] += 1;
        }
    }
    let mut groups: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for at in changeable.iter().filter(|at| replicas[**at].len() > 1) {
        groups.entry(topics[*at]).or_default().push(*at);
    }
    let mut leaders = Leaders { replicas, topics, is_open, total, by_topic };
    for _ in 0..MOST_ROUNDS {
        let mut has_changed = false;
        for (topic, partitions) in &groups {
            while leaders.hand_over_directly(*topic, partitions)
                || leaders.hand_over_by_chain(*topic, partitions)
            {
                has_changed = true;
            }
        }
        if !has_changed {
            break;
        }
    }
}

impl Leaders<'_> {
    /// Whether the topic becomes more even, or stays as even while the cluster becomes more even.
    fn improves(&self, topic: usize, from: usize, to: usize) -> bool {
        let leads = &self.by_topic[topic];
        (leads[from], self.total[from]) > (leads[to] + 1, self.total[to] + 1)
    }

    fn followers(&self, at: usize) -> impl Iterator<Item = usize> {
        self.replicas[at][1..].iter().copied().filter(|broker| self.is_open[*broker])
    }

    fn hand_over(&mut self, at: usize, to: usize) {
        let replicas = &mut self.replicas[at];
        let Some(slot) = replicas.iter().position(|broker| *broker == to) else { return };
        for leads in [&mut self.total, &mut self.by_topic[self.topics[at]]] {
            leads[replicas[0]] -= 1;
            leads[to] += 1;
        }
        replicas.swap(0, slot);
    }

    fn hand_over_directly(&mut self, topic: usize, partitions: &[usize]) -> bool {
        let mut has_changed = false;
        for &at in partitions {
            let best = self.followers(at).min_by_key(|to| (self.by_topic[topic][*to], self.total[*to]));
            if let Some(to) = best.filter(|to| self.improves(topic, self.replicas[at][0], *to)) {
                self.hand_over(at, to);
                has_changed = true;
            }
        }
        has_changed
    }

    /// A busy broker may share no partition with an idle one. Then each broker between them takes one and gives one.
    fn hand_over_by_chain(&mut self, topic: usize, partitions: &[usize]) -> bool {
        let mut links: BTreeMap<(usize, usize), usize> = BTreeMap::new();
        for &at in partitions {
            links.extend(self.followers(at).map(|to| ((self.replicas[at][0], to), at)));
        }
        let mut starts = Vec::from_iter(links.keys().map(|(from, _)| *from));
        starts.dedup();
        let Some(chain) = starts.into_iter().find_map(|start| self.chain_from(topic, start, &links)) else {
            return false;
        };
        chain.into_iter().for_each(|(at, to)| self.hand_over(at, to));
        true
    }

    /// `links` has a partition that one broker can hand to another. Returns partitions with their new leaders.
    fn chain_from(
        &self,
        topic: usize,
        start: usize,
        links: &BTreeMap<(usize, usize), usize>,
    ) -> Option<Vec<(usize, usize)>> {
        let mut is_reached = vec![false; self.total.len()];
        is_reached[start] = true;
        let mut queue = VecDeque::from([(start, Vec::new())]);
        while let Some((broker, chain)) = queue.pop_front() {
            if self.improves(topic, start, broker) {
                return Some(chain);
            }
            for (&(_, to), &at) in links.range((broker, 0)..(broker + 1, 0)) {
                if !std::mem::replace(&mut is_reached[to], true) {
                    queue.push_back((to, [&chain[..], &[(at, to)]].concat()));
                }
            }
        }
        None
    }
}

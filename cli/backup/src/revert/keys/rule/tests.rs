//! Random histories of one partition, with live writers, transactions, a cleaner, kills, and late writes of a killed
//! command or an old leader.

use std::collections::BTreeMap;

use super::*;

const KEYS: u64 = 5;

#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Open,
    Committed,
    Aborted,
}

struct World {
    random: u64,
    log: Vec<(Event, Outcome)>,
    cleaned: Vec<i64>,
    /// Corrections that were sent, and arrive later.
    flying: Vec<Event>,
}

impl World {
    fn below(&mut self, limit: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % limit
    }

    fn append(&mut self, event: Event, outcome: Outcome) {
        self.log.push((Event { offset: self.log.len() as i64, ..event }, outcome));
    }

    fn write(&mut self, outcome: Outcome) {
        let (key, digest) =
            ([self.below(KEYS), 0], if self.below(4) == 0 { ABSENT } else { self.random.max(1) });
        self.append(Event { offset: 0, key, digest, author: Author::Application }, outcome);
    }

    fn end_transactions(&mut self) {
        let outcome = if self.below(3) == 0 { Outcome::Aborted } else { Outcome::Committed };
        self.log.iter_mut().filter(|it| it.1 == Outcome::Open).for_each(|it| it.1 = outcome);
    }

    fn stable(&self) -> i64 {
        self.log.iter().take_while(|it| it.1 != Outcome::Open).count() as i64
    }

    fn committed(&self, offsets: Range<i64>) -> impl Iterator<Item = Event> {
        self.log
            .iter()
            .filter(move |it| it.1 == Outcome::Committed && offsets.contains(&it.0.offset))
            .map(|it| it.0)
    }

    fn meanwhile(&mut self, cleans: bool) {
        match self.below(8) {
            0 | 1 => self.write(Outcome::Committed),
            2 => self.write(Outcome::Open),
            3 => self.end_transactions(),
            4 => self.land(),
            5 if cleans => {
                let last =
                    BTreeMap::from_iter(self.committed(0..self.stable()).map(|it| (it.key, it.offset)));
                self.cleaned = self
                    .committed(0..self.stable())
                    .filter(|it| last[&it.key] != it.offset)
                    .map(|it| it.offset)
                    .collect();
            }
            _ => {}
        }
    }

    fn land(&mut self) {
        std::mem::take(&mut self.flying).into_iter().for_each(|event| self.append(event, Outcome::Committed));
    }

    /// What a command decides from the backup of the window and from Kafka's log, and whether it names a doubt.
    fn corrections(&self, window: &Range<i64>) -> (Vec<Event>, bool) {
        let (mut table, seen) = (Table::default(), self.stable());
        self.committed(0..window.start).for_each(|event| table.note_before(event, false));
        self.committed(0..window.end).for_each(|event| table.note_after(event, false));
        let mut hits = table.hits(window, 0, true);
        for event in self.committed(0..seen).filter(|it| !self.cleaned.contains(&it.offset)) {
            match hits.get_mut(&event.key) {
                Some(hit) if event.offset < window.end => assert!(hit.note_now(event)),
                Some(hit) => hit.note_later(event),
                None => {}
            }
        }
        let mut due = Vec::from_iter(hits.iter().filter_map(|(key, hit)| {
            let digest = match hit.fate() {
                Fate::Returns => self.log[hit.before_offset()? as usize].0.digest,
                Fate::Hidden(offset) => self.log[offset as usize].0.digest,
                Fate::Created => ABSENT,
                _ => return None,
            };
            Some(Event { offset: 0, key: *key, digest, author: Author::Own { seen } })
        }));
        due.sort_by_key(|event| event.key);
        (
            due,
            hits.values()
                .filter_map(Hit::unseen)
                .any(|unseen| self.cleaned.iter().any(|it| unseen.contains(it))),
        )
    }
}

/// Returns whether the table is right, and whether the command has named a doubt.
fn trial(seed: u64, cleans: bool) -> (bool, bool) {
    let mut world = World { random: seed, log: Vec::new(), cleaned: Vec::new(), flying: Vec::new() };
    let [start, end] = [12, 8].map(|most| {
        (0..=world.below(most)).for_each(|_| world.write(Outcome::Committed));
        world.stable()
    });
    let (window, mut kills, mut has_doubt) = (start..end, 0, false);
    loop {
        world.meanwhile(cleans);
        let (due, doubts) = world.corrections(&window);
        has_doubt |= doubts;
        let is_waiting =
            world.log[world.stable() as usize..].iter().any(|it| it.0.author != Author::Application);
        if due.is_empty() && world.flying.is_empty() && !is_waiting {
            break;
        }
        world.meanwhile(cleans);
        world.flying.extend(due);
        if kills < 3 && world.below(4) == 0 {
            kills += 1;
        } else {
            world.land();
            world.meanwhile(cleans);
            world.end_transactions();
        }
    }
    assert_eq!(world.corrections(&window).0, [], "seed {seed}: a second run appends something");
    world.end_transactions();
    let table = |events: &mut dyn Iterator<Item = Event>| {
        let mut table = BTreeMap::from_iter(events.map(|it| (it.key, it.digest)));
        table.retain(|_, digest| *digest != ABSENT);
        table
    };
    let good = |it: &Event| it.author == Author::Application && !window.contains(&it.offset);
    (
        table(&mut world.committed(0..i64::MAX)) == table(&mut world.committed(0..i64::MAX).filter(good)),
        has_doubt,
    )
}

#[test]
fn the_table_becomes_that_of_the_log_without_the_window() {
    assert_eq!((0..5_000).find(|seed| trial(*seed, false) != (true, false)), None);
}

#[test]
fn a_good_write_that_the_cleaner_takes_meanwhile_is_never_lost_silently() {
    let results = Vec::from_iter((0..5_000).map(|seed| trial(seed, true)));
    assert_eq!(results.iter().position(|it| *it == (false, false)), None);
    assert!(results.contains(&(false, true)));
}

#[test]
fn a_key_without_a_record_after_the_window_returns_only_if_the_window_can_have_taken_it() {
    let fate = |log_start, is_whole, is_expired| {
        let mut table = Table::default();
        table.note_before(
            Event { offset: 3, key: [1, 1], digest: 7, author: Author::Application },
            is_expired,
        );
        table.hits(&(5..9), log_start, is_whole).values().map(Hit::fate).next()
    };
    assert_eq!(fate(0, true, false), None);
    assert_eq!([fate(0, false, false), fate(4, true, false)], [Some(Fate::Returns); 2]);
    assert_eq!(fate(4, true, true), Some(Fate::Expired));
}

#[test]
fn only_the_header_of_the_same_window_is_ours() {
    let header = header_value(&(5..9), 12);
    assert_eq!(author(header.as_bytes(), &(5..9)), Author::Own { seen: 12 });
    assert_eq!([author(header.as_bytes(), &(5..10)), author(b"\xff", &(5..9))], [Author::OtherRevert; 2]);
}

//! One mirrored partition: what happens to it, and the facts that the product's verdict gets.

use broker_mirroring::metadata_sync::configs;
use broker_replica::repair::start_points::StartPoints;
use common::config::topic::TopicConfig;
use common::config::topic::copying::{LocalTopic, MayKeepLess};
use common::ids::{BrokerId, Offset};
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::mirror_state::MirrorState;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::status::readiness::{Facts, judge};
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionDetail, TopicPartitions};
use protocol::mirror::reason::DescribedReason;

use super::log::{Log, Record, retention};
use super::settings::{BROKER_KEYS, Settings, TOPIC_KEYS, redraw};
use super::{Mutation, oracle};
use crate::simulation::random::Random;
use crate::simulation::world::TOPIC;

const DAY_MS: i64 = 86_400_000;
const KEYS: usize = 30;

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Write,
    Wait { ms: i64 },
    Fetch { most: usize },
    CopyConfigs,
    Refill,
    SourceCleansUp,
    CopyCleansUp,
    SourceChangesRetention,
    CopyLosesOldest,
    ChooseStart,
    Election,
}

impl Event {
    pub const HEALING: [Event; 3] = [Event::CopyConfigs, Event::Fetch { most: usize::MAX }, Event::Refill];

    pub fn random(random: &mut Random) -> Event {
        match random.below(100) {
            0..29 => Event::Write,
            29..30 => Event::ChooseStart,
            30..55 => Event::Fetch { most: 1 + random.below(5) },
            55..63 => Event::Wait { ms: random.between(1, 50_000) },
            63..70 => Event::Wait { ms: random.between(1, 6 * DAY_MS) },
            70..74 => Event::CopyConfigs,
            74..82 => Event::Refill,
            82..88 => Event::SourceCleansUp,
            88..94 => Event::CopyCleansUp,
            94..95 => Event::SourceChangesRetention,
            95..97 => Event::CopyLosesOldest,
            _ => Event::Election,
        }
    }
}

/// What the copy's leader knows from its fetches.
#[derive(Clone, Copy)]
pub struct Fetched {
    source_start: i64,
    pub source_end: i64,
    /// When the copy last had everything.
    complete_ms: Option<i64>,
}

pub struct Pair {
    random: Random,
    mutation: Option<Mutation>,
    pub now_ms: i64,
    pub source: Log,
    source_settings: Settings,
    pub copy: Log,
    /// At each broker of the copy.
    copy_settings: Vec<Settings>,
    pub in_force: Vec<TopicConfig>,
    pub leader: usize,
    /// `mirror.topic.properties.exclude`.
    excluded: Option<&'static str>,
    pub fetched: Option<Fetched>,
    /// The operator wants no record below this offset.
    pub start_point: i64,
    config_reasons: Vec<Reason>,
    /// See `oracle::chosen_configs`. A change at the source counts from the mirror's next look at the configs.
    pub chosen: Vec<TopicConfig>,
}

impl Pair {
    pub fn new(mut random: Random, mutation: Option<Mutation>) -> Pair {
        let mut source_settings = Settings::default();
        redraw(&mut source_settings.broker, &BROKER_KEYS, 400, &mut random);
        redraw(&mut source_settings.topic, &TOPIC_KEYS, 200, &mut random);
        let mut copy_settings = vec![source_settings.clone(); 1 + random.below(3)];
        for settings in &mut copy_settings {
            settings.topic = ConfigMap::new();
            while settings.broker == source_settings.broker {
                redraw(&mut settings.broker, &BROKER_KEYS, 400, &mut random);
            }
        }
        let excluded = random.pick(&TOPIC_KEYS).filter(|_| random.chance(200)).map(|(key, _)| key);
        // An older release has made the copy, without the source's defaults.
        let is_upgraded = random.chance(300);
        let mut pair = Pair {
            random,
            mutation,
            now_ms: 0,
            source: Log::default(),
            source_settings,
            copy: Log::default(),
            copy_settings,
            in_force: Vec::new(),
            leader: 0,
            excluded,
            fetched: None,
            start_point: 0,
            config_reasons: Vec::new(),
            chosen: Vec::new(),
        };
        pair.copy_configs(if is_upgraded { MayKeepLess::OwnValues } else { MayKeepLess::AnyValue });
        pair
    }

    fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn describe_settings(&self) -> String {
        format!(
            "source {:?}, copy {:?}, excluded {:?}",
            self.source_settings, self.copy_settings, self.excluded
        )
    }

    pub fn handle(&mut self, event: Event) {
        let now_ms = self.now_ms;
        match event {
            Event::Write => {
                let key = self.random.below(KEYS);
                self.source.push(Record { offset: self.source.end, key, timestamp_ms: now_ms });
            }
            Event::Wait { ms } => self.now_ms += ms,
            Event::Fetch { most } => self.fetch(most),
            Event::CopyConfigs => self.copy_configs(MayKeepLess::OwnValues),
            Event::Refill => self.refill(),
            Event::SourceCleansUp => self.source.clean_up(&self.source_settings.in_force(), true, now_ms),
            Event::CopyCleansUp => {
                self.copy.clean_up(&self.in_force[self.leader], self.excluded.is_some(), now_ms)
            }
            Event::SourceChangesRetention => {
                redraw(&mut self.source_settings.broker, &BROKER_KEYS[1..], 400, &mut self.random);
                redraw(&mut self.source_settings.topic, &TOPIC_KEYS[1..], 200, &mut self.random);
            }
            Event::CopyLosesOldest => {
                self.copy.delete_below(self.random.between(self.copy.start, self.copy.end))
            }
            Event::ChooseStart => self.choose_start(),
            Event::Election => (self.leader, self.fetched) = (self.random.below(self.in_force.len()), None),
        }
    }

    /// An empty copy moves to its start point. The fetcher begins anew.
    fn choose_start(&mut self) {
        let chosen = self.random.between(self.source.start, self.source.end);
        self.start_point = match self.source_settings.in_force().compact {
            true => 0,
            false if self.copy.start < self.copy.end => chosen.min(self.copy.start),
            false => chosen,
        };
        self.copy.delete_below(self.start_point);
        self.fetched = None;
    }

    /// From where on the leader wants the records of a source that begins at `source_start`, and what it warns of.
    fn owed(&self, source_start: i64) -> (i64, Option<Reason>) {
        let excuses_all = self.start_point > 0 && self.is(Mutation::StartPointExcusesLaterLosses);
        let point = if excuses_all { self.copy.start } else { self.start_point };
        let mut starts = StartPoints::new(Offset(point), Default::default());
        (starts.note_source_start(Offset(source_start)).0, starts.left_out(Offset(self.copy.start)))
    }

    fn fetch(&mut self, most: usize) {
        self.copy.delete_below(self.source.start);
        for record in self.source.since(self.copy.end).iter().take(most) {
            self.copy.push(*record);
        }
        let before_ms = self.fetched.and_then(|fetched| fetched.complete_ms);
        let complete_ms = if self.copy.end == self.source.end { Some(self.now_ms) } else { before_ms };
        self.fetched =
            Some(Fetched { source_start: self.source.start, source_end: self.source.end, complete_ms });
    }

    fn copy_configs(&mut self, may_keep_less: MayKeepLess) {
        let mut source = self.source_settings.described();
        if self.is(Mutation::SourceDefaultsAreIgnored) {
            source.inherited.clear();
        }
        let mut defaults = Vec::from_iter(self.copy_settings.iter().map(Settings::defaults));
        self.chosen = oracle::chosen_configs(&self.source_settings, self.excluded, &defaults);
        if self.is(Mutation::OneBrokersDefaultsCount) {
            defaults.truncate(1);
        }
        let here = LocalTopic { own: &self.copy_settings[0].topic, defaults: &defaults };
        let plan = here.plan(&source, |key| Some(key) == self.excluded, may_keep_less);
        let exclusions = configs::Exclusions { mirror: "dr", list: self.excluded };
        self.config_reasons =
            configs::reasons(TOPIC, &source, here, &plan, false, &Default::default(), exclusions);
        for settings in &mut self.copy_settings {
            settings.topic = plan.applied_to(&settings.topic);
        }
        self.in_force = self.copy_settings.iter().map(Settings::in_force).collect();
    }

    /// Whether the source has a record below the copy's start that the retention here keeps.
    fn wants_older(&self) -> bool {
        let (retention, bytes) = (retention(&self.in_force[self.leader]), self.copy.bytes_since(0));
        let owed = self.source.since(self.owed(self.source.start).0);
        let mut older = owed.iter().take_while(|record| record.offset < self.copy.start);
        older.any(|record| retention.keeps(record.timestamp_ms, bytes, self.now_ms))
    }

    fn refill(&mut self) {
        if self.wants_older() {
            let (start, _) = self.owed(self.source.start);
            let old_start = std::mem::replace(&mut self.copy.start, start);
            let older = self.source.since(start).iter().take_while(|record| record.offset < old_start);
            self.copy.records = older.chain(&self.copy.records).copied().collect();
        }
    }

    /// What `status` shows. -1: unknown.
    pub fn lag(&self) -> i64 {
        self.fetched.map_or(-1, |fetched| fetched.source_end - self.copy.end)
    }

    pub fn verdict(&self) -> Vec<DescribedReason> {
        let mut found = self.config_reasons.clone();
        let (owed_from, warning) =
            self.fetched.map_or((i64::MAX, None), |fetched| self.owed(fetched.source_start));
        found.extend(warning);
        let starts_above = owed_from < self.copy.start;
        if starts_above && !self.is(Mutation::OnlyLogEndsAreJudged) {
            let code =
                if self.wants_older() { ReasonCode::StartsAboveSource } else { ReasonCode::ShorterRetention };
            found.push(Reason::new(code, ""));
        }
        let broker = BrokerId(self.leader as i32);
        let partition = PartitionDetail {
            state: MirrorState::Mirroring.name().into(),
            leader_id: broker.0.into(),
            lag: self.lag(),
            complete_ms_ago: match self.fetched.and_then(|fetched| fetched.complete_ms) {
                None => -1,
                Some(_) if self.is(Mutation::OldLagCounts) => 0,
                Some(complete_ms) => self.now_ms - complete_ms,
            },
            ..Default::default()
        };
        let topics = vec![TopicPartitions { partitions: vec![partition], ..Default::default() }];
        let described = &DescribedMirror { topics, ..Default::default() };
        let image = &MetadataImage::default();
        judge(Facts { image, broker, coordinator: Some(broker), described, groups: None, found })
    }
}

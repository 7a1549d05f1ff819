//! One topic during the restore: it is made ready for its records, and gets the source's configs at the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use cli_support::failure::Failure;
use common::metadata::image::ConfigMap;
use common::process::fault;
use common::words::some_of;
use futures::future::try_join_all;
use protocol::ErrorCode;
use tokio::sync::Mutex;
use uuid::Uuid;

use super::configs::{self, Changes, Loan, POLICY, RETENTION_BYTES, RETENTION_MS, Shown, UNLIMITED};
use super::kafka::lasting;
use super::overdue::{Overdue, raised_retention_ms};
use super::plan::PlannedTopic;
use super::progress::{Stage, TopicState};
use super::records::Records;
use super::steps::Steps;
use super::topics::{self, Negotiated};
use super::{offsets, survey};

pub const PAUSING: &str = "If Strimzi manages the topic, first give its KafkaTopic the annotation \
    strimzi.io/pause-reconciliation=true";

/// By group and partition.
pub type GroupOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

pub struct TopicRun<'a> {
    steps: &'a Steps<'a>,
    pub planned: &'a PlannedTopic<'a>,
    pub name: &'a str,
    pub state: RefCell<TopicState>,
    /// Its partitions store the state one after the other.
    storing: Mutex<()>,
    changing_the_policy: Mutex<()>,
    pub has_stopped_compaction: Cell<bool>,
    /// As Kafka has shown them when this run began.
    in_force: RefCell<ConfigMap>,
    /// The topic differs from the backup in a way that no repetition repairs.
    pub is_spoiled: Cell<bool>,
}

impl<'a> TopicRun<'a> {
    pub fn new(steps: &'a Steps<'a>, planned: &'a PlannedTopic<'a>) -> TopicRun<'a> {
        let (name, state) = (&planned.saved.new_name, planned.state.clone().into());
        TopicRun {
            steps,
            planned,
            name,
            state,
            storing: Mutex::default(),
            changing_the_policy: Mutex::default(),
            has_stopped_compaction: Cell::new(false),
            in_force: RefCell::default(),
            is_spoiled: Cell::new(false),
        }
    }

    pub fn id(&self) -> Uuid {
        self.state.borrow().id.unwrap_or_default()
    }

    pub fn stage(&self) -> Stage {
        self.state.borrow().stage
    }

    fn loan(&self) -> Loan {
        self.state.borrow().loan.clone().unwrap_or_default()
    }

    pub fn largest_batch_bytes(&self) -> usize {
        configs::largest_batch_bytes(&self.in_force.borrow())
    }

    pub fn spoil(&self, why: impl Into<String>) -> Failure {
        self.is_spoiled.set(true);
        Failure::refused(why)
    }

    pub async fn change(&self, change: impl FnOnce(&mut TopicState)) -> Result<(), Failure> {
        change(&mut self.state.borrow_mut());
        let _turn = self.storing.lock().await;
        let state = self.state.borrow().clone();
        self.steps.directory.store_topic(self.name, &state).await
    }

    async fn describe(&self) -> Result<Shown, Failure> {
        topics::describe(self.steps.kafka, self.name, self.id()).await
    }

    /// Makes the topic ready for its records. It checks the topic again, because the question may have been open for
    /// long. `early_offsets` are from before any of its records.
    pub async fn open(&self, early_offsets: GroupOffsets) -> Result<(), Failure> {
        let (kafka, name) = (self.steps.kafka, self.name);
        let found = kafka.patiently(async || topics::find(kafka, name).await).await?;
        let begun = self.state.borrow().id;
        if begun.is_none() {
            Box::pin(self.begin(found.is_some(), early_offsets)).await?;
            return Box::pin(self.allow_fillers()).await;
        }
        if found.map(|found| found.id) != begun {
            return Err(Failure::refused("somebody has deleted the topic at the target. Repeat the command"));
        }
        let shown = self.describe().await?;
        if self.state.borrow().loan.is_none() {
            self.change(|state| state.adopt_from_release(self.planned.saved, &shown.in_force)).await?;
        }
        self.borrow(&self.taken_away(&shown), shown).await?;
        Box::pin(self.allow_fillers()).await
    }

    /// If the target refuses another policy, pads take the place of the fillers, unless they are too slow.
    async fn allow_fillers(&self) -> Result<(), Failure> {
        let saved = self.planned.saved;
        if !saved.needs_other_policy() || self.only_pads() || self.stage() != Stage::Copying {
            return Ok(());
        }
        match lasting(Box::pin(self.stop_compaction(false)).await)? {
            Ok(_) => Ok(()),
            Err(_)
                if self.steps.plan.target.may_pad
                    && offsets::seconds(saved, true) <= offsets::MOST_SECONDS =>
            {
                self.change(|state| state.only_pads = true).await
            }
            Err(why) => Err(Failure::refused(format!(
                "{why}. To let its offsets shift, finish with --exclude, and restore it with --topic and --shift-offsets"
            ))),
        }
    }

    pub fn only_pads(&self) -> bool {
        self.state.borrow().only_pads
    }

    /// The target allows no compaction lag, so Kafka may remove records before the comparison.
    pub fn is_cleaned(&self) -> bool {
        configs::is_cleaned(&self.in_force.borrow())
    }

    fn taken_away(&self, shown: &Shown) -> ConfigMap {
        let (mut changed, state) =
            (self.loan().taken_away(&self.planned.saved.configs, &shown.in_force), self.state.borrow());
        changed.retain(|key, _| {
            state.stage == Stage::Copying || (state.still_keeps_all && configs::keeps_records(key))
        });
        changed
    }

    async fn begin(&self, exists: bool, early_offsets: GroupOffsets) -> Result<(), Failure> {
        let (Steps { kafka, directory, .. }, name, planned) = (self.steps, self.name, self.planned);
        // A run that was killed here may have changed the configs already.
        let earlier = directory.topic(name)?.filter(|state| exists && state.id.is_none());
        let loan = earlier.map(|state| {
            state.loan.unwrap_or_else(|| Loan::of_release(state.former, &planned.there.configs))
        });
        self.state.borrow_mut().loan = Some(loan.unwrap_or_default());
        directory.forget_windows(name)?;
        if !exists {
            let defaults = Shown { in_force: planned.there.configs.clone(), own: ConfigMap::new() };
            self.lend(&planned.there.borrowed, &defaults).await?;
            let replicas = if planned.there.replicas > 0 { planned.there.replicas } else { -1 };
            let told = topics::create(
                kafka,
                (name, planned.saved.partitions.len(), replicas),
                &configs::as_changes(&planned.there.borrowed),
                false,
            )
            .await?;
            if told.error_code != ErrorCode::TopicAlreadyExists.code() {
                Failure::check(
                    "Kafka has not created the topic",
                    told.error_code,
                    told.error_message.as_deref(),
                )?;
                // The answer has the id since version 7.
                let id =
                    if told.topic_id.is_nil() { topics::shown(kafka, name).await?.id } else { told.topic_id };
                return self
                    .change(|state| (state.id, state.early_offsets) = (Some(id), early_offsets))
                    .await;
            }
        }
        let found = topics::shown(kafka, name).await?;
        if found.partitions != planned.saved.partitions.len()
            || kafka.ends(name, found.id, found.partitions).await?.iter().any(|ends| ends.log_end > 0)
        {
            return Err(Failure::refused(
                "somebody else has created the topic at the target, or has written to it",
            ));
        }
        // Its creator may have chosen other configs than the plan has seen.
        let shown = topics::describe(kafka, name, found.id).await?;
        let validate = async |changes: &Changes| topics::alter(kafka, name, changes, true).await;
        let borrowed =
            Box::pin(survey::borrowed(planned.saved, (&shown.in_force, found.replicas), validate)).await?;
        self.borrow(&borrowed.map_err(Failure::refused)?.0, shown).await?;
        self.change(|state| (state.id, state.early_offsets) = (Some(found.id), early_offsets)).await
    }

    /// Notes what is borrowed, before Kafka gets it.
    async fn lend(&self, more: &ConfigMap, shown: &Shown) -> Result<(), Failure> {
        self.in_force.replace(shown.in_force.clone().into_iter().chain(more.clone()).collect());
        self.change(|state| state.loan.get_or_insert_default().extend(more, shown)).await
    }

    async fn borrow(&self, more: &ConfigMap, shown: Shown) -> Result<(), Failure> {
        self.lend(more, &shown).await?;
        Box::pin(topics::alter_everywhere(self.steps.kafka, self.name, &configs::as_changes(more))).await
    }

    /// A compacted topic takes no record without a key. False: that is not why Kafka has refused a record.
    /// `had_stopped` is from before the write, because another partition may have been first.
    pub async fn stop_compaction(&self, had_stopped: bool) -> Result<bool, Failure> {
        let _turn = self.changing_the_policy.lock().await;
        let (shown, policy) = (self.describe().await?, configs::deleting_policy());
        if !configs::is_compacted(&shown.in_force) {
            return Ok(!had_stopped && self.has_stopped_compaction.get());
        }
        if let Some(refusal) =
            topics::alter(self.steps.kafka, self.name, &configs::as_changes(&policy), true).await?
        {
            return Err(Failure::refused(format!(
                "its log start or its records without keys need {POLICY}=delete for now. {refusal}"
            )));
        }
        self.borrow(&policy, shown).await?;
        self.has_stopped_compaction.set(true);
        Ok(true)
    }

    /// Names the needed configs that somebody has changed. It sets them again, before Kafka deletes more.
    pub async fn undo_changed_configs(&self) -> Result<Option<String>, Failure> {
        let shown = self.describe().await?;
        let changed = self.taken_away(&shown);
        if changed.is_empty() {
            return Ok(None);
        }
        let names = some_of(
            changed.iter().map(|(key, value)| format!("{key} from {value} to {}", shown.in_force[key])),
        );
        // A repetition tries it again, and reports a refusal.
        _ = lasting(self.borrow(&changed, shown).await)?;
        Ok(Some(format!("somebody has changed {names} during the restore. {PAUSING}")))
    }

    /// The source's configs, with a retention that keeps the records which are overdue by now.
    async fn wanted(&self) -> Result<(ConfigMap, Vec<String>), Failure> {
        let (saved, bucket, now_ms) = (self.planned.saved, self.steps.bucket, self.steps.now_ms());
        let ages =
            try_join_all(saved.partitions.iter().map(|log| bucket.ages(log, &saved.configs, now_ms))).await?;
        let (overdue, mut raised) = (Overdue::of(saved, &ages), ConfigMap::new());
        let has_unknown_ages = !self.state.borrow().beyond_bucket.is_empty()
            && configs::limit(&saved.configs, RETENTION_MS).is_some();
        if has_unknown_ages {
            raised.insert(RETENTION_MS.to_owned(), UNLIMITED.to_owned());
        } else if overdue.raises_age {
            let firsts = saved.partitions.iter().map(async |log| {
                let _memory = self.steps.memory_for(saved, log).await;
                Box::pin(Records::passing_damage(bucket, log).first()).await
            });
            let first_ms =
                try_join_all(firsts).await?.into_iter().flatten().map(|(_, time_ms)| time_ms).min();
            let value = raised_retention_ms(&saved.configs, first_ms.unwrap_or(now_ms), self.steps.now_ms());
            raised.insert(RETENTION_MS.to_owned(), value.to_string());
        }
        raised.extend(overdue.lifts_size.then(|| (RETENTION_BYTES.to_owned(), UNLIMITED.to_owned())));
        let keys = raised.keys().cloned().collect();
        Ok((self.planned.configs.clone().into_iter().chain(raised).collect(), keys))
    }

    /// Gives the topic the source's configs, and reads them back.
    pub async fn configure(&self) -> Result<(), Failure> {
        let (kafka, name) = (self.steps.kafka, self.name);

        self.change(|state| (state.stage, state.still_keeps_all) = (Stage::Copied, state.must_keep_all()))
            .await?;
        let ((wanted, raised), shown, loan) =
            (Box::pin(self.wanted()).await?, self.describe().await?, self.loan());
        let validate = async |changes: &Changes| topics::alter(kafka, name, changes, true).await;
        let mut candidates = loan.giving_back(&wanted, &shown);
        let Negotiated { accepted, refused } = Box::pin(topics::negotiate(&candidates, &validate)).await?;
        let is_accepted = |key: &str| self.steps.accepts_loss && configs::is_about_compaction(key);
        if let Some((key, answer)) =
            refused.iter().find(|(key, _)| loan.endangers_records(key, &wanted, &shown) && !is_accepted(key))
        {
            candidates.retain(|key, _| !configs::keeps_records(key));
            let harmless = Box::pin(topics::negotiate(&candidates, &validate)).await?;
            Box::pin(topics::alter_everywhere(kafka, name, &harmless.accepted)).await?;
            return Err(Failure::refused(format!(
                "without {key}={}, Kafka would delete records, so the topic keeps its unlimited retention. {answer}. \
                 Allow that value, and repeat the command",
                wanted.get(key).map_or("its default", String::as_str)
            )));
        }
        // With the source's configs Kafka may delete records, and then no comparison would hold.
        self.change(|state| state.still_keeps_all = false).await?;
        Box::pin(topics::alter_everywhere(kafka, name, &accepted)).await?;
        fault::point("restore.configured", name).await;
        let with_value = |(key, answer): (String, String)| match wanted.get(&key) {
            Some(value) => (format!("{key}={value}"), answer),
            None => (format!("the default of {key}"), answer),
        };
        let refused = refused.into_iter().map(with_value).collect();
        self.change(|state| (state.stage, state.refused, state.raised) = (Stage::Configured, refused, raised))
            .await
    }
}

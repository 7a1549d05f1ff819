//! PURE: what is wrong with one mirror. The states of the partitions come first, because older brokers tell no more.
//! The brokers' reasons add what those states do not show.

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::topics::INCLUDE;
use common::words::{clock, count, some_of};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::third_site::is_truncation;
use kagami_mirror::status::readiness::BEHIND_MS;
use protocol::mirror::arming::ArmingState;
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::synchronous::SyncState;

use super::command::{Access, Argument, Command};
use super::finding::{Detail, Finding, Severity, are_calm, merged};
use super::mirror::{Group, Kind, MirrorStatus};
use super::synchronous;
use super::verdict::{code, open_transaction};

/// Their usual advice is to wait for the source. Unlike the reasons that its silence explains, they stay in the status.
const ENDED_BY_COPYING: &[ReasonCode] = {
    use ReasonCode::*;
    &[SyncJoining, GroupOffsetsAhead, StartsAboveSource, StaleCompaction, OldMessageFormat, SourceDiffers]
};

/// `patterns` is empty if the user may not read the mirror's configs. Such a user cannot change them either.
pub fn start_patterns(mirror: &str, patterns: &str) -> Vec<Command> {
    if patterns.is_empty() {
        return Vec::new();
    }
    let alter = |value: &str| {
        Command::kagami("mirror alter")
            .option("--mirror", mirror)
            .option("--config", &format!("{INCLUDE}={value}"))
    };
    vec![alter("").to("removes the stopped patterns"), alter(patterns).to("then starts the patterns again")]
}

fn explained(code: ReasonCode) -> Finding {
    Finding { severity: Severity::NotReady, ..Finding::of(code) }
}

impl MirrorStatus {
    /// `here` is the cluster of the mirror.
    pub fn findings(&self, here: &Access) -> Vec<Finding> {
        let all = self.of_role.iter().cloned().chain(self.own_findings(here));
        all.map(|found| self.advised(found, here)).collect()
    }

    pub(super) fn own_findings(&self, here: &Access) -> Vec<Finding> {
        let cause = self.of_lost_contact();
        let is_cut_off = cause.is_some() && !self.hears_source();
        let replaced = self.replaced_topics();
        let mut others = [self.of_modes(), self.of_partitions(here), self.of_patterns(&replaced)].concat();
        let is_of_replaced = |reason: &DescribedReason| {
            code(reason) == Some(ReasonCode::CopyExpires)
                && reason.topic.as_deref().is_some_and(|topic| replaced.contains(topic))
        };
        if let Some(found) = others.iter_mut().find(|found| found.is(ReasonCode::SourceReplaced)) {
            let expiring =
                self.verdict.with_code(ReasonCode::CopyExpires).filter(|reason| is_of_replaced(reason));
            let details = expiring.flat_map(|reason| Finding::from(reason).details);
            found.details.extend(
                details.map(|detail| Detail {
                    text: format!("the old copy expires: {}", detail.text),
                    ..detail
                }),
            );
        }
        let is_sync_told = self.count(Kind::Silent) > 0 && self.sync.state == SyncState::Unknown;
        if !is_sync_told {
            others.extend(synchronous::of_copy(&self.sync, &self.name, self.source.as_ref()));
        }
        let untold = self.differences().only(|reason| !is_of_replaced(reason));
        let mut differences = [untold.findings(), untold.notes()].concat();
        differences.retain(|found| {
            !(is_cut_off && (found.is(ReasonCode::NotKnown) || found.is(ReasonCode::FirstContact)))
        });
        others.extend(differences.into_iter().map(|found| self.with_next_step(found, here)));
        others.retain(|found| !(is_cut_off && found.follows_from(ReasonCode::SourceSilent)));
        let mut all = Vec::from_iter(cause.into_iter().chain(others));
        // A reason may be newer than the states of the partitions.
        if self.verdict.fails() && are_calm(&all) && self.of_role.is_empty() {
            all.extend(self.verdict.clone().only(|reason| reason.fails).findings());
        }
        self.add_group_offsets(&mut all);
        all.extend(self.of_witness());
        if is_cut_off && all.iter().any(|found| found.is(ReasonCode::SourceSilent)) {
            all.iter_mut().for_each(|found| self.advise_no_wait(found));
        }
        let unsafe_connection = self.described.warning.as_deref();
        all.extend(unsafe_connection.map(|why| Finding::of(ReasonCode::UnsafeConnection).detail(why)));
        let all = all.into_iter().map(|found| Finding { mirror: Some(self.name.clone()), ..found });
        let all =
            merged(merged(all.collect()).into_iter().map(|found| self.unless_source_fails(found)).collect());
        match &self.backup {
            Some(backup) => all.into_iter().map(|found| backup.reworded(found)).collect(),
            None => all,
        }
    }

    /// The source is unreachable, so no wait ends a finding that needs its records.
    fn advise_no_wait(&self, found: &mut Finding) {
        let arming = self.sync.arming.as_ref().map(|arming| arming.state);
        let needs_source = ENDED_BY_COPYING.iter().any(|code| found.is(*code))
            || (found.is(ReasonCode::NotArmed)
                && matches!(arming, Some(ArmingState::NotSetUp | ArmingState::NotInSync)));
        if needs_source {
            found.advice = self.advice_for_silence();
            let wait = Command::kagami("status").with("--wait").arguments;
            found.remedy.retain(|command| command.arguments != wait);
        }
    }

    /// The coordinator misses a lost source some seconds before the leaders call it silent. All that the source had
    /// until then may be copied, so the finding says what the answer says: that nobody knows.
    fn unless_source_fails(&self, found: Finding) -> Finding {
        let is_of_job = found.is(ReasonCode::AclsNotCopied) || found.is(ReasonCode::PasswordsNotCopied);
        if !(self.verdict.source_fails && is_of_job && found.follows_from(ReasonCode::SourceSilent)) {
            return found;
        }
        let source = self.source_name();
        Finding { code: ReasonCode::NotKnown.name().to_owned(), ..found }
            .saying(format!("the mirror cannot ask {source}"))
            .so(format!(
                "This cluster keeps what it has copied. It is not known what has changed at {source} since."
            ))
            .fix(format!(
                "remove the cause named above. If {source} does not answer, check that it runs, and the \
                 network link."
            ))
    }

    pub(super) fn command(&self, verb: &str) -> Command {
        Command::kagami(&format!("mirror {verb}")).option("--mirror", &self.name)
    }

    /// The brokers' reasons with these codes come without a command.
    fn with_next_step(&self, found: Finding, here: &Access) -> Finding {
        let is_pushed = self.count(Kind::Pushing) + self.count(Kind::PushFailed) > 0;
        let step = match ReasonCode::from_name(&found.code) {
            // Its advice is for a cluster that is production.
            Some(ReasonCode::LeftAtSource) if self.production.has_finding() => {
                return Finding { advice: String::new(), remedy: Vec::new(), ..found };
            }
            // Their own advice would contradict the next step of the repair.
            Some(
                ReasonCode::SourceTakesWrites
                | ReasonCode::LeftAtSource
                | ReasonCode::FailedOverAlone
                | ReasonCode::TopicOffRole,
            ) if self.verdict.with_code(ReasonCode::PairsMerged).next().is_some() => {
                return Finding { remedy: Vec::new(), ..found }
                    .fix("first part the two pairs, as their finding says.");
            }
            Some(ReasonCode::PairsMerged) => return self.with_source_name(found),
            Some(ReasonCode::FailedOverAlone) => return self.with_undo_and_fence(found),
            Some(ReasonCode::TakenBack) => return self.of_taken_back(found, here),
            Some(
                ReasonCode::SourceStaysOpen
                | ReasonCode::OldSourceNotTold
                | ReasonCode::SourceNotFenced
                | ReasonCode::CannotFence
                | ReasonCode::SourceDenies,
            ) => {
                return self.with_grants(found);
            }
            Some(ReasonCode::LeftAtSource) if !is_pushed => self.source.as_ref().map(|source| {
                let failback = Command::kagami_at("mirror failback", source).option("--from", &here.name);
                failback.with("--dry-run").to("shows what a failback would do with these records")
            }),
            Some(ReasonCode::BelowMinIsr | ReasonCode::TooFewReplicas | ReasonCode::LeaderImpaired) => {
                return found.with_runbook();
            }
            Some(ReasonCode::FailoverForgotten) => Some(self.repeated_failover()),
            Some(code @ ReasonCode::CopyExpires) => return self.with_ways_out_of_deletion(found, code),
            _ => None,
        };
        step.into_iter().fold(found, Finding::run)
    }

    /// If the forgotten failover took only some topics, the others must stay copies. The next status names the next one.
    fn repeated_failover(&self) -> Command {
        let reasons = || self.verdict.with_code(ReasonCode::FailoverForgotten);
        let was_whole = reasons().any(|reason| reason.topic.is_none())
            || self.read_only().all(|group| group.kind == Kind::Stopping);
        let failover = match reasons().find_map(|reason| reason.topic.as_deref()).filter(|_| !was_whole) {
            Some(topic) => self.command("failover").option("--topic", topic),
            None => self.command("failover").with("--all"),
        };
        failover.with("--dry-run").to("shows what the failover would do")
    }

    /// The operator decides for each topic. The next status names the next one.
    fn with_undo_and_fence(&self, found: Finding) -> Finding {
        let Some(topic) = found.topics.first() else { return found };
        let failover = self.command("failover").option("--topic", topic);
        found
            .run(failover.clone().with("--undo --dry-run").to("shows what an undo would truncate and copy"))
            .run(failover.with("--fence-source --dry-run").to("shows the failover that fences the source"))
    }

    fn with_source_name(&self, mut found: Finding) -> Finding {
        let name = self.source.as_ref().map(|source| source.name.as_str());
        let Some(source) = name.or(self.described.source_bootstrap.as_deref()) else { return found };
        for command in &mut found.remedy {
            command.fill(&Argument::FromSource, Command::parse("").option("--from", source));
        }
        found
    }

    /// Only the command knows how its user reaches the source.
    fn with_grants(&self, mut found: Finding) -> Finding {
        let has_grant = found.remedy.iter().any(|command| command.arguments.contains(&Argument::SourceFlags));
        if let Some(topic) = found.topics.first().filter(|_| found.is(ReasonCode::SourceDenies)) {
            let mut list = Command::parse("kagami acl list");
            list.arguments.push(Argument::SourceFlags);
            let list = list.option("--topic", topic).with("--effective --permission deny");
            found.remedy.push(list.to("shows each DENY that covers this topic"));
        }
        if let Some(source) = &self.source {
            for command in &mut found.remedy {
                command.fill(&Argument::SourceFlags, Command::parse(&source.flags));
            }
        }
        if has_grant {
            found = found.fix(
                "ask the source's administrator to run each command below. Replace MIRROR_USER with the mirror's \
                 principal, such as User:mirror. A DENY for that principal or for User:* overrides a grant, and must \
                 be removed.",
            );
        }
        found
    }

    /// The finding has the released code of an old source that takes writes.
    fn of_taken_back(&self, found: Finding, here: &Access) -> Finding {
        let (source, name) = (self.source_name(), here.name.as_str());
        let from = match &self.source {
            Some(source) => Some((source.name.as_str(), "")),
            // Each client that may alter a mirror can choose its address.
            None => self
                .described
                .source_bootstrap
                .as_deref()
                .map(|address| (address, ". First make sure that this address is yours")),
        };
        let failback = from.map(|(from, doubt)| {
            let failback = Command::kagami("mirror failback").option("--from", from).with("--dry-run");
            failback.to(format!("shows what the failback would truncate in this cluster{doubt}"))
        });
        let finding = Finding { problem: format!("{source} has taken over again"), ..found };
        let finding = finding
            .so(format!("Production runs at {source}. This cluster still accepts writes, but production never sees them."))
            .fix(format!("keep all clients away from {name}, and make it a copy of {source} with a failback."));
        failback
            .into_iter()
            .fold(finding, Finding::run)
            .run(Command::runbook(ReasonCode::TakenBack.row().runbook))
    }

    /// Their new namesakes are skipped and their copies may expire, but one finding tells all that.
    fn replaced_topics(&self) -> BTreeSet<String> {
        let groups = self.deleted().filter(|group| group.is_replaced());
        let mut topics = BTreeSet::from_iter(groups.flat_map(|group| group.topics.clone()));
        if !topics.is_empty() {
            topics.extend(self.verdict.topics_with(ReasonCode::SourceReplaced));
        }
        topics
    }

    fn describe(&self) -> Command {
        self.command("describe").to("shows each partition with its reason")
    }

    fn at(&self, ms: i64) -> String {
        clock(ms, self.at_ms)
    }

    /// The one finding for a source that cannot be asked.
    fn of_lost_contact(&self) -> Option<Finding> {
        if self.count(Kind::Silent) > 0 {
            return Some(self.of_silence());
        }
        if self.is_cut_off_in_drill() {
            let source = self.source_name();
            let reasons = self.verdict.with_code(ReasonCode::SourceSilent);
            let details = reasons.flat_map(|reason| Finding::from(reason).details).collect();
            let finding = Finding {
                problem: format!("{source} is unreachable"),
                details,
                ..explained(ReasonCode::SourceSilent)
            }
            .so(format!("This cluster lacks what {source} has accepted since the drill began."))
            .fix(format!("if {source} still runs, restore the network link. If it is lost, fail over."))
            .with_runbook();
            return Some(finding);
        }
        if let Some(why) = &self.first_contact_error {
            let problem = format!("the mirror has never reached {}", self.source_name());
            let finding = Finding::new(ReasonCode::FirstContact.name(), Severity::NotReady, problem)
                .detail(why)
                .so("It has copied nothing, so a failover would have no records, group offsets or ACLs.")
                .fix("check bootstrap.servers and the credentials of the mirror, and the network link.");
            return Some(finding);
        }
        self.listing_error.as_ref().map(|why| explained(ReasonCode::ListingFails).detail(why))
    }

    fn of_silence(&self) -> Finding {
        let source = self.source_name();
        let is_partial = self.hears_part_of_source();
        let part = if is_partial { "part of " } else { "" };
        let problem = match self.silent_since_ms() {
            Some(since_ms) => format!("{part}{source} has been unreachable since {}", self.at(since_ms)),
            None => format!("{part}{source} is unreachable"),
        };
        let mut finding = Finding::new(ReasonCode::SourceSilent.name(), Severity::NotReady, problem)
            .of_nodes(self.deaf_brokers.iter().map(|(broker, _)| *broker))
            .of_topics(self.verdict.topics_with(ReasonCode::SourceSilent));
        let mut by_error: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (broker, error) in &self.deaf_brokers {
            by_error.entry(error.as_deref().unwrap_or("no answer")).or_default().push(*broker);
        }
        for (error, brokers) in by_error {
            let noun = if brokers.len() == 1 { "broker" } else { "brokers" };
            finding =
                finding.detail(format!("asked by {noun} {} of this cluster: {error}", some_of(brokers)));
        }
        let groups = self.remarkable().into_iter().filter(|group| group.kind == Kind::Silent);
        finding = groups.fold(finding, |finding, group| finding.detail(group.line(self.at_ms)));
        let offsets = self.described.group_offsets.as_ref().filter(|told| told.full_round_began_ms_ago >= 0);
        if let Some(told) = offsets.filter(|_| !is_partial) {
            let until = self.at(self.at_ms.saturating_sub(told.full_round_began_ms_ago));
            finding = finding.detail(format!("group offsets were copied up to {until}"));
        }
        let stopped = if is_partial { "These partitions are not copied." } else { "Copying has stopped." };
        let risk = synchronous::risk(&self.sync, source);
        let finding = finding
            .so(format!("{stopped} {}", risk.clone().unwrap_or_else(|| {
                format!("Clients may still reach {source}, and a failover would lose what it has accepted since.")
            })))
            .fix(self.advice_for_silence())
            .run(self.command("failover").with("--all --dry-run").to("shows what a failover would lose"))
            .with_runbook();
        match risk {
            Some(_) => {
                synchronous::waiting_producers(self.source.as_ref()).into_iter().fold(finding, Finding::run)
            }
            None => finding,
        }
    }

    fn of_modes(&self) -> Vec<Finding> {
        let drill = self.described.drill.as_ref().map(|drill| {
            let (since, until) = (self.at(drill.since_ms), self.at(drill.until_ms));
            let finding = explained(ReasonCode::Drill)
                .detail(format!("it began at {since}, and counts as overdue after {until}"));
            let undo = self.command("failover").with("--all --undo --dry-run");
            let finding = match self.is_cut_off_in_drill() {
                true => finding.fix(format!(
                    "an undo cannot finish until {} answers again. If it is lost, a failover ends the drill and keeps \
                     the test records.",
                    self.source_name()
                )),
                false => finding.run(undo.to("shows what the undo would truncate")),
            };
            finding
                .run(
                    self.command("failover")
                        .with("--all --dry-run")
                        .to("only in a real disaster: the failover becomes final"),
                )
                .with_runbook()
        });
        let pause = self.described.pause.as_ref().map(|pause| {
            let end = match pause.until_ms {
                ..0 => "has no planned end".to_owned(),
                until_ms => format!("ends at {}", self.at(until_ms)),
            };
            explained(ReasonCode::Paused)
                .detail(format!("the pause began at {} and {end}", self.at(pause.since_ms)))
                .run(self.command("resume").to("ends the pause"))
        });
        drill.into_iter().chain(pause.map(|found| self.with_steps_after_rebuild(found))).collect()
    }

    fn of_partitions(&self, here: &Access) -> Vec<Finding> {
        let (mut found, mut has_example) = (Vec::new(), BTreeSet::new());
        let has_own_reason = self.verdict.topics_with(ReasonCode::TopicNotFound);
        let is_denied = self.verdict.with_code(ReasonCode::SourceDenies).next().is_some();
        let is_superseded = self.verdict.with_code(ReasonCode::SourceSuperseded).next().is_some();
        let is_forgotten = self.verdict.with_code(ReasonCode::FailoverForgotten).next().is_some();
        for group in self.joined_groups() {
            let cause = group.codes.iter().copied().find(|code| *code != ReasonCode::Paused);
            let failed = |problem: &str| match cause {
                Some(code) => explained(code).of_topics(self.verdict.topics_with(code)),
                None => Finding::of(ReasonCode::PartitionsFailed).saying(problem),
            };
            let finding = match group.kind {
                Kind::Failed if group.is_deleted() && has_example.insert(cause) => {
                    let code = if group.is_replaced() {
                        ReasonCode::SourceReplaced
                    } else {
                        ReasonCode::SourceDeleted
                    };
                    self.with_ways_out_of_deletion(failed("").of_topics(group.topics.clone()), code)
                }
                Kind::Failed if group.is_deleted() => failed(""),
                Kind::Failed if cause == Some(ReasonCode::GapBeforeSource) => {
                    let first_step = group.topics.first().map(|topic| {
                        let failover = self.command("failover").option("--topic", topic).with("--dry-run");
                        failover.to("shows the first step, and the command of the second")
                    });
                    let restore = group.topics.first().and_then(|topic| self.restore_history(topic));
                    let restore =
                        restore.map(|command| command.to("first keeps the older records under another name"));
                    restore.into_iter().chain(first_step).fold(failed(""), Finding::run)
                }
                // A failover would make this cluster a second production site.
                Kind::Failed if cause.is_some_and(is_truncation) && is_superseded => failed("")
                    .so("This cluster keeps its records, and copies nothing newer.")
                    .fix("production has moved, so follow it with `kagami mirror change-source`."),
                Kind::Failed if cause.is_some_and(is_truncation) => {
                    let keep = group.topics.first().filter(|_| has_example.insert(cause)).map(|topic| {
                        let failover = self.command("failover").option("--topic", topic);
                        failover.with("--dry-run").to("shows what a failover of the topic would do")
                    });
                    keep.into_iter().fold(failed("").run(self.describe()), Finding::run).with_runbook()
                }
                Kind::Failed => failed(ReasonCode::PartitionsFailed.text())
                    .run(self.describe())
                    .run(Command::runbook("partition-failed")),
                Kind::PushFailed => {
                    let failback = self.source.iter().map(|source| {
                        let command =
                            Command::kagami_at("mirror failback", source).option("--from", &here.name);
                        command
                            .option("--mirror", &self.name)
                            .with("--dry-run")
                            .to("shows how the push would go on")
                    });
                    failback.fold(failed("the push to Kafka has stopped").run(self.describe()), Finding::run)
                }
                Kind::Unknown if group.reason.is_none() && self.count(Kind::Silent) > 0 => continue,
                // The readiness check has this reason too, with the grants.
                Kind::Unknown if cause == Some(ReasonCode::SourceDenies) && is_denied => continue,
                Kind::Unknown => explained(cause.unwrap_or(ReasonCode::NotKnown)).run(self.describe()),
                // The readiness check has this reason too, with all its topics.
                Kind::Stopping if cause == Some(ReasonCode::FailoverForgotten) && is_forgotten => continue,
                Kind::Stopping => explained(ReasonCode::FailingOver).run(self.describe()),
                Kind::Preparing if group.is_within(&has_own_reason) => continue,
                Kind::Preparing => explained(ReasonCode::Preparing).run(self.describe()),
                _ => continue,
            };
            // The leader's sentence for a deletion goes on with the advice that the finding has too.
            let group = match cause {
                Some(code) if group.is_deleted() && !group.codes.contains(&ReasonCode::Coordinator) => {
                    Group { reason: Some(code.text().to_owned()), ..group }
                }
                _ => group,
            };
            found.push(finding.detail(group.line(self.at_ms)).of_topics(group.topics.clone()));
        }
        let behind = self.of_kind(Kind::Copying).filter(|group| group.is_behind());
        found.extend(self.of_lag(ReasonCode::Behind, behind.collect()));
        // Older brokers give no verdict, and their first copy has never changed the exit code.
        let first_copies = self.of_kind(Kind::FirstCopy).filter(|_| self.verdict.fails());
        found.extend(self.of_lag(ReasonCode::CatchingUp, first_copies.collect()));
        found
    }

    fn of_lag(&self, code: ReasonCode, groups: Vec<&Group>) -> Option<Finding> {
        let partitions = groups.iter().map(|group| group.count).reduce(i64::saturating_add)?;
        let topics = self
            .verdict
            .topics_with(code)
            .into_iter()
            .chain(groups.iter().flat_map(|group| group.topics.clone()));
        let finding = explained(code).of_topics(topics);
        let detail =
            format!("{}, for example of {}", count(partitions, "partition"), some_of(&finding.topics));
        Some(finding.detail(detail).run(self.describe()))
    }

    fn of_patterns(&self, replaced: &BTreeSet<String>) -> Vec<Finding> {
        let stopped = self.stopped_patterns().map(|patterns| Finding {
            remedy: start_patterns(&self.name, patterns),
            ..explained(ReasonCode::PatternsStopped)
        });
        let skipped = self.skipped_topics().iter().filter(|topic| !replaced.contains(topic.name.as_str()));
        let skipped = skipped.map(|topic| {
            Finding::from(
                &Reason::new(ReasonCode::TopicSkipped, topic.reason.as_str()).of_topic(topic.name.as_str()),
            )
        });
        stopped.into_iter().chain(skipped).collect()
    }

    /// Records can flow while offsets do not. The coordinator's report tells why.
    fn add_group_offsets(&self, all: &mut Vec<Finding>) {
        let Some(told) = &self.described.group_offsets else { return };
        let mut own = Vec::from_iter(&told.left_alone);
        own.retain(|group| matches!(group.cause.as_str(), "in_use" | "other_type"));
        for found in all.iter_mut().filter(|found| found.is(ReasonCode::GroupHeldBack) && !own.is_empty()) {
            found.groups.extend(own.iter().map(|group| group.group_id.to_string()));
            let (groups, names) = (count(found.groups.len(), "group"), some_of(&found.groups));
            found.problem = format!("the offsets of {groups} are not being copied ({names})");
            let causes = own.iter().map(|group| group.reason.to_string());
            found.details = causes.map(|text| Detail { topics: BTreeSet::new(), text }).collect();
        }
        let is_recent = (0..=BEHIND_MS).contains(&told.full_round_ended_ms_ago);
        let obstacle = told.obstacle.as_deref().filter(|_| !is_recent && !told.is_off);
        let texts = obstacle
            .map(str::to_owned)
            .into_iter()
            .chain(told.open_transaction.as_ref().map(open_transaction));
        let details = Vec::from_iter(texts.map(|text| Detail { topics: BTreeSet::new(), text }));
        let is_explained = all.iter().any(|found| found.is(ReasonCode::SourceClusterHidden));
        if details.is_empty() || !self.hears_source() || is_explained {
            return;
        }
        let is_late = |found: &Finding| {
            found.is(ReasonCode::GroupOffsetsOld) || found.is(ReasonCode::GroupOffsetsAwaited)
        };
        match all.iter().position(is_late) {
            Some(place) => all[place].details.extend(details),
            None => all.push(Finding { details, ..Finding::of(ReasonCode::GroupOffsetsWait) }),
        }
    }
}

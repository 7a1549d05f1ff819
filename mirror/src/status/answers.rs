//! PURE: answers the seven questions that tell an operator whether a failover would work, such as "Can all records be
//! read?" (ADR 128). Each answer comes from the brokers' findings, and from how recent their observations are.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use common::words::duration_ms;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::reason::DescribedReason;

use crate::reason::evidence::{Evidence, EvidenceKind, Observation, Question};
use crate::reason::sentences::source_error_code;
use crate::reason::{Reason, ReasonCode, Severity};

/// The worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    NotUsed,
    Yes,
    Unknown,
    No,
}

impl Outcome {
    pub const fn name(self) -> &'static str {
        match self {
            Outcome::NotUsed => "not_used",
            Outcome::Yes => "yes",
            Outcome::Unknown => "unknown",
            Outcome::No => "no",
        }
    }
}

/// Whose reports the check has. The least complete is the greatest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reporters {
    /// So a kind of evidence that none of them names is missing.
    #[default]
    AllBrokers,
    /// Other brokers may have the kinds that this one does not name.
    OneBroker,
    /// A broker is silent or older, or a controller has answered.
    Incomplete,
}

/// Evidence that is missing, or older than its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingEvidence {
    pub kind: EvidenceKind,
    /// `None`: no broker names this kind.
    pub overdue: Option<Observation>,
}

impl MissingEvidence {
    /// Production can move to a cluster that has no backup.
    pub fn affects_readiness(&self) -> bool {
        self.kind.question() != Question::Backup
    }

    pub fn detail(&self) -> String {
        let what = self.kind.text();
        match self.overdue {
            Some(Observation::Seen { age_ms, limit_ms }) => {
                format!(
                    "the last {what} is {} old, and the limit is {}",
                    duration_ms(age_ms),
                    duration_ms(limit_ms)
                )
            }
            Some(Observation::Awaited { age_ms, limit_ms }) => {
                format!(
                    "there has been no {what} for {}, and the limit is {}",
                    duration_ms(age_ms),
                    duration_ms(limit_ms)
                )
            }
            _ => format!("the brokers know of no {what}"),
        }
    }

    pub fn reason(&self) -> DescribedReason {
        let reason = Reason::new(ReasonCode::NotKnown, self.detail());
        DescribedReason { fails: self.affects_readiness(), ..reason.reported() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub question: Question,
    pub outcome: Outcome,
    /// The codes of all reasons of this question, including those that only warn or cast doubt on its evidence.
    pub codes: BTreeSet<ReasonCode>,
    /// The reasons that make the outcome `no` or `unknown`.
    pub causes: BTreeSet<ReasonCode>,
    /// The weakest report of each kind that is in use.
    pub evidence: BTreeMap<EvidenceKind, Observation>,
    /// Empty if a failing reason explains why the evidence is missing.
    pub missing: Vec<MissingEvidence>,
    /// A reason of this question fails, or evidence is missing. The cluster is then not healthy.
    pub needs_attention: bool,
    /// The source cannot be asked, so the evidence shows only the last result.
    pub is_cut_off: bool,
}

impl Answer {
    fn new(question: Question, outcome: Outcome) -> Answer {
        Answer {
            question,
            outcome,
            codes: BTreeSet::new(),
            causes: BTreeSet::new(),
            evidence: BTreeMap::new(),
            missing: Vec::new(),
            needs_attention: false,
            is_cut_off: false,
        }
    }

    /// The age of the oldest evidence. `None`: there is none, or some of it has never been seen.
    pub fn age_ms(&self) -> Option<i64> {
        let ages = self.evidence.values().map(|observation| match observation {
            Observation::Seen { age_ms, .. } => Some(*age_ms),
            _ => None,
        });
        ages.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Only while the source cannot be asked: the age of the last result, in which no check had found a fault.
    pub fn last_check_age_ms(&self) -> Option<i64> {
        let of_source = self.evidence.iter().filter(|(kind, _)| kind.needs_source());
        let ages = of_source.filter_map(|(_, observation)| match observation {
            Observation::Seen { age_ms, .. } => Some(Some(*age_ms)),
            Observation::Awaited { .. } => Some(None),
            Observation::Unavailable | Observation::NotUsed => None,
        });
        let oldest = ages.collect::<Option<Vec<_>>>()?.into_iter().max();
        oldest.filter(|_| self.is_cut_off && self.outcome == Outcome::Unknown)
    }

    /// What the answer rests on, for a person. It may be empty.
    pub fn grounds(&self) -> String {
        match self.outcome {
            Outcome::NotUsed => String::new(),
            Outcome::Yes => {
                self.age_ms().map(|age| format!("checked {} ago", duration_ms(age))).unwrap_or_default()
            }
            Outcome::Unknown if self.is_cut_off => {
                let last = match (self.last_check_age_ms().map(duration_ms), self.doubt()) {
                    (Some(age), None) => format!("; the last check, {age} ago, found no fault"),
                    (Some(age), Some(doubt)) => {
                        format!("; the last check, {age} ago, found no fault, but {doubt}")
                    }
                    (None, doubt) => doubt.map(|doubt| format!("; {doubt}")).unwrap_or_default(),
                };
                format!("the source cannot be asked{last}")
            }
            Outcome::No | Outcome::Unknown => {
                self.doubt().unwrap_or_else(|| "a broker has not reported its evidence".to_owned())
            }
        }
    }

    /// The causes, without those that only follow from another one. If there is none, the first gap in the evidence.
    fn doubt(&self) -> Option<String> {
        let is_effect = |code: &ReasonCode| self.causes.iter().any(|cause| cause.explains(*code, false));
        let mut problems =
            Vec::from_iter(self.causes.iter().filter(|code| !is_effect(code)).map(|code| code.row().problem));
        problems.dedup();
        if !problems.is_empty() {
            return Some(problems.join("; "));
        }
        self.evidence.iter().find_map(|(kind, observation)| match observation {
            // All evidence of a lost source grows old.
            Observation::Seen { .. } if self.is_cut_off && kind.needs_source() => None,
            _ if observation.is_overdue() => {
                Some(MissingEvidence { kind: *kind, overdue: Some(*observation) }.detail())
            }
            Observation::Awaited { .. } => Some(format!("no {} yet", kind.text())),
            Observation::Unavailable => Some(format!("no {} is available", kind.text())),
            Observation::Seen { .. } | Observation::NotUsed => None,
        })
    }

    /// `Can all records be read? yes (checked 4 s ago)`.
    pub fn line(&self) -> String {
        let (question, outcome) = (self.question.text(), self.outcome.name().replace('_', " "));
        match self.grounds() {
            grounds if grounds.is_empty() => format!("{question} {outcome}"),
            grounds => format!("{question} {outcome} ({grounds})"),
        }
    }

    /// Makes this the answer for both parts of a cluster.
    pub fn join(&mut self, other: Answer) {
        match other.outcome.cmp(&self.outcome) {
            Ordering::Greater => (self.outcome, self.causes) = (other.outcome, other.causes),
            Ordering::Equal => self.causes.extend(other.causes),
            Ordering::Less => {}
        }
        self.needs_attention |= other.needs_attention;
        self.is_cut_off |= other.is_cut_off;
        self.codes.extend(other.codes);
        self.missing.extend(other.missing);
        for (kind, observation) in other.evidence {
            let kept = self.evidence.entry(kind).or_insert(observation);
            *kept = std::cmp::max_by_key(*kept, observation, weakness);
        }
    }
}

/// Of several observations, the one with the greatest result counts.
pub fn weakness(observation: &Observation) -> (bool, u8, i64) {
    let (rank, age_ms) = match *observation {
        Observation::NotUsed => (0, 0),
        Observation::Seen { age_ms, .. } => (1, age_ms),
        Observation::Awaited { age_ms, .. } => (2, age_ms),
        Observation::Unavailable => (3, 0),
    };
    (observation.is_overdue(), rank, age_ms)
}

/// What the answers need of a reason.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Held {
    code: ReasonCode,
    fails: bool,
    /// It names a topic or has a command.
    is_specific: bool,
}

impl Held {
    /// `None`: a note, or a code of a newer release.
    fn of(reason: &DescribedReason) -> Option<Held> {
        let code = ReasonCode::from_name(&reason.code).filter(|code| code.severity() != Severity::Notes)?;
        Some(Held {
            code,
            fails: reason.fails,
            is_specific: reason.topic.is_some() || reason.command.is_some(),
        })
    }
}

/// The question whose evidence proves too little while this reason holds.
fn casts_doubt_on(code: ReasonCode) -> Option<Question> {
    match code {
        // A readable restore point says nothing about the objects that it names.
        ReasonCode::RemoteUnreachable | ReasonCode::LogDamaged => Some(Question::Backup),
        // The leader that the copy keeps up with may have a successor.
        ReasonCode::SourceUnconfirmed => Some(Question::Current),
        _ if code.row().doubts => code.question(),
        _ => None,
    }
}

fn concerns_copying(code: ReasonCode) -> bool {
    matches!(code.question(), Some(Question::Coverage | Question::Current))
}

/// The bucket gets only what the mirror has copied. So `backup` also rests on the way from the source to the copy.
/// `copying` has the answers about that way, and they report its faults themselves.
fn add_way_from_source(backup: &mut Answer, copying: &[Answer], held: &BTreeSet<Held>) {
    let of_records =
        |kind: &EvidenceKind| matches!(kind, EvidenceKind::TopicListing | EvidenceKind::SourceFetch);
    let evidence = copying.iter().flat_map(|answer| &answer.evidence).filter(|(kind, _)| of_records(kind));
    let evidence = BTreeMap::from_iter(evidence.map(|(kind, observation)| (*kind, *observation)));
    if backup.evidence.is_empty() || evidence.is_empty() {
        return;
    }
    let faults =
        held.iter().filter(|it| concerns_copying(it.code) && (it.fails || casts_doubt_on(it.code).is_some()));
    let codes = BTreeSet::from_iter(faults.map(|it| it.code));
    let is_recent = |it: &Observation| matches!(it, Observation::Seen { .. }) && !it.is_overdue();
    let outcome =
        if codes.is_empty() && evidence.values().all(is_recent) { Outcome::Yes } else { Outcome::Unknown };
    if backup.outcome != Outcome::No {
        backup.join(Answer {
            causes: codes.clone(),
            codes,
            evidence,
            ..Answer::new(Question::Backup, outcome)
        });
    }
}

/// The jobs of the coordinator fail at once, but the leaders wait some seconds before they call a source silent. Any
/// other broker can keep an old error.
pub fn cannot_ask_source(told: &DescribedMirror) -> bool {
    let is_coordinator = told.group_offsets.is_some() || told.listing_fails;
    is_coordinator
        && told.source_error.is_some()
        && source_error_code(told).is_none_or(ReasonCode::cuts_off_source)
}

/// Without the source, nobody knows the answer to a question that rests on it. So only a fault that the loss of the
/// source does not explain makes that answer `no`. Whether the copy is current is known all the same: it is not.
fn add_faults(answer: &mut Answer, held: &BTreeSet<Held>, source_fails: bool) {
    let question = answer.question;
    let lost = held.iter().find(|it| it.fails && it.code.cuts_off_source()).map(|it| it.code);
    let is_lost = question != Question::Current && (source_fails || lost.is_some());
    let failing = held.iter().copied().filter(|it| it.fails && it.code.question() == Some(question));
    let (effects, faults): (Vec<Held>, Vec<Held>) =
        failing.partition(|it| is_lost && ReasonCode::SourceSilent.explains(it.code, it.is_specific));
    let rests_on_source = answer.evidence.keys().any(|kind| kind.needs_source());
    if !faults.is_empty() {
        answer.outcome = Outcome::No;
        answer.causes.extend(faults.iter().map(|it| it.code));
    } else if !effects.is_empty() || (is_lost && lost.is_some() && rests_on_source) {
        (answer.outcome, answer.is_cut_off) = (Outcome::Unknown, true);
        answer.codes.extend(lost);
        // These may be older than the loss of the source.
        answer.causes.extend(effects.iter().filter(|it| it.is_specific).map(|it| it.code));
    }
}

/// One answer for each of the seven questions, in their order.
pub fn answers(reasons: &[DescribedReason], evidence: &[Evidence], reporters: Reporters) -> Vec<Answer> {
    answers_of_mirror(reasons, evidence, reporters, false)
}

/// `source_fails` comes from [`cannot_ask_source`].
pub fn answers_of_mirror(
    reasons: &[DescribedReason],
    evidence: &[Evidence],
    reporters: Reporters,
    source_fails: bool,
) -> Vec<Answer> {
    let held = BTreeSet::from_iter(reasons.iter().filter_map(Held::of));
    let failing = BTreeSet::from_iter(held.iter().filter(|it| it.fails).map(|it| it.code.question()));
    let codes = || held.iter().map(|it| it.code);
    // Such a partition fetches nothing, for example because the source has deleted its topic.
    let has_stopped_partitions = held.iter().any(|it| it.fails && it.code.waits_for_operator());
    let answer = |question: Question| {
        let fails = failing.contains(&Some(question));
        let mut answer = Answer::new(question, Outcome::NotUsed);
        answer.codes.extend(codes().filter(|code| code.question() == Some(question)));
        for &kind in EvidenceKind::ALL.iter().filter(|kind| kind.question() == question) {
            let reports = evidence.iter().filter(|report| report.kind == kind);
            let weakest = reports.map(|report| report.observation).max_by_key(weakness);
            let is_explained = fails
                || (kind.needs_source() && failing.contains(&Some(Question::Current)))
                || (kind == EvidenceKind::SourceFetch && has_stopped_partitions);
            let (outcome, is_missing) = match weakest {
                Some(observation) if observation.is_overdue() => (Outcome::Unknown, !is_explained),
                _ if reporters == Reporters::Incomplete => (Outcome::Unknown, false),
                Some(Observation::Seen { .. }) => (Outcome::Yes, false),
                Some(Observation::Awaited { .. } | Observation::Unavailable) => (Outcome::Unknown, false),
                None if reporters == Reporters::AllBrokers => (Outcome::Unknown, failing.is_empty()),
                Some(Observation::NotUsed) | None => (Outcome::NotUsed, false),
            };
            answer.outcome = answer.outcome.max(outcome);
            answer.evidence.extend(weakest.filter(|it| *it != Observation::NotUsed).map(|it| (kind, it)));
            if is_missing {
                answer.codes.insert(ReasonCode::NotKnown);
                answer.missing.push(MissingEvidence { kind, overdue: weakest });
            }
        }
        answer.needs_attention = fails || !answer.missing.is_empty();
        add_faults(&mut answer, &held, source_fails);
        if matches!(answer.outcome, Outcome::Yes | Outcome::Unknown) {
            for code in codes().filter(|code| casts_doubt_on(*code) == Some(question)) {
                answer.outcome = Outcome::Unknown;
                answer.codes.insert(code);
                answer.causes.insert(code);
            }
        }
        answer
    };
    let mut all = Question::ALL.map(answer);
    let [others @ .., backup] = &mut all;
    add_way_from_source(backup, others, &held);
    all.into()
}

/// Production could move here: neither the health of the cluster nor any question but `backup` fails.
pub fn is_ready<'a>(
    reasons: &[DescribedReason],
    missing: impl IntoIterator<Item = &'a MissingEvidence>,
) -> bool {
    let question = |reason: &DescribedReason| ReasonCode::from_name(&reason.code)?.question();
    !reasons.iter().any(|reason| reason.fails && question(reason) != Some(Question::Backup))
        && !missing.into_iter().any(MissingEvidence::affects_readiness)
}

/// The reason makes the cluster unhealthy, but no answer shows that. A code of a newer release has no known question.
pub fn harms_cluster(reason: &DescribedReason) -> bool {
    match ReasonCode::from_name(&reason.code) {
        Some(code) => code.severity() == Severity::Alerts || (reason.fails && code.question().is_none()),
        None => reason.fails,
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::*;

    const FRESH: Observation = Observation::Seen { age_ms: 10, limit_ms: 10 };
    const OLD: Observation = Observation::Seen { age_ms: 3, limit_ms: 2 };

    /// All other kinds are fresh. Gives the answer to the kind's question, and whether the copy is ready.
    fn checked(
        kind: EvidenceKind,
        reports: &[Observation],
        codes: &[ReasonCode],
        reporters: Reporters,
    ) -> (Answer, bool) {
        let others = EvidenceKind::ALL.iter().filter(|other| **other != kind).map(|other| other.with(FRESH));
        let evidence = Vec::from_iter(others.chain(reports.iter().map(|report| kind.with(*report))));
        let reasons = Vec::from_iter(codes.iter().map(|code| Reason::new(*code, "").described()));
        let all = answers(&reasons, &evidence, reporters);
        (
            all[kind.question() as usize].clone(),
            is_ready(&reasons, all.iter().flat_map(|answer| &answer.missing)),
        )
    }

    #[test]
    fn each_kind_of_evidence_fails_the_check_if_it_is_missing_or_old_at_one_broker() {
        let never = Observation::Awaited { age_ms: 3, limit_ms: 2 };
        for &kind in EvidenceKind::ALL {
            for reports in [&[][..], &[OLD, FRESH], &[Observation::Unavailable, never]] {
                let (answer, is_ready) = checked(kind, reports, &[], Reporters::AllBrokers);
                assert_eq!((answer.outcome, answer.missing.len()), (Unknown, 1), "{kind:?} {reports:?}");
                assert_eq!(is_ready, kind.question() == Question::Backup);
            }
        }
    }

    #[test]
    fn evidence_that_is_withheld_or_not_yet_due_is_unknown_and_fails_nothing() {
        for (reports, reporters, outcome) in [
            (&[FRESH, Observation::NotUsed][..], Reporters::AllBrokers, Yes),
            (&[Observation::NotUsed], Reporters::AllBrokers, NotUsed),
            (&[FRESH, Observation::Unavailable], Reporters::AllBrokers, Unknown),
            (&[Observation::Awaited { age_ms: 1, limit_ms: 2 }], Reporters::AllBrokers, Unknown),
            (&[FRESH], Reporters::Incomplete, Unknown),
            (&[], Reporters::Incomplete, Unknown),
            (&[], Reporters::OneBroker, NotUsed),
        ] {
            let (answer, is_ready) = checked(EvidenceKind::TopicListing, reports, &[], reporters);
            assert_eq!((answer.outcome, is_ready), (outcome, true), "{reports:?} {reporters:?}");
        }
    }

    #[test]
    fn a_topic_that_the_source_has_deleted_explains_only_why_its_last_fetch_is_old() {
        for code in [ReasonCode::SourceDeleted, ReasonCode::SourceReplaced] {
            let (fetch, is_ready) =
                checked(EvidenceKind::SourceFetch, &[OLD], &[code], Reporters::AllBrokers);
            assert_eq!((fetch.outcome, fetch.missing, is_ready), (Unknown, Vec::new(), false));
            let (acls, _) = checked(EvidenceKind::AclSync, &[OLD], &[code], Reporters::AllBrokers);
            assert_eq!(acls.missing.len(), 1, "{acls:?}");
        }
    }

    #[test]
    fn only_a_reason_that_fails_makes_the_answer_no() {
        for (code, expected) in
            [(ReasonCode::AclsDiffer, (Yes, true)), (ReasonCode::AclsNotCopied, (No, false))]
        {
            let (answer, is_ready) = checked(EvidenceKind::AclSync, &[FRESH], &[code], Reporters::AllBrokers);
            assert_eq!(
                ((answer.outcome, is_ready), answer.age_ms(), answer.codes),
                (expected, Some(10), [code].into())
            );
        }
    }

    #[test]
    fn fresh_evidence_proves_nothing_about_lost_objects_or_hidden_topics() {
        for (kind, code, stays_ready) in [
            (EvidenceKind::RestorePointRead, ReasonCode::LogDamaged, false),
            (EvidenceKind::RestorePointRead, ReasonCode::RemoteUnreachable, false),
            (EvidenceKind::TopicListing, ReasonCode::PatternTooWide, true),
        ] {
            let (answer, is_ready) = checked(kind, &[FRESH], &[code], Reporters::AllBrokers);
            assert_eq!(
                (answer.outcome, answer.grounds(), is_ready),
                (Unknown, code.row().problem.to_owned(), stays_ready)
            );
            assert_eq!(
                checked(kind, &[Observation::NotUsed], &[code], Reporters::AllBrokers).0.outcome,
                NotUsed
            );
        }
    }

    #[test]
    fn the_backup_is_no_better_than_the_copy_that_feeds_it() {
        let backup = |fetch: Observation, point: Observation, codes: &[ReasonCode]| {
            // Apache Kafka does not report a role.
            let evidence = [
                EvidenceKind::SourceRole.with(Observation::Unavailable),
                EvidenceKind::SourceFetch.with(fetch),
                EvidenceKind::RestorePointRead.with(point),
            ];
            let reasons = Vec::from_iter(codes.iter().map(|code| Reason::new(*code, "").described()));
            answers(&reasons, &evidence, Reporters::OneBroker).remove(Question::Backup as usize)
        };
        let slow = backup(Observation::Seen { age_ms: 50, limit_ms: 60 }, FRESH, &[]);
        assert_eq!((slow.outcome, slow.age_ms()), (Yes, Some(50)));
        let silent = backup(OLD, FRESH, &[]);
        assert_eq!((silent.outcome, silent.missing), (Unknown, Vec::new()));
        for code in
            [ReasonCode::Behind, ReasonCode::Paused, ReasonCode::TopicSkipped, ReasonCode::PatternTooWide]
        {
            let answer = backup(FRESH, FRESH, &[code]);
            assert_eq!((answer.outcome, answer.grounds()), (Unknown, code.row().problem.to_owned()));
            assert_eq!(backup(FRESH, Observation::NotUsed, &[code]).outcome, NotUsed);
        }
        assert_eq!(backup(Observation::NotUsed, FRESH, &[ReasonCode::Paused]).outcome, Yes);
    }

    #[test]
    fn a_broken_backup_leaves_the_copy_ready() {
        let codes = [ReasonCode::RestorePointUnreadable];
        let (answer, is_ready) =
            checked(EvidenceKind::RestorePointRead, &[FRESH], &codes, Reporters::AllBrokers);
        assert_eq!((answer.outcome, is_ready), (No, true));
    }

    #[test]
    fn a_lost_source_explains_only_the_evidence_that_needs_it() {
        for (kind, missing) in [(EvidenceKind::AclSync, 0), (EvidenceKind::Coordinators, 1)] {
            let (answer, _) = checked(kind, &[OLD], &[ReasonCode::SourceSilent], Reporters::AllBrokers);
            assert_eq!((answer.outcome, answer.missing.len()), (Unknown, missing));
        }
    }

    #[test]
    fn without_its_source_an_answer_is_unknown_and_shows_the_last_result() {
        use ReasonCode::{AclsNotCopied, Authentication, SourceSilent};
        let old = Observation::Seen { age_ms: 500_000, limit_ms: 60_000 };
        let never = Observation::Awaited { age_ms: 1, limit_ms: 2 };
        for (acls, codes, last) in [
            (FRESH, &[SourceSilent][..], "the last check, 10 ms ago, found no fault"),
            (old, &[SourceSilent, AclsNotCopied], "the last check, 8 min 20 s ago, found no fault"),
            (never, &[Authentication, AclsNotCopied], "no sync of the ACLs yet"),
            (
                Observation::Unavailable,
                &[SourceSilent],
                "the last check, 10 ms ago, found no fault, but no sync of the ACLs is available",
            ),
        ] {
            let (answer, is_ready) = checked(EvidenceKind::AclSync, &[acls], codes, Reporters::AllBrokers);
            assert_eq!(
                (answer.outcome, answer.grounds(), is_ready),
                (Unknown, format!("the source cannot be asked; {last}"), false)
            );
        }
    }

    #[test]
    fn a_fault_that_the_lost_source_does_not_explain_keeps_the_answer_no() {
        use ReasonCode::{AclsNotCopied, Behind, GroupOffsetsOld, SourceSilent, UsersMissing};
        let one_acl = Reason::new(AclsNotCopied, "").mended_by("kagami acl add");
        for fault in [Reason::new(UsersMissing, ""), one_acl] {
            let outage = [SourceSilent, Behind, GroupOffsetsOld].map(|code| Reason::new(code, ""));
            let reasons = Vec::from_iter(outage.iter().chain([&fault]).map(Reason::described));
            let all = answers(&reasons, &[], Reporters::OneBroker);
            for (question, code) in [(Question::Current, SourceSilent), (Question::Applications, fault.code)]
            {
                let answer = &all[question as usize];
                assert_eq!((answer.outcome, answer.grounds()), (No, code.row().problem.to_owned()));
            }
        }
    }

    #[test]
    fn a_warning_that_predicts_a_dead_application_leaves_the_answer_unknown() {
        for code in [ReasonCode::StreamsGroups, ReasonCode::DelegationTokens, ReasonCode::MechanismMissing] {
            let (answer, is_ready) = checked(EvidenceKind::AclSync, &[FRESH], &[code], Reporters::AllBrokers);
            assert_eq!(
                (answer.outcome, answer.grounds(), answer.needs_attention, is_ready),
                (Unknown, code.row().problem.to_owned(), false, true)
            );
        }
    }

    #[test]
    fn a_note_changes_no_answer() {
        let with = |codes: &[ReasonCode]| {
            checked(EvidenceKind::RestorePointRead, &[FRESH], codes, Reporters::AllBrokers)
        };
        assert_eq!(with(&[ReasonCode::NotTiered]), with(&[]));
    }
}

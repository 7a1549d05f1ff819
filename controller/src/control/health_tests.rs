use common::metadata::operations::Progress;

use super::*;
use crate::control::testing::*;

const ROUND_MS: u64 = 500;

struct Site {
    image: MetadataImage,
    health: Health,
    now_ms: u64,
}

fn silent(brokers: &[i32]) -> HealthReport {
    HealthReport { silent_brokers: ids(brokers), lag_time_max_ms: 30_000, ..Default::default() }
}

fn full() -> HealthReport {
    HealthReport { full_directories: vec![directory(1)], ..silent(&[]) }
}

impl Site {
    fn new() -> Site {
        Site { image: with_brokers(&[1, 2, 3]), health: Health::default(), now_ms: 0 }
    }

    fn failing_over() -> Site {
        let mut site = Site::new();
        let progress = Progress { step: Step::Releasing, ..Default::default() };
        let operation = Arc::new(MirrorOperation { progress, ..Default::default() });
        replay(&mut site.image, vec![MetadataRecord::MirrorOperation { operation }]);
        site
    }

    /// Brokers 1, 2 and so on report this for so long. Gives the sentences of the impaired brokers.
    fn after(&mut self, ms: u64, reports: &[HealthReport]) -> Vec<String> {
        for _ in 0..ms / ROUND_MS {
            self.now_ms += ROUND_MS;
            for (broker_id, report) in (1..).map(BrokerId).zip(reports) {
                let broker_epoch = self.image.brokers[&broker_id].broker_epoch;
                self.health.take(Sender { broker_id, broker_epoch }, report.clone(), self.now_ms);
            }
            let records = self.health.decide(&self.image, self.now_ms);
            if !records.is_empty() {
                replay(&mut self.image, records);
            }
        }
        self.image.impairments.iter().map(|(broker, impairment)| impairment.sentence(*broker)).collect()
    }
}

#[test]
fn the_broker_that_is_cut_off_is_blamed_and_not_those_that_miss_it() {
    let table: [([&[i32]; 3], &[&str]); 6] = [
        ([&[], &[], &[]], &[]),
        ([&[], &[1], &[1]], &["broker 1 cannot be reached by brokers 2, 3"]),
        ([&[2, 3], &[], &[]], &["broker 1 cannot reach brokers 2, 3"]),
        (
            [&[2, 3], &[1], &[1]],
            &["broker 1 cannot reach brokers 2, 3 and cannot be reached by brokers 2, 3"],
        ),
        ([&[], &[1], &[]], &["broker 1 cannot be reached by broker 2"]),
        ([&[2], &[1], &[]], &["broker 2 cannot reach broker 1 and cannot be reached by broker 1"]),
    ];
    for (reports, expected) in table {
        assert_eq!(Site::failing_over().after(1_500, &reports.map(silent)), expected, "{reports:?}");
    }
}

#[test]
fn brokers_that_all_have_the_same_trouble_are_marked_in_one_step() {
    for reports in [[silent(&[2, 3]), silent(&[1, 3]), silent(&[1, 2])], [full(), full(), full()]] {
        let mut site = Site::failing_over();
        assert_eq!(site.after(1_000, &[reports[0].clone(), silent(&[]), silent(&[])]).len(), 0);
        assert_eq!(site.after(1_000, &reports).len(), 0);
        assert_eq!(site.after(500, &reports).len(), 3);
        let offset = site.image.offset;
        site.after(60_000, &reports);
        assert_eq!(site.image.offset, offset, "nothing changes while the trouble lasts");
    }
}

#[test]
fn without_a_failover_the_controller_is_patient_but_acts_before_the_isr_shrinks() {
    let (mut site, cut) = (Site::new(), [silent(&[]), silent(&[1]), silent(&[1])]);
    assert_eq!(site.after(10_000, &cut).len(), 0);
    assert_eq!(site.after(500, &cut).len(), 1);
    let healthy = [silent(&[]), silent(&[]), silent(&[])];
    assert_eq!(site.after(10_000, &healthy).len(), 1);
    assert_eq!(site.after(500, &healthy).len(), 0);
}

#[test]
fn a_broker_that_is_too_slow_to_report_is_not_blamed() {
    let mut site = Site::failing_over();
    site.after(1_000, &[silent(&[]), silent(&[]), silent(&[])]);
    site.after(1_500, &[silent(&[]), silent(&[])]);
    assert_eq!(site.after(60_000, &[silent(&[3]), silent(&[3])]).len(), 0);
}

#[test]
fn a_new_active_controller_keeps_an_impairment_and_a_fence_ends_it() {
    let (mut site, reports) = (Site::failing_over(), [full(), silent(&[]), silent(&[])]);
    assert_eq!(site.after(1_500, &reports), ["broker 1 has a full disk"]);
    let reasons = kagami_mirror::status::blocking_brokers::of_mirror(&site.image, "m");
    assert!(reasons.iter().any(|reason| reason.code.name() == "broker_impaired"), "{reasons:?}");
    site.health = Health::default();
    assert_eq!(site.after(60_000, &[]).len(), 1);
    assert_eq!(site.after(60_000, &reports).len(), 1);
    let epoch = site.image.brokers[&BrokerId(1)].broker_epoch;
    replay(&mut site.image, vec![fence(1, epoch.0, true)]);
    assert_eq!(site.after(60_000, &reports).len(), 0);
}

#[test]
fn a_silent_source_counts_only_while_it_answers_another_broker() {
    let deaf = || HealthReport { silent_sources: vec!["m".into()], ..silent(&[]) };
    let hears = HealthReport { answering_sources: vec!["m".into()], ..silent(&[]) };
    let mut site = Site::failing_over();
    assert_eq!(site.after(60_000, &[deaf(), deaf(), deaf()]).len(), 0);
    let reports = [deaf(), hears, silent(&[])];
    assert_eq!(site.after(SOURCE_PATIENCE_MS, &reports).len(), 0);
    assert_eq!(site.after(500, &reports), ["broker 1 cannot reach the source of a synchronous mirror"]);
}

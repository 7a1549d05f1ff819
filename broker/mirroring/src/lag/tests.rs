use super::*;

fn copying() -> (Lag, Arc<Contact>) {
    let (lag, contact) = (Lag::since(0), Arc::<Contact>::default());
    lag.fetch_begins(1, 0);
    lag.joined(1, &contact);
    (lag, contact)
}

fn told(lag: &Lag, contact: &Contact, offset: i64, now_ms: i64) {
    contact.asked(now_ms, 500);
    lag.source_is_at(1, Offset(offset), Offset(offset), now_ms);
    contact.answered(now_ms);
    contact.asked(now_ms, 500);
}

#[test]
fn lag_is_known_only_with_both_ends_and_never_negative() {
    let (lag, contact) = copying();
    assert_eq!(lag.reading(0).lag(), None);
    told(&lag, &contact, 10, 0);
    assert_eq!(lag.reading(0).lag(), None);
    lag.destination_is_at(Offset(4));
    assert_eq!(lag.reading(0).lag(), Some(6));
    lag.destination_is_at(Offset(12));
    assert_eq!(lag.reading(0).lag(), Some(0));
}

#[test]
fn a_source_that_hangs_is_silent_and_its_lag_unknown() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 1_000);
    lag.destination_is_at(Offset(10));
    contact.answered(3_000);
    contact.asked(3_000, 500);
    let fine = lag.reading(8_500);
    assert_eq!((fine.lag(), fine.complete_ms), (Some(0), Some(1_000)), "an idle partition is in no answer");
    let silent = lag.reading(8_501);
    assert_eq!((silent.lag(), silent.silence), (None, Some(Silence::Source)));
    assert_eq!((silent.answered_ms, silent.complete_ms), (Some(3_000), Some(1_000)));
    assert_eq!(silent.source, Some(Offset(10)), "as last told");
}

#[test]
fn a_source_that_nobody_reaches_is_silent_too() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 1_000);
    lag.left(1);
    assert_eq!(lag.reading(6_500).silence, None);
    assert_eq!(lag.reading(6_501).silence, Some(Silence::Source));
    contact.answered(7_001);
    assert_eq!(lag.reading(7_001).answered_ms, Some(1_000), "its answers are of other partitions");
    let again = Arc::<Contact>::default();
    lag.joined(2, &again);
    again.asked(8_000, 500);
    assert_eq!(lag.reading(8_000).silence, Some(Silence::Source), "another try is no answer");
    assert_eq!(Lag::since(0).reading(5_001).silence, Some(Silence::Source));
}

#[test]
fn copying_that_begins_late_is_no_silence_and_no_knowledge() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 0);
    lag.destination_is_at(Offset(10));
    lag.left(1);
    lag.begins(3_600_000);
    let reading = lag.reading(3_600_000);
    assert_eq!((reading.silence, reading.lag()), (None, None));
    assert_eq!(lag.reading(3_605_001).silence, Some(Silence::Source));
}

#[test]
fn copying_that_is_taken_up_again_waits_for_what_the_source_tells_now() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 1_000);
    lag.destination_is_at(Offset(10));
    lag.left(1);
    lag.begins(2_000);
    assert_eq!(lag.reading(2_000).lag(), None, "the source may have grown meanwhile");
    lag.joined(2, &contact);
    lag.source_is_at(2, Offset(30), Offset(30), 2_100);
    assert_eq!(lag.reading(2_100).lag(), Some(20));
}

#[test]
fn a_fetcher_that_ends_late_does_not_take_the_next_one_along() {
    let (lag, _) = copying();
    let contact = Arc::<Contact>::default();
    lag.joined(2, &contact);
    lag.left(1);
    lag.source_is_at(1, Offset(5), Offset(5), 20_000);
    assert_eq!(lag.reading(20_000).source, None);
    lag.source_is_at(2, Offset(10), Offset(10), 20_000);
    contact.answered(20_000);
    assert_eq!((lag.reading(20_000).source, lag.reading(20_000).silence), (Some(Offset(10)), None));
}

#[test]
fn a_source_that_throttles_is_silent_only_when_its_pause_is_over() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 0);
    lag.destination_is_at(Offset(10));
    contact.throttled(90_000);
    assert_eq!(lag.reading(10_000).lag(), Some(0));
    contact.asked(60_000, 500);
    assert_eq!((lag.reading(95_000).silence, lag.reading(95_000).lag()), (Some(Silence::Throttled), None));
    assert_eq!(lag.reading(95_001).silence, Some(Silence::Source));
}

#[test]
fn a_broker_that_does_not_ask_blames_itself() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 0);
    lag.destination_is_at(Offset(10));
    contact.answered(1_000);
    assert_eq!(lag.reading(11_000).silence, None);
    assert_eq!(lag.reading(11_001).silence, Some(Silence::Here));
    assert_eq!(lag.reading(11_001).lag(), None);
}

#[test]
fn the_copy_was_complete_when_the_source_told_what_is_here_now() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 1_000);
    assert_eq!(lag.reading(1_000).complete_ms, None);
    lag.destination_is_at(Offset(10));
    assert_eq!(lag.reading(1_500).complete_ms, Some(1_000));
    told(&lag, &contact, 20, 3_000);
    assert_eq!(lag.reading(3_500).complete_ms, Some(1_000));
    lag.destination_is_at(Offset(20));
    assert_eq!(lag.reading(3_500).complete_ms, Some(3_000));
    lag.refused(1);
    contact.answered(4_000);
    assert_eq!(lag.reading(4_000).complete_ms, Some(3_000), "nothing is known of it since");
}

#[test]
fn under_load_the_copy_is_complete_up_to_an_older_answer() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 10);
    for round in 2..50 {
        told(&lag, &contact, round * 10, round * 10);
        lag.destination_is_at(Offset(round * 10 - 10));
        assert_eq!(lag.reading(round * 10).complete_ms, Some(round * 10 - 10));
    }
}

#[test]
fn an_answer_vouches_for_the_time_of_its_question() {
    let (lag, contact) = copying();
    contact.asked(1_000, 500);
    lag.source_is_at(1, Offset(10), Offset(10), 4_000);
    contact.answered(4_000);
    lag.destination_is_at(Offset(10));
    assert_eq!(lag.reading(4_000).complete_ms, Some(1_000));
}

#[test]
fn the_next_leader_goes_on_from_the_record_and_knows_no_lag() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 1_000);
    lag.destination_is_at(Offset(10));
    lag.note_confirmation(1, Ok(1_000));
    let now = Now { wall_ms: 103_000, steady_ms: 3_000 };
    assert_eq!(lag.take_unrecorded(2_001, now), None);
    let heard = lag.take_unrecorded(2_000, now).unwrap();
    assert_eq!(lag.take_unrecorded(0, now), None, "one silence costs one write");
    let next = Lag::since(0);
    next.restore(heard, Offset(10), Now { wall_ms: 105_000, steady_ms: 0 });
    let reading = next.reading(0);
    assert_eq!((reading.complete_ms, reading.source), (Some(-4_000), Some(Offset(10))));
    assert!(!reading.is_fresh && reading.confirmed_ms == reading.complete_ms);
    let shorter = Lag::since(0);
    shorter.restore(heard, Offset(9), Now { wall_ms: 105_000, steady_ms: 0 });
    assert_eq!(shorter.reading(0).shown_ms, None, "the disk has lost a record");
}

#[test]
fn silent_replicas_raise_a_finding_after_thirty_seconds_and_a_new_fetch_does_not_end_it() {
    let (lag, contact) = copying();
    lag.destination_is_at(Offset(10));
    lag.note_confirmation(1, Ok(2_000));
    lag.note_confirmation(1, Err(Doubt::of_rivals("broker 3 is silent")));
    for (now_ms, is_unconfirmed) in [(37_000, false), (37_001, true)] {
        told(&lag, &contact, 10, now_ms);
        let reading = lag.reading(now_ms);
        assert_eq!((reading.confirmed_ms, reading.is_unconfirmed), (Some(2_000), is_unconfirmed));
    }
    lag.fetch_begins(1, 38_000);
    told(&lag, &contact, 10, 38_001);
    assert!(lag.reading(38_001).is_unconfirmed);
}

#[test]
fn the_status_runs_ahead_of_the_last_confirmation_and_then_falls_back() {
    let (lag, contact) = copying();
    lag.destination_is_at(Offset(10));
    let times = |now_ms| {
        told(&lag, &contact, 10, now_ms);
        let reading = lag.reading(now_ms);
        (reading.shown_ms, reading.confirmed_ms, reading.is_unconfirmed)
    };
    assert_eq!(times(1_000), (Some(1_000), None, false));
    lag.note_confirmation(1, Ok(2_000));
    assert_eq!(times(17_000), (Some(17_000), Some(2_000), false));
    assert_eq!(times(17_001), (Some(2_000), Some(2_000), true));

    lag.left(1);
    lag.fetch_begins(2, 20_000);
    lag.note_confirmation(1, Ok(20_000));
    lag.note_confirmation(2, Ok(20_001));
    let reading = lag.reading(20_002);
    assert_eq!(
        [reading.shown_ms, reading.confirmed_ms],
        [Some(2_000); 2],
        "the successor has not answered yet"
    );
}

#[test]
fn an_open_transaction_holds_the_copy_back() {
    let (lag, contact) = copying();
    lag.source_is_at(1, Offset(10), Offset(6), 0);
    contact.answered(0);
    lag.destination_is_at(Offset(5));
    assert_eq!(lag.reading(0).held_back_at(), None, "there is more to copy before it");
    lag.destination_is_at(Offset(6));
    assert_eq!((lag.reading(0).held_back_at(), lag.reading(0).lag()), (Some(Offset(6)), Some(4)));
    lag.source_is_at(1, Offset(11), Offset(11), 0);
    assert_eq!(lag.reading(0).held_back_at(), None);
}

#[test]
fn the_age_grows_behind_an_open_transaction() {
    let (lag, contact) = copying();
    told(&lag, &contact, 6, 1_000);
    lag.destination_is_at(Offset(6));
    for now_ms in [2_000, 30_000, 60_000] {
        contact.asked(now_ms, 500);
        lag.source_is_at(1, Offset(10), Offset(6), now_ms);
        contact.answered(now_ms);
        let reading = lag.reading(now_ms);
        assert_eq!((reading.held_back_at(), reading.complete_ms), (Some(Offset(6)), Some(1_000)));
    }
    told(&lag, &contact, 11, 61_000);
    lag.destination_is_at(Offset(11));
    assert_eq!(lag.reading(61_000).complete_ms, Some(61_000), "the transaction has ended");
}

#[test]
fn a_source_is_not_silent_while_its_answer_arrives() {
    let (lag, contact) = (Lag::since(0), Arc::new(Contact::default()));
    lag.joined(1, &contact);
    contact.asked(0, 500);
    contact.receiving(20_000);
    let found = [25_000, 25_001].map(|now_ms| lag.reading(now_ms).silence);
    assert_eq!(found, [Some(Silence::Line), Some(Silence::Source)]);
}

#[test]
fn an_idle_partition_rests_only_as_long_as_its_lag_is_known() {
    let (lag, contact) = copying();
    told(&lag, &contact, 10, 1_000);
    lag.destination_is_at(Offset(4));
    assert!(matches!(lag.rest(1_000), Rest::None), "it may stall");
    lag.destination_is_at(Offset(10));
    assert!(matches!(lag.rest(1_000), Rest::While(_)));
    let agree = |times: [i64; 2]| {
        assert_eq!(times.map(|now_ms| contact.is_lively(now_ms)), [true, false]);
        assert_eq!(times.map(|now_ms| lag.reading(now_ms).lag()), [Some(0), None]);
    };
    agree([6_500, 6_501]);
    // Nothing is asked any more.
    contact.answered(2_000);
    agree([12_000, 12_001]);
    contact.held_here(3_000);
    assert!(matches!(lag.rest(3_000), Rest::None), "its reason names the throttle");
}

#[test]
fn each_change_rings_the_alarm_and_no_reading_does() {
    let (id, alarms) = (TopicIdPartition::new(TopicId::ZERO, 3), Alarms::default());
    let (lag, contact) = copying();
    let changes: [&dyn Fn(); 7] = [
        &|| lag.begins(0),
        &|| lag.joined(1, &contact),
        &|| lag.source_is_at(1, Offset(5), Offset(5), 0),
        &|| lag.destination_is_at(Offset(5)),
        &|| lag.refused(1),
        &|| lag.denied(1),
        &|| lag.left(1),
    ];
    for change in changes {
        lag.set_alarm(id, &alarms);
        lag.reading(0);
        assert!(alarms.take().is_empty());
        change();
        assert_eq!(Vec::from_iter(alarms.take()), [id]);
    }
}

#[test]
fn a_copy_is_not_complete_while_the_high_watermark_stands_below_the_log_end() {
    let (lag, contact) = copying();
    lag.destination_is_at(Offset(10));
    // The source's log end and high watermark at a time, and the time of completeness 6 s later.
    for (at_ms, log_end, high_watermark, complete_ms) in [
        (10_000, 10, 8, None),
        (20_000, 10, 10, Some(26_000)),
        (30_000, 10, 10, Some(36_000)),
        (40_000, 12, 10, Some(30_000)),
        (200_000, 15, 10, Some(30_000)),
        (210_000, 10, 10, Some(216_000)),
    ] {
        lag.source_log_ends_at(1, Offset(log_end), at_ms);
        told(&lag, &contact, high_watermark, at_ms + 6_000);
        lag.note_confirmation(1, Ok(at_ms + 6_000));
        let reading = lag.reading(at_ms + 6_000);
        assert_eq!((reading.complete_ms, reading.awaits_replicas), (complete_ms, log_end > high_watermark));
        let recorded = lag.heard(Now { wall_ms: at_ms, steady_ms: at_ms }).and_then(|it| it.complete_ms);
        assert_eq!(recorded, complete_ms);
    }
    lag.source_log_ends_at(1, Offset(11), 220_000);
    told(&lag, &contact, 10, 221_000);
    assert_eq!(lag.reading(221_000).complete_ms, Some(221_000), "the replicas have had no time yet");
}

#[test]
fn a_new_leader_is_not_complete_until_the_high_watermark_reaches_the_first_log_end() {
    let now = Now { wall_ms: 60_000, steady_ms: 0 };
    let recorded =
        Heard { answered_ms: 50_000, complete_ms: Some(40_000), source_end: Offset(10), copied_end: None };
    for (heard, earlier_ms) in [(None, None), (Some(recorded), Some(-20_000))] {
        let (lag, contact) = copying();
        heard.into_iter().for_each(|heard| lag.restore(heard, Offset(10), now));
        lag.source_log_first_ends_at(Offset(12), 0);
        lag.destination_is_at(Offset(10));
        told(&lag, &contact, 10, 100);
        let reading = lag.reading(100);
        assert_eq!((reading.complete_ms, reading.awaits_replicas), (earlier_ms, false));
        lag.source_log_ends_at(1, Offset(11), 200);
        told(&lag, &contact, 10, 300);
        assert_eq!(lag.reading(300).complete_ms, earlier_ms, "a truncation makes no record younger");
        told(&lag, &contact, 11, 400);
        lag.destination_is_at(Offset(11));
        assert_eq!(lag.reading(400).complete_ms, Some(400));
    }
}

#[test]
fn a_source_that_returns_with_unreplicated_records_leaves_the_time_of_completeness() {
    let (lag, contact) = copying();
    lag.destination_is_at(Offset(10));
    told(&lag, &contact, 10, 1_000);
    lag.left(1);
    lag.source_log_first_ends_at(Offset(12), 600_000);
    lag.joined(1, &contact);
    for (at_ms, awaits_replicas) in [(600_100, false), (605_000, true)] {
        told(&lag, &contact, 10, at_ms);
        let reading = lag.reading(at_ms);
        assert_eq!((reading.complete_ms, reading.awaits_replicas), (Some(1_000), awaits_replicas));
    }
    lag.source_log_first_ends_at(Offset(13), 606_000);
    assert!(lag.reading(606_000).awaits_replicas, "a further check does not begin the wait again");
}

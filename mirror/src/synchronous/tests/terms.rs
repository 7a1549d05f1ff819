//! What the coordinator makes of the sync period of the source's hold.

use common::metadata::witness::{Agreement, Folder, Mode, Offer, Settings, Term};

use super::*;

fn agreement(term: u128, mode: Mode) -> Agreement {
    Agreement { term: Term(term), settings: Settings { mode, folder: Folder(9), timeout_ms: 2_000 } }
}

/// The request has the sync period 2, which replaces the sync period 1.
fn offering(mode: Mode, is_accepted: bool) -> MetadataImage {
    let offer = Offer { agreement: agreement(2, mode), replaces: Some(Term(1)), was_on: false };
    copy(SyncRequest { witness: Some(offer), ..request(is_accepted) }, None)
}

fn holding(id: i64, term: u128) -> Seen {
    seen(Some(DescribedHold { witness: Some(agreement(term, Mode::On).to_wire()), ..hold(id) }))
}

#[test]
fn a_hold_in_a_term_that_the_request_does_not_name_is_lost() {
    let image = offering(Mode::On, false);
    let Next::Send(wanted) = next(&image, &holding(5, 1)) else { panic!("the request follows this term") };
    assert_eq!(wanted.witness.as_ref().map(Offer::of_wire), image.synchronous.requests["dr"].witness);
    assert_eq!(next(&image, &holding(ID, 2)), Next::Report(SyncReport::Accepted { request_id: ID }));
    for (is_accepted, id) in [(false, 5), (false, ID), (true, ID)] {
        let lost = SyncReport::HoldLost { request_id: Some(ID), hold_id: Some(id), term: Some(Term(3)) };
        assert_eq!(next(&offering(Mode::On, is_accepted), &holding(id, 3)), Next::Report(lost));
    }
    assert!(matches!(next(&failed_over(image), &holding(5, 3)), Next::Send(_)));
}

#[test]
fn a_stored_hold_without_a_term_counts_only_for_off() {
    let stored = seen(Some(hold(ID)));
    let lost = SyncReport::HoldLost { request_id: Some(ID), hold_id: Some(ID), term: None };
    assert_eq!(next(&offering(Mode::On, false), &stored), Next::Report(lost));
    assert_eq!(
        next(&offering(Mode::Off, false), &stored),
        Next::Report(SyncReport::Accepted { request_id: ID })
    );
}

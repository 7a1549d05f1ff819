use std::sync::Arc;

use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_report::status::Status;
use kagami_report::status::production::Production;
use protocol::mirror::mirror_commands::HistoryEntry;

use super::*;
use crate::console::seen::{Contact, Product, Seen, Takeover};
use crate::status::tests::screens::backup_of_lost_source;
use crate::status::tests::{disaster, failed_over, names};

/// What a reader sees.
fn words(page: &Page) -> String {
    let html = page.main().into_string();
    let texts = html.split('<').filter_map(|part| Some(part.split_once('>')?.1));
    texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}

fn both(reason: &str) -> [Arc<Seen>; 2] {
    [disaster(reason), Status::unreachable(names("paris"), 0, "refused")]
        .map(|status| Arc::new(Seen::new(status)))
}

#[test]
fn the_first_page_in_a_disaster() {
    let page = words(&now::page(&both("too short"), &Wish::default(), Some("token")));
    let expected = "Now Mirror dr · paris → berlin SOURCE UNREACHABLE no answer for 8 min 20 s \
                    The records are complete up to 08:35:54 UTC. If you fail over now";
    let (findings, commands) = page.split_once(" Commands ").unwrap();
    assert!(
        findings.contains("paris has been unreachable since 08:35:55 UTC.")
            && findings.contains("You can fail over without paris. Fail over …")
            && !findings.contains("Not ready"),
        "{page}"
    );
    let preview = "kagami mirror failover --cluster berlin --mirror dr --all --dry-run";
    assert!(commands.starts_with(preview) && !findings.contains(preview), "{page}");
    assert!(page.starts_with(expected), "{page}");
    assert!(
        page.contains("berlin a mirror needs attention")
            && page.contains("paris needs attention NO NODE ANSWERS"),
        "{page}"
    );
}

#[test]
fn a_paused_mirror_does_not_know_what_is_missing() {
    let mut status = disaster("refused");
    status.mirrors[0].described.pause = Some(Default::default());
    let page = words(&now::page(&[Arc::new(Seen::new(status))], &Wish::default(), Some("token")));
    assert!(page.to_lowercase().contains("missing not known"), "{page}");
}

#[test]
fn a_backup_leads_with_its_newest_complete_point_and_offers_no_failover() {
    let page =
        words(&now::page(&[Arc::new(Seen::new(backup_of_lost_source()))], &Wish::default(), Some("token")));
    let lead = "Now Mirror dr · paris → berlin The newest complete restore point is from 08:33:55 UTC";
    assert!(page.starts_with(lead) && page.contains("kagami restore --from s3://bucket/paris"), "{page}");
    assert!(!page.to_lowercase().contains("fail over") && page.contains("Pause"), "{page}");
}

#[test]
fn only_the_newest_change_of_sides_gets_a_failback() {
    let side = |here, source, released_ms| {
        let mut status = failed_over(here, source);
        status.mirrors[0].described.source_cluster_id = Some("id".into());
        let mut seen = Seen::new(status);
        seen.products.insert("id".to_owned(), Product::Kagami);
        seen.released_ms.insert("dr".to_owned(), released_ms);
        Arc::new(seen)
    };
    let reopened = |mirror: &str, at_ms| {
        let mut paris = side("paris", "berlin", Some(1));
        Arc::make_mut(&mut paris).reopened_ms.insert(mirror.to_owned(), at_ms);
        vec![side("berlin", "paris", Some(3)), paris]
    };
    let rows = [
        (reopened("dr", 4), [false, false]),
        (reopened("dr", 2), [true, false]),
        (reopened("other", 4), [true, false]),
        (vec![side("berlin", "paris", None)], [true, false]),
        (vec![side("berlin", "paris", Some(2)), side("paris", "berlin", Some(1))], [true, false]),
        (vec![side("berlin", "paris", Some(1)), side("paris", "berlin", Some(2))], [false, true]),
        (vec![side("berlin", "paris", Some(1)), side("paris", "berlin", None)], [false, false]),
        // Berlin copies from paris already.
        (vec![Arc::new(Seen::new(disaster("too short"))), side("paris", "berlin", Some(1))], [false, false]),
    ];
    let blocks = |all: &[Arc<Seen>]| {
        let wish = |cluster: &str| Wish { cluster: cluster.into(), mirror: "dr".into(), ..Wish::default() };
        ["berlin", "paris"].map(|cluster| words(&now::page(all, &wish(cluster), None))).concat()
    };
    let page = blocks(&reopened("dr", 2));
    assert!(page.contains("failback --cluster paris --from berlin --mirror dr --dry-run"), "{page}");
    for (all, offered) in rows {
        let page = blocks(&all);
        let is_offered = |at| page.contains(&format!("failback --cluster {at}"));
        assert_eq!(["paris", "berlin"].map(is_offered), offered, "{page}");
    }
}

#[test]
fn a_failover_names_its_user_as_text_and_calls_clients_only_to_production() {
    let mut seen = Seen::new(failed_over("berlin", "paris"));
    let entry =
        Some(HistoryEntry { verb: "remove".into(), principal: "<b>`a`".into(), ..Default::default() });
    seen.takeovers.insert("dr".to_owned(), Takeover { entry, bootstrap: None });
    let mut mirror = seen.status.mirrors[0].clone();
    for (production, calls) in
        [(Production::ThisCluster { has_standby: false }, true), (Production::BothClaimIt, false)]
    {
        mirror.production = production;
        let html = summary::takeover(&seen, &mirror).into_string();
        assert!(html.contains("failover was started at 1970-01-01 00:00:00 UTC by &lt;b&gt;`a`."), "{html}");
        assert_eq!(html.contains("Clients must connect to berlin."), calls, "{html}");
    }
}

#[test]
fn a_mirror_stays_with_its_age_until_a_node_reports_that_it_is_gone() {
    let mut seen = Seen::new(disaster(""));
    seen.take_from_brokers(Status::unreachable(names("berlin"), seen.status.at_ms + 90_000, "timed out"));
    let page = words(&now::page(&[Arc::new(seen.clone())], &Wish::default(), Some("token")));
    assert!(page.contains("NOT KNOWN: no broker of berlin reports Last known 1 min 30 s ago"), "{page}");
    assert!(page.contains("Fail over …") && !page.contains("Readiness"), "{page}");
    seen.take_from_brokers(Status { mirrors: Vec::new(), ..disaster("") });
    assert!(seen.last_known.is_empty());
}

#[test]
fn only_the_own_controllers_count_and_only_while_no_broker_answers() {
    let silence = || Status::unreachable(names("berlin"), 0, "timed out");
    let (mut seen, mut foreign) = (Seen::new(disaster("")), disaster(""));
    foreign.report.as_mut().unwrap().id = "another".to_owned();
    seen.take_from_controllers(disaster(""));
    assert_eq!(seen.contact, Contact::Brokers);
    seen.take_from_brokers(silence());
    for loss in [foreign, silence()] {
        seen.take_from_controllers(disaster(""));
        seen.take_from_brokers(silence());
        assert_eq!((seen.contact, seen.is_current("dr")), (Contact::Controllers, true));
        seen.take_from_controllers(loss);
        assert_eq!((seen.contact, seen.is_current("dr")), (Contact::Nobody, false));
    }
}

#[test]
fn the_page_of_clusters() {
    let page = words(&clusters::page(&both("")));
    assert!(page.contains("1 broker answers berlin-1:9092 0.4 41 % full, 59 bytes free no TLS"), "{page}");
}

#[test]
fn a_source_cannot_write_html_and_a_read_only_console_has_no_form() {
    let html = now::page(&both("<img src=x>"), &Wish::default(), None).main().into_string();
    assert!(
        html.contains("&lt;img src=x&gt;") && !html.contains("<img") && !html.contains("<form"),
        "{html}"
    );
    assert_eq!(address("/p", &[("a", "x&y=\"é"), ("b", "")]), "/p?a=x%26y%3D%22%C3%A9");
}

#[test]
fn partitions_are_filtered_and_come_a_hundred_a_page() {
    let rows = (0..250).map(|partition| {
        let state = if partition == 7 { "FAILED" } else { "MIRRORING" }.to_owned();
        DescribedPartition { topic: "orders".into(), partition, state, lag: -1, ..Default::default() }
    });
    let answers = [
        Answer { cluster: "berlin".into(), rows: Ok(rows.collect()) },
        Answer { cluster: "paris".into(), rows: Err("refused".into()) },
    ];
    let wishes = [
        (Wish::default(), 100),
        (Wish { page: usize::MAX, ..Wish::default() }, 50),
        (Wish { state: "FAILED".into(), ..Wish::default() }, 1),
        (Wish { topic: "pay".into(), ..Wish::default() }, 0),
    ];
    for (wish, shown) in wishes {
        let page = words(&partitions::page(&answers, false, &wish, 0));
        assert_eq!((page.matches("orders-").count(), page.matches(NOT_KNOWN).count()), (shown, 3 * shown));
        assert!(page.contains("Nothing is known of paris: refused."));
    }
}

#[test]
fn nobody_fails_over_without_a_preview() {
    let outlooks = [("dr".to_owned(), Err("timed out".to_owned()))];
    let page = failover::question(&Wish::default(), "paris", &outlooks, Some("token"), 0);
    assert!(!page.main().into_string().contains("<form"));
}

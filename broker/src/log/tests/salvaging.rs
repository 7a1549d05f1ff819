use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use common::ids::{Association, LeaderEpoch, Offset};
use tokio_util::sync::CancellationToken;

use super::managing::placement;
use super::support::*;
use crate::log::{AppendOrigin, LeaderAppend, SharedLog, Tail, TailError};

fn append(log: &SharedLog, batches: impl IntoIterator<Item = Vec<u8>>, origin: AppendOrigin) -> Vec<u8> {
    let one = |mut batch: Vec<u8>| {
        let append = LeaderAppend { leader_epoch: LeaderEpoch(0), origin, now_ms: NOW, relaxed: false };
        log.write().append_as_leader(&mut batch, append).unwrap();
        batch
    };
    batches.into_iter().flat_map(one).collect()
}

#[test]
fn a_file_is_never_replaced() {
    let (data, root) = (directory(), directory());
    let manager = open_one(data.path());
    let log = manager.create(placement(1, 0), NOW).unwrap();
    let save = |tail: &Tail| tail.save(root.path(), Association(5), &CancellationToken::new());
    append(&log, [plain(3, 0)], AppendOrigin::Client);
    let first = append(&log, (0..30).map(|tag| plain(3, tag)), AppendOrigin::Client);
    assert!(log.read().segment_count() > 1);
    let tail = Tail::behind(&log, Offset(3));
    let saved = save(&tail).unwrap();
    assert_eq!((saved.records, &saved), (90, &save(&tail).unwrap()));

    log.write().truncate_to(Offset(3)).unwrap();
    let second = append(&log, (30..60).map(|tag| plain(3, tag)), AppendOrigin::Client);
    assert!(matches!(save(&tail), Err(TailError::Changed)));
    fs::write(root.path().join("topic-1-0/of-a-crash.partial"), "half").unwrap();
    let other = save(&Tail::behind(&log, Offset(3))).unwrap();
    assert_eq!([saved, other].map(|saved| fs::read(saved.file.unwrap().as_str()).unwrap()), [first, second]);
    assert_eq!(fs::read_dir(root.path().join("topic-1-0")).unwrap().count(), 2);
    assert_eq!(fs::metadata(root.path().join("topic-1-0")).unwrap().mode() & 0o027, 0);
}

#[test]
fn where_transactions_overlap_the_preview_counts_what_is_aborted() {
    let data = directory();
    let manager = open_one(data.path());
    let log = manager.create(placement(1, 0), NOW).unwrap();
    append(&log, [transactional(1, 0, 2), transactional(2, 0, 5), plain(3, 0)], AppendOrigin::VerifiedClient);
    append(&log, [marker(1, true)], AppendOrigin::Coordinator);
    let tail = Tail::of_failover(&log, None).unwrap();
    let counted = tail.count(Instant::now() + Duration::from_secs(600));
    let open: Vec<_> =
        counted.open_transactions.iter().map(|open| (open.producer_id, open.records)).collect();
    assert_eq!((counted.stays, counted.records, counted.offsets, open), (true, 8, 9, vec![(2, 5)]));
    let late = tail.count(Instant::now() - Duration::from_secs(1));
    assert_eq!((late.records, late.bytes), (-1, counted.bytes));
}

//! Reverts the topic of a schema registry, which is small enough for the memory.

use std::ops::Range;

use cli_support::failure::Failure;

use super::Revert;
use super::applications::{Entry, rewritten};
use super::live::Writer;
use super::part::require_undamaged;
use super::rule::Author;
use super::window::Window;
use crate::committed::{Log, OwnedRow};
use crate::restore::timeline::{Reader, Stretch};

const MOST_BYTES: usize = 256 << 20;
const MOST_ROUNDS: usize = 10;

async fn entries(
    revert: &Revert<'_>,
    window: &Window,
    log: &mut impl Log,
    offsets: Range<i64>,
) -> Result<(Vec<Entry>, i64), Failure> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    let scanning = log.scan(offsets, drop, |row| {
        bytes += row.record.value.map_or(0, <[u8]>::len) + size_of::<Entry>();
        entries.extend(
            revert.event(row, window).filter(|_| bytes <= MOST_BYTES).map(|event| (event, row.owned())),
        );
    });
    let reached = Box::pin(scanning).await?;
    match bytes <= MOST_BYTES {
        true => Ok((entries, reached)),
        false => Err(Failure::refused("the topic of a schema registry may have at most 256 MiB")),
    }
}

/// The records to append, and the offset up to which Kafka was read.
pub async fn due(revert: &Revert<'_>, window: &Window) -> Result<(Vec<OwnedRow>, i64), Failure> {
    let (offsets, mut live) = (&window.offsets, revert.live(window));
    let saved = async |stretches: &[Stretch], offsets| {
        let mut reader = Reader::new(&revert.job.bucket, stretches);
        let (entries, _) = entries(revert, window, &mut reader, offsets).await?;
        require_undamaged(&reader, revert.live(window)).map(|()| entries)
    };
    let mut before = Box::pin(saved(&window.before, 0..offsets.start)).await?;
    let mut inside = Box::pin(saved(&window.after, offsets.clone())).await?;
    before
        .extend(inside.extract_if(.., |it| {
            revert.job.arguments.only_corrections && it.0.author == Author::Application
        }));
    let mut later = Box::pin(saved(&window.later, offsets.end..i64::MAX)).await?;
    let (now, seen) = Box::pin(entries(revert, window, &mut live, 0..i64::MAX)).await?;
    later.extend(now.iter().filter(|entry| entry.0.offset >= offsets.end).cloned());
    later.sort_by_key(|entry| entry.0.offset);
    let rows = rewritten([&before, &inside, &later, &now])
        .map_err(|why| Failure::refused(format!("{why}. Leave one out with --except-keys")))?;
    Ok((rows.into_iter().cloned().collect(), seen))
}

/// Begins again if another record has arrived meanwhile.
pub async fn rewrite(revert: &Revert<'_>, window: &Window, writer: &Writer<'_>) -> Result<(), Failure> {
    for _ in 0..MOST_ROUNDS {
        let (rows, seen) = Box::pin(due(revert, window)).await?;
        let mut left = &rows[..];
        if left.is_empty() {
            return Ok(());
        }
        while !left.is_empty() {
            let batch;
            (batch, left) = left.split_at(writer.fitting(left));
            revert.note_written(
                window.partition,
                &Box::pin(writer.append(&Vec::from_iter(batch), seen)).await?,
            );
        }
    }
    Err(Failure::timed_out("the registry keeps writing. Set its mode to READONLY, and repeat the command"))
}

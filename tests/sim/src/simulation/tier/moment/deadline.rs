//! A partition that gets a record each second, with the product's rule for its uploads. The points come a little
//! irregularly, and then stop.

use broker_tier::moment::{Patience, Wish};
use common::ids::Offset;

use super::super::{Checked, Mutation, Play, require};

const NO_FURTHER_PUT: &str = "points add no PUT to those of a deadline that is at least their interval";
const DEADLINE_HOLDS: &str = "no record waits for more than its deadline and an eighth";
const INTERVAL_MS: i64 = 300_000;
const POINTS: i64 = 4;

pub fn play(play: &mut Play) -> Checked {
    let deadline_ms = [INTERVAL_MS / 3, INTERVAL_MS, INTERVAL_MS * 2][play.random.below(3)];
    let told_ms = if play.has(Mutation::PointHurriesLongDeadline) { deadline_ms } else { INTERVAL_MS };
    let (mut wish, mut from, mut puts, mut points, mut point_ms) = (None::<Wish>, 0_i64, 0_i64, 0_i64, 0_i64);
    // The record at an offset arrives in the second with that number.
    for second in 0..(POINTS + 2) * INTERVAL_MS / 1_000 {
        let (now_ms, since_ms, end) = (second * 1_000, from * 1_000, Offset(second + 1));
        if points < POINTS && now_ms >= point_ms {
            wish.insert(Wish::new(end, told_ms, now_ms)).advance(end, now_ms);
            points += 1;
            point_ms =
                points * INTERVAL_MS + play.random.below(Patience::of(INTERVAL_MS).moment_ms as usize) as i64;
        }
        let start_ms =
            wish.map_or(since_ms, |wish| wish.deadline_start_ms(Offset(from), since_ms, deadline_ms));
        let start_ms = match play.mutation {
            Some(Mutation::DeadlineRacesPoint) => start_ms.min(since_ms),
            Some(Mutation::PointsReplaceDeadline) if start_ms > i64::MIN => now_ms,
            _ => start_ms,
        };
        if start_ms + deadline_ms <= now_ms {
            (from, puts) = (end.0, puts + 1);
        }
        let detail = || format!("deadline {deadline_ms} ms: {puts} PUTs up to offset {from} at {now_ms} ms");
        require(now_ms - from * 1_000 <= deadline_ms * 9 / 8, DEADLINE_HOLDS, detail)?;
        require(deadline_ms < INTERVAL_MS || puts <= 1 + now_ms / deadline_ms, NO_FURTHER_PUT, detail)?;
    }
    Ok(())
}

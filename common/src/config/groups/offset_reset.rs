//! PURE: the values of `share.auto.offset.reset`.

use std::time::Duration;

/// Where a share group starts in a partition that it has not read before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    #[default]
    Latest,
    Earliest,
    /// At the first record that is not older than this.
    ByDuration(Duration),
}

impl OffsetReset {
    pub(super) fn parse(text: &str) -> Option<OffsetReset> {
        match text {
            "latest" => Some(OffsetReset::Latest),
            "earliest" => Some(OffsetReset::Earliest),
            _ => duration(text.strip_prefix("by_duration:")?).map(OffsetReset::ByDuration),
        }
    }
}

/// `PnDTnHnMn.nS` of ISO 8601, with at least one of the four parts.
fn duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let parts = text.strip_prefix('P').filter(|parts| !parts.is_empty() && !parts.ends_with('T'))?;
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    let total =
        seconds(date, &[('D', 86_400.0)])? + seconds(time, &[('H', 3600.0), ('M', 60.0), ('S', 1.0)])?;
    Duration::try_from_secs_f64(total).ok()
}

fn seconds(mut text: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut total = 0.0;
    for (unit, length) in units {
        let Some((number, rest)) = text.split_once(*unit) else { continue };
        if !number.chars().all(|sign| sign.is_ascii_digit() || (sign == '.' && *unit == 'S')) {
            return None;
        }
        total += number.parse::<f64>().ok()? * length;
        text = rest;
    }
    text.is_empty().then_some(total)
}

//! PURE: one end of the window of `kagami revert`, as the user gives it.

use std::collections::BTreeMap;
use std::fmt;

use common::config::mirror::start::since_epoch_ms;
use common::words::rfc3339;

#[derive(Clone, Debug, PartialEq)]
pub enum Bound {
    Time(i64),
    Point(i64),
    /// By partition. The others are left alone.
    Offsets(BTreeMap<usize, i64>),
}

impl Bound {
    pub fn parse(text: &str) -> Result<Bound, &'static str> {
        let number = |text: &str| text.trim().parse().ok().filter(|number: &i64| *number >= 0);
        let pair = |text: &str| {
            let (partition, offset) = text.split_once(':')?;
            // Without this, 09:00 would be an offset of partition 9.
            let is_plain = |text: &str| text.trim() == "0" || !text.trim().starts_with('0');
            (is_plain(partition) && is_plain(offset))
                .then_some((partition.trim().parse().ok()?, number(offset)?))
        };
        let offsets = text.split(',').map(pair).collect::<Option<BTreeMap<usize, i64>>>();
        (since_epoch_ms(text).map(Bound::Time))
            .or(number(text).map(Bound::Point))
            .or(offsets.filter(|all| all.len() == text.split(',').count()).map(Bound::Offsets))
            .ok_or("give a time with its zone such as 2026-01-31T09:00:00Z, a point's id, or offsets such as 0:120,1:98")
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&match self {
            Bound::Time(time_ms) => rfc3339(*time_ms),
            Bound::Point(id) => id.to_string(),
            Bound::Offsets(all) => {
                Vec::from_iter(all.iter().map(|(index, offset)| format!("{index}:{offset}"))).join(",")
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_printed_as_it_is_read_and_a_time_of_day_is_no_offset() {
        for text in ["2026-01-31T09:00:00.000Z", "1799505073822014", "0:120,1:0"] {
            assert_eq!(Bound::parse(text).unwrap().to_string(), text);
        }
        for text in ["", "09:00", "10:05", "2026-01-31T09:00:00", "0:1,0:2", "-1", "0:-1"] {
            assert!(Bound::parse(text).is_err(), "{text}");
        }
    }
}

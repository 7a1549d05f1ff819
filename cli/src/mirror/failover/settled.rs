//! PURE: what a failover does with the transactions that are open in synchronous topics (ADR 75).

use protocol::StrBytes;
use protocol::mirror::commits::SettledTransactions;
use serde_json::{Value, json};

use crate::admin::printable;
use crate::words::{number, some_of};

/// `None` in a field: not known.
#[derive(Clone, Default)]
pub struct Settled {
    pub committed: Option<u32>,
    aborted: Option<u32>,
    mixed: Option<Vec<String>>,
    groups_in_use: Option<Vec<String>>,
}

impl Settled {
    pub fn told(told: &SettledTransactions) -> Settled {
        let names = |names: &[StrBytes]| Vec::from_iter(names.iter().map(ToString::to_string));
        Settled {
            committed: u32::try_from(told.committed).ok(),
            aborted: u32::try_from(told.aborted).ok(),
            mixed: told.mixed_topics.as_deref().map(names),
            groups_in_use: Some(names(&told.groups_in_use)),
        }
    }

    /// As the cluster tells it after `--no-settle`.
    pub fn skipped() -> Settled {
        Settled::told(&SettledTransactions { committed: 0, ..Default::default() })
    }

    /// Nobody has looked at the open transactions, and none commits.
    pub fn is_skipped(&self) -> bool {
        (self.committed, self.aborted) == (Some(0), None)
    }

    pub fn is_known(&self) -> bool {
        self.groups_in_use.is_some()
    }

    pub fn has_group_in_use(&self) -> bool {
        self.groups_in_use.as_ref().is_some_and(|groups| !groups.is_empty())
    }

    pub fn mixes_nothing(&self) -> bool {
        self.mixed.as_ref().is_some_and(Vec::is_empty)
    }

    /// Rows of a page: a label and its text.
    pub fn rows(&self, source: &str, is_final: bool) -> Vec<(&'static str, String)> {
        let text = match (self.committed, self.aborted) {
            _ if self.is_skipped() => format!(
                "NOT SETTLED: each open one is aborted, also if {source} has committed it. Transactions can be torn, \
                 and groups can repeat their input"
            ),
            (Some(0), Some(0)) => "none open in the synchronous topics".to_owned(),
            (Some(committed), Some(aborted)) => {
                let (commit, abort) = if is_final { ("committed", "aborted") } else { ("to commit", "to abort") };
                format!(
                    "open in the synchronous topics: {} {commit}, as {source} had decided, and {} {abort}",
                    number(committed),
                    number(aborted)
                )
            }
            _ if is_final => "not known how many were open in the synchronous topics".to_owned(),
            _ => "not known how many are open in the synchronous topics. The mirror's coordinator has not told that, \
                  and the failover needs it"
                .to_owned(),
        };
        let named = |names: &Option<Vec<String>>| {
            Some(some_of(names.iter().flatten().map(|name| printable(name))))
                .filter(|names| !names.is_empty())
        };
        let mixed = named(&self.mixed).map(|topics| {
            format!("transactions have also used topics that are not synchronous, and may lack their part there: {topics}")
        });
        let in_use = named(&self.groups_in_use).map(|groups| {
            format!(
                "these groups are in use here, keep their own offsets, and may repeat input. In a failover the mirror's \
                 coordinator logs the offsets of their transactions: {groups}"
            )
        });
        let rows = [("transactions", Some(text)), ("MIXED", mixed), ("IN USE", in_use)];
        rows.into_iter().filter_map(|(label, text)| Some((label, text?))).collect()
    }

    /// Fields of the command's JSON.
    pub fn fields(&self, possibly_torn: Option<Value>) -> Value {
        let transactions = json!({
            "committed": self.committed, "aborted": self.aborted, "mixed": self.mixed, "possibly_torn": possibly_torn,
        });
        json!({ "transactions": transactions, "possibly_torn": possibly_torn, "groups_in_use": self.groups_in_use })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_has_counted_is_null_and_never_0() {
        let unknown = json!({ "committed": null, "aborted": null, "mixed": null, "possibly_torn": null });
        for settled in [Settled::default(), Settled::told(&SettledTransactions::default())] {
            assert_eq!(settled.fields(None)["transactions"], unknown);
            assert!(settled.rows("paris", true)[0].1.starts_with("not known") && !settled.mixes_nothing());
        }
        let skipped = Settled::skipped();
        assert_eq!(skipped.fields(None)["transactions"]["aborted"], Value::Null);
        assert!(skipped.rows("paris", false)[0].1.starts_with("NOT SETTLED"));
    }

    #[test]
    fn mixed_topics_and_groups_in_use_are_named_and_cannot_steer_the_terminal() {
        let settled = Settled::told(&SettledTransactions {
            committed: 2,
            aborted: 1,
            mixed_topics: Some(vec!["audit".into()]),
            groups_in_use: vec!["pay\x1b".into()],
        });
        let rows = settled.rows("paris", true);
        assert!(rows[0].1.ends_with("2 committed, as paris had decided, and 1 aborted"), "{rows:?}");
        assert!(rows[1].1.ends_with(": audit") && rows[2].1.ends_with(": pay?"), "{rows:?}");
        assert!(!settled.mixes_nothing() && settled.has_group_in_use());
    }
}

//! Counts the keys by their fates, with some examples of each, and shows them.

use std::collections::BTreeMap;

use cli_support::failure::Failure;
use cli_support::output;
use common::words::{count, number};
use serde_json::{Value, json};

use super::part::Part;
use super::rule::Fate;
use crate::committed::{Log, OwnedRow};
use crate::record_lines::text_of;
use crate::restore::bucket::Bucket;
use crate::restore::timeline::Reader;

const EXAMPLES: usize = 10;
const WIDEST_CELL: usize = 40;
const SHOWN: [(Fate, &str); 3] =
    [(Fate::Returns, "returning"), (Fate::Kept, "kept"), (Fate::Created, "created")];

struct Example {
    partition: usize,
    key: String,
    /// Before and after the window.
    values: [Option<String>; 2],
}

#[derive(Default)]
pub struct Preview {
    fates: BTreeMap<Fate, (usize, Vec<Example>)>,
    /// Of the keys that return.
    deleted: usize,
    keyless: u64,
}

impl Preview {
    pub async fn add(&mut self, bucket: &Bucket, part: &Part<'_>) -> Result<(), Failure> {
        self.keyless += part.keyless;
        let mut chosen = BTreeMap::<Fate, BTreeMap<_, _>>::new();
        for hit in part.hits.values() {
            let fate = if let Fate::Hidden(_) = hit.fate() { Fate::Hidden(0) } else { hit.fate() };
            let (keys, examples) = self.fates.entry(fate).or_default();
            *keys += 1;
            self.deleted += usize::from(fate == Fate::Returns && hit.is_deleted());
            // The first offsets lie in few objects.
            let chosen = chosen.entry(fate).or_default();
            chosen.insert([hit.before_offset(), hit.after_offset()], ());
            if chosen.len() + examples.len() > EXAMPLES {
                chosen.pop_last();
            }
        }
        let chosen = Vec::from_iter(
            SHOWN
                .iter()
                .flat_map(|(fate, _)| chosen.remove(fate).into_iter().flatten().map(|it| (*fate, it.0))),
        );
        let mut rows = Vec::<OwnedRow>::new();
        for (side, stretches) in [&part.window.before, &part.window.after].into_iter().enumerate() {
            let offsets = chosen.iter().filter_map(|(_, offsets)| offsets[side]).collect();
            rows.extend(Box::pin(Reader::new(bucket, stretches).pick_all(offsets)).await?);
        }
        for (fate, offsets) in chosen {
            let both = offsets.map(|offset| rows.iter().find(|row| Some(row.offset) == offset));
            self.fates.entry(fate).or_default().1.push(Example {
                partition: part.window.partition,
                key: both.iter().flatten().next().map(|row| text_of(&row.key)).unwrap_or_default(),
                values: both.map(|row| row?.value.as_deref().map(text_of)),
            });
        }
        Ok(())
    }

    pub fn keys(&self, fate: Fate) -> usize {
        self.fates.get(&fate).map_or(0, |(keys, _)| *keys)
    }

    fn examples(&self, fate: Fate) -> &[Example] {
        self.fates.get(&fate).map_or(&[], |(_, examples)| examples)
    }

    /// `created` says what happens to the keys that the accident has created.
    pub fn print(&self, created: &str) {
        let cell = |text: Option<&String>| match text.map(|it| it.replace(char::is_control, " ")) {
            None => "(none)".to_owned(),
            Some(text) if text.chars().count() > WIDEST_CELL => format!("{text:.WIDEST_CELL$}..."),
            Some(text) => text,
        };
        let headings = [
            format!(
                "Get their earlier value back: {}, of which the window had deleted {}.",
                count(self.keys(Fate::Returns), "key"),
                number(self.deleted)
            ),
            format!(
                "Stay, because they were written or deleted since: {}.",
                count(self.keys(Fate::Kept), "key")
            ),
            format!("Created inside the window: {}. {created}", count(self.keys(Fate::Created), "key")),
        ];
        for ((fate, _), heading) in
            SHOWN.into_iter().zip(headings).filter(|((fate, _), _)| self.keys(*fate) > 0)
        {
            let rows =
                self.examples(fate).iter().map(|Example { partition, key, values: [before, after] }| {
                    vec![partition.to_string(), cell(Some(key)), cell(before.as_ref()), cell(after.as_ref())]
                });
            println!(
                "\n{heading}\n{}",
                output::table(&["partition", "key", "before", "after"], rows.collect())
            );
        }
        let others = [
            (self.keys(Fate::Corrected), "key", "An earlier run has corrected"),
            (self.keys(Fate::Hidden(0)), "key", "An earlier run has hidden good writes, which return, of"),
            (
                self.keys(Fate::Expired),
                "key",
                "Not returned, because the retention has passed their earlier records:",
            ),
            (self.keyless as usize, "record", "Ignored, because they have no key:"),
        ];
        for (all, noun, text) in others.into_iter().filter(|(all, ..)| *all > 0) {
            println!("\n{text} {}.", count(all, noun));
        }
    }

    pub fn value(&self) -> Value {
        let mut value = json!({
            "returning_deleted": self.deleted,
            "corrected": self.keys(Fate::Corrected),
            "hidden": self.keys(Fate::Hidden(0)),
            "expired": self.keys(Fate::Expired),
            "records_without_key": self.keyless,
        });
        for (fate, name) in SHOWN {
            value[name] = json!(self.keys(fate));
            value["examples"][name] = Value::from_iter(self.examples(fate).iter().map(|it| {
                json!({ "partition": it.partition, "key": it.key, "before": it.values[0], "after": it.values[1] })
            }));
        }
        value
    }
}

//! PURE: what the writer of a backup knew when it wrote a restore point, and what the objects do not show: which parts
//! it could not copy, which objects are damaged, and for how long it keeps its points (ADR 176).
//!
//! The account stands in the snapshot in place of a broker's configs, so a rebuild drops it with the lost brokers.

use std::sync::Arc;

use common::ids::Offset;
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::tier::RemoteRange;
use kagami_reason::bearing::{Lack, Mark};

pub(super) const RESOURCE: &str = "uncopied";
/// Below it, the account has only the sentences of the marks.
const FULL_LEVEL: i16 = 8;
const MOST_MARKS: usize = 1_000;
const WINDOW: &str = "window.ms";
const DAMAGED: &str = "damaged";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    pub window_ms: Option<i64>,
    pub marks: Vec<Mark>,
    /// Objects of the right size that have failed a read.
    pub damaged: Vec<RemoteRange>,
}

impl Account {
    pub fn save(&self, snapshot: &mut MetadataImage) {
        let (level, mut saved) = (snapshot.metadata_level(), ConfigMap::new());
        for (at, Mark { lack, topic, text }) in self.marks.iter().take(MOST_MARKS).enumerate() {
            // The last mark stands for all further ones, whatever their topics are.
            let topic = topic.as_deref().filter(|_| at + 1 < MOST_MARKS).unwrap_or_default();
            let key = if level < FULL_LEVEL { String::new() } else { format!(" {} {topic}", lack.name()) };
            saved.insert(format!("{at:03}{key}"), text.clone());
        }
        if level >= FULL_LEVEL {
            saved.extend(self.window_ms.map(|window_ms| (WINDOW.to_owned(), window_ms.to_string())));
            let packed = RemoteRange::pack(&self.damaged).into_iter().map(|byte| format!("{byte:02x}"));
            saved.extend((!self.damaged.is_empty()).then(|| (DAMAGED.to_owned(), packed.collect())));
        }
        if !saved.is_empty() {
            let resource =
                ConfigResource { resource_type: ConfigResourceType::Broker, name: RESOURCE.into() };
            snapshot.configs.insert(resource, Arc::new(saved));
        }
    }

    /// An entry that this version does not understand counts as a mark, because it cannot be known to be harmless.
    pub fn of(snapshot: &MetadataImage) -> Account {
        let mut account = Account::default();
        for (key, value) in
            snapshot.config(ConfigResourceType::Broker, RESOURCE).into_iter().flat_map(|it| it.iter())
        {
            if let (WINDOW, Ok(window_ms @ 1..)) = (key.as_str(), value.parse()) {
                account.window_ms = Some(window_ms);
            } else if let Some(damaged) = (key == DAMAGED).then(|| unpack(value)).flatten() {
                account.damaged = damaged;
            } else {
                let mut words = key.split(' ').skip(1);
                account.marks.push(Mark {
                    lack: words.next().and_then(Lack::from_name).unwrap_or(Lack::Topic),
                    topic: words.next().filter(|topic| !topic.is_empty()).map(str::to_owned),
                    // A name or an error of Kafka must not begin a line of its own.
                    text: value.replace(char::is_control, " "),
                });
            }
        }
        account
    }

    /// The damaged ones among these offsets. A repair uploads into another run, so it ends the damage.
    pub fn damage_in(&self, ranges: &[RemoteRange]) -> Vec<RemoteRange> {
        let both = |damaged: &RemoteRange, range: &RemoteRange| {
            let (from, end): (Offset, Offset) = (damaged.from.max(range.from), damaged.end.min(range.end));
            (damaged.run == range.run && from < end).then(|| RemoteRange { from, end, ..range.clone() })
        };
        self.damaged.iter().flat_map(|it| ranges.iter().filter_map(move |range| both(it, range))).collect()
    }
}

fn unpack(hex: &str) -> Option<Vec<RemoteRange>> {
    let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
    RemoteRange::unpack(&bytes.collect::<Option<Vec<u8>>>()?)
}

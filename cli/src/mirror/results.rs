//! The JSON result of each verb that has a preview. Its schema in `docs/reference/json` is generated from here.
//!
//! A verb tells each field as soon as it knows it, so a refusal has the fields that were known by then.

use cli_support::output;
use serde_json::{Map, Value, json};

/// A field after `=>` names the schema of a part that several verbs share.
macro_rules! results {
    ($(
        $(#[$about:meta])*
        $name:ident in $file:literal at $place:literal {
            $($(#[doc = $doc:literal])* $field:ident: $type:ty $(=> $part:literal)?,)*
        }
    )*) => {
        $(
            $(#[$about])*
            #[derive(Default)]
            pub struct $name {
                $($(#[doc = $doc])* pub $field: Option<$type>,)*
            }

            impl $name {
                pub fn tell(self) {
                    let mut fields = Map::new();
                    $(fields.extend(self.$field.map(|value| (stringify!($field).to_owned(), json!(value))));)*
                    output::fields(Value::Object(fields));
                }
            }
        )*

        /// The file, the place in it, and the properties there.
        #[cfg(test)]
        fn schemas() -> Vec<(&'static str, &'static str, Value)> {
            vec![$((
                $file,
                $place,
                Value::Object(Map::from_iter([$(
                    (stringify!($field).to_owned(), tests::property::<$type>(concat!($($doc),*), concat!($($part)?))),
                )*])),
            ),)*]
        }
    };
}

/// Sets some fields of a result: `tell!(Resume { changed: true })`.
macro_rules! tell {
    ($name:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        use $crate::mirror::results::$name as Told;
        Told { $($field: Some($value),)* ..Told::default() }.tell()
    }};
}

pub(super) use tell;

/// A number of things in memory.
pub fn counted(things: usize) -> i64 {
    i64::try_from(things).unwrap_or(i64::MAX)
}

results! {
    Add in "mirror-add.json" at "/anyOf/0" {
        added: Vec<String>,
        there_already: Vec<String>,
        /// Only if the command may have truncated records.
        cut: Value => "cut.json",
        checks: Value => "checks.json",
    }
    Alter in "mirror-alter.json" at "" {
        plan: Value => "plan.json",
        altered: bool,
        keys: Vec<String>,
        /// Only if a change of mirror.topic.properties.exclude or mirror.own.retention.topics can delete records.
        older: Value => "older.json",
    }
    Resume in "mirror-resume.json" at "" {
        plan: Value => "plan.json",
        /// The name of the mirror.
        mirror: String,
        /// Only if the mirror was paused. No broker saves these records.
        older: Value => "older.json",
        /// False: nothing was left to do.
        changed: bool,
    }
    Drill in "mirror-drill.json" at "" {
        plan: Value => "plan.json",
        readiness: Value => "readiness.json",
        /// The name of the mirror.
        mirror: String,
        /// Partitions in the drill.
        partitions: i64,
        /// Another run has begun the drill.
        joined: bool,
        /// Topics that the source has deleted.
        left_out: Vec<String>,
        /// When the drill began.
        began: String,
        /// Until the last partition was writable.
        failover_ms: Option<i64>,
        /// From the beginning of the drill to the end of the test.
        test_ms: Option<i64>,
        /// Until the last partition was MIRRORING again.
        undo_ms: Option<i64>,
        /// Records that the undo has saved and cut.
        cut_records: Option<i64>,
        verify: Value => "drill-verify.json",
        /// The seven answers before the drill. A run that has joined the drill has them from after the undo.
        answers: Value,
        details: Value => "drill-details.json",
        /// The report as text.
        report: String,
    }
    /// An undo has the same fields, among those of `mirror-failover.json`.
    Failback in "mirror-failback.json" at "" {
        plan: Value => "plan.json",
        sync: Value => "sync.json",
        mirror: String,
        /// If several mirrors fail back: their reverse mirrors, in place of mirror, plan and sync.
        mirrors: Vec<String>,
        /// The chosen topics.
        topics: Vec<String>,
        partitions: i64,
        /// After an undo or a failback: the partitions that are MIRRORING.
        mirroring: Option<i64>,
        /// To Apache Kafka: the partitions that are PUSHING.
        pushing: i64,
        /// With --cancel. False: no push was stopped.
        cancelled: bool,
        preview: Value => "kafka-preview.json",
        /// From the first request to the last partition.
        took_ms: Option<i64>,
        /// After a time-out: each partition that is left, with its reason.
        left: Vec<String>,
        older: Value => "older.json",
        cut: Value => "cut.json",
    }
    Switchover in "mirror-switchover.json" at "" {
        plan: Value => "plan.json",
        readiness: Value => "readiness.json",
        preview: Value => "kafka-preview.json",
        sync: Value => "sync.json",
        /// The mirror at the copy.
        mirror: String,
        /// The topics that move.
        topics: Vec<String>,
        /// Their partitions.
        partitions: i64,
        /// With --cancel. False: no switchover had begun.
        cancelled: bool,
        /// The last step that is done, 0 to 5.
        steps_done: i64,
        /// From the request for the fence to the last writable partition. Null: this command did not see both.
        pause_ms: Option<i64>,
        /// The mirror with which the old source copies.
        reverse_mirror: Option<String>,
        older: Value => "older.json",
        older_files: Value => "older-files.json",
        /// Topics of the source that the mirror does not copy.
        topics_that_stay: Vec<String>,
        /// Groups that keep their own offsets at the copy.
        groups_left_alone: Vec<String>,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub trait Typed {
        fn schema() -> Value;
    }

    macro_rules! typed {
        ($($type:ty => $schema:tt,)*) => {$(
            impl Typed for $type {
                fn schema() -> Value {
                    json!($schema)
                }
            }
        )*};
    }

    typed! {
        bool => { "type": "boolean" },
        i64 => { "type": "integer" },
        Option<i64> => { "type": ["integer", "null"] },
        String => { "type": "string" },
        Option<String> => { "type": ["string", "null"] },
        Vec<String> => { "type": "array", "items": { "type": "string" } },
        Value => {},
    }

    pub fn property<T: Typed>(description: &str, part: &str) -> Value {
        let mut schema = T::schema();
        for (key, text) in [("description", description.trim()), ("$ref", part)] {
            if !text.is_empty() {
                schema[key] = json!(text);
            }
        }
        schema
    }

    #[test]
    fn the_schema_of_each_verb_is_generated_from_its_result() {
        for (file, place, properties) in schemas() {
            let path = format!("{}/../docs/reference/json/{file}", env!("CARGO_MANIFEST_DIR"));
            let mut schema: Value = serde_json::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
            let written = &mut schema.pointer_mut(place).unwrap()["properties"];
            if *written != properties && std::env::var_os("KAGAMI_REWRITE_DOCS").is_some() {
                *written = properties;
                std::fs::write(&path, format!("{schema:#}\n")).unwrap();
            } else {
                assert_eq!(
                    *written, properties,
                    "{file}: change the result, and run with KAGAMI_REWRITE_DOCS=1"
                );
            }
        }
    }
}

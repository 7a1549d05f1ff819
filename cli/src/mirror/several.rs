//! One command for several mirrors. A mirror that fails stops no other, and the end of the command names it.

use std::collections::BTreeMap;

use cli_support::failure::Failure;
use cli_support::output;
use serde_json::{Value, json};

pub fn heading(mirror: &str) {
    println!("\nMirror {mirror}:");
}

#[derive(Default)]
pub struct Outcomes {
    objects: BTreeMap<String, Value>,
    failures: BTreeMap<String, Failure>,
}

impl Outcomes {
    /// The JSON fields that the verb has told so far belong to this mirror.
    pub fn add(&mut self, mirror: &str, result: Result<(), Failure>) {
        let (mut object, failure) = (Value::Object(output::take_fields()), result.err());
        object["mirror"] = json!(mirror);
        output::add_result(&mut object, failure.as_ref());
        self.objects.insert(mirror.to_owned(), object);
        output::fields(json!({ (output::PER_MIRROR): Vec::from_iter(self.objects.values()) }));
        if let Some(failure) = failure {
            println!("NOT DONE: {failure}");
            self.failures.insert(mirror.to_owned(), failure);
        }
    }

    /// A refusal outweighs a time-out, because waiting does not end it.
    pub fn end(self) -> Result<(), Failure> {
        if self.failures.is_empty() {
            return Ok(());
        }
        let causes = self.failures.iter().map(|(mirror, failure)| format!("\n  mirror {mirror}: {failure}"));
        let text = format!(
            "not done for {} of {} mirrors. Remove the causes, and repeat the command:{}",
            self.failures.len(),
            self.objects.len(),
            String::from_iter(causes)
        );
        let only_waits = self.failures.values().all(|failure| matches!(failure, Failure::TimedOut(_)));
        Err(if only_waits { Failure::timed_out(text) } else { Failure::refused(text) })
    }
}

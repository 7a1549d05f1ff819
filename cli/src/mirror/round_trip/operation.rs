//! The request of an operation with Apache Kafka, and what the command prints of its preview.

use std::collections::BTreeSet;

use cli_support::admin::history::Command;
use cli_support::admin::operation::Watched;
use cli_support::admin::text;
use cli_support::output;
use cli_support::session::Session;
use protocol::mirror::StartMirrorOperationRequest;
use protocol::mirror::operations::{Kind, Step};
use serde_json::json;

use super::preview::Preview;

pub fn request(kind: Kind, mirror: &str, command: &Command) -> StartMirrorOperationRequest {
    let command = command.note();
    output::fields(json!({ "mirror": mirror }));
    StartMirrorOperationRequest {
        id: command.id,
        mirror_name: text(mirror),
        kind,
        command,
        ..Default::default()
    }
}

pub fn preview_of(watched: &Watched, kagami: &Session) -> Preview {
    Preview::new(&watched.told.progress, kagami.site())
}

/// Prints each part of the preview once. An operation can add notes while it runs.
pub struct Shown {
    kafka: String,
    has_table: bool,
    has_shown_plan: bool,
    notes: BTreeSet<String>,
}

impl Shown {
    pub fn new(kafka: &str, has_table: bool) -> Shown {
        Shown { kafka: kafka.to_owned(), has_table, has_shown_plan: false, notes: BTreeSet::new() }
    }

    pub fn update(&mut self, watched: &Watched, kagami: &Session) {
        output::fields(json!({ "topics": watched.topics() }));
        // While the check waits, its preview is not final.
        if watched.told.progress.preview.is_none() || (watched.runs() && watched.step() == Step::Checking) {
            return;
        }
        let preview = preview_of(watched, kagami);
        output::fields(json!({ "partitions": preview.partitions(), "preview": preview.as_value() }));
        if !std::mem::replace(&mut self.has_shown_plan, true) {
            let table = preview.table().filter(|_| self.has_table);
            table.into_iter().chain(preview.changes(&self.kafka)).for_each(|text| println!("{text}"));
        }
        for note in preview.notes().into_iter().filter(|note| self.notes.insert(note.clone())) {
            println!("{note}");
        }
    }
}

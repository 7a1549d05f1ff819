//! PURE: the table of the readiness check: seven questions, such as "Would a failover finish?", with their answers.

use kagami_mirror::status::answers::{Answer, Outcome};
use maud::{Html, html};

use super::{Tone, marked, table, text};

/// `subject` is a mirror or a cluster. `no` is the tone of that answer.
pub fn shown(subject: &str, answers: &[Answer], no: Tone) -> Html {
    let rows = answers.iter().map(|answer| {
        let outcome = match answer.outcome {
            Outcome::Yes => marked(Tone::Good, "yes"),
            Outcome::No => marked(no, "no"),
            Outcome::Unknown => marked(Tone::Warning, "unknown"),
            Outcome::NotUsed => html! { span.quiet { "not used" } },
        };
        vec![text(answer.question.text()), outcome, text(answer.grounds())]
    });
    table(&format!("Readiness of {subject}"), &["Readiness check", "Answer", "Details"], rows)
}

//! The reference of the reason codes, which is generated from their table.

use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::evidence::Question;
use kagami_mirror::reason::{ReasonCode, Row, Severity};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/reasons.md");
const MARK: &str = "<!-- The rest is made from the code: KAGAMI_REWRITE_DOCS=1 cargo test --test it readiness::reference -->\n";

fn line(code: ReasonCode) -> String {
    let row = code.row();
    let effect = match code.severity() {
        Severity::Fails => "fails",
        Severity::Lags => "lags",
        Severity::Alerts => "needs attention",
        Severity::Warns if row.doubts => "doubts",
        Severity::Warns => "warns",
        Severity::Notes => "notes",
    };
    let words = if row.problem == code.text() { String::new() } else { format!(" (\"{}\")", code.text()) };
    let runbook = match row.runbook {
        "" => String::new(),
        name => format!(" Runbook: [{name}](../runbooks/{name}.md)."),
    };
    let effects = Vec::from_iter(row.explains.iter().map(|effect| format!("`{}`", effect.name())));
    let explains =
        if effects.is_empty() { String::new() } else { format!(" Explains {}.", effects.join(", ")) };
    let Row { problem, so, fix, .. } = row;
    format!("| `{}` | {effect} | {problem}{words} | {so}{explains} | {fix}{runbook} |\n", code.name())
}

fn section(question: Option<Question>) -> String {
    let (title, text) = match question {
        Some(question) => (format!("`{}`", question.id()), question.text()),
        None => ("The health of the cluster".to_owned(), "These codes belong to no single question."),
    };
    let codes = ReasonCode::ALL.iter().copied().filter(|code| code.question() == question);
    format!(
        "\n## {title}\n\n{text}\n\n| code | effect | what is wrong | what follows | what to do |\n\
         | --- | --- | --- | --- | --- |\n{}",
        String::from_iter(codes.map(line))
    )
}

#[test]
fn the_page_of_reasons_is_generated_from_the_table() -> Result<()> {
    let made = String::from_iter(Question::ALL.into_iter().map(Some).chain([None]).map(section));
    let page = fs::read_to_string(PAGE)?;
    let (head, rest) = page.split_once(MARK).context("the page lacks its mark")?;
    if std::env::var_os("KAGAMI_REWRITE_DOCS").is_some() {
        return Ok(fs::write(PAGE, format!("{head}{MARK}{made}"))?);
    }
    ensure!(rest == made, "reasons.md is out of date: run this test with KAGAMI_REWRITE_DOCS=1");
    Ok(())
}

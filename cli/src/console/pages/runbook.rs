//! PURE: the text of `kagami runbook` as a page. In that text headings are in capitals, and commands are indented.

use maud::{Html, html};

use super::Page;

const INDENT: &str = "    ";

pub fn page(text: &str) -> Page {
    let (title, text) = text.split_once('\n').unwrap_or((text, ""));
    let lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
    let blocks = lines.chunk_by(|one, next| one.starts_with(INDENT) && next.starts_with(INDENT));
    let content = html! { div.card.padded.prose { @for lines in blocks { (block(&lines.join("\n"))) } } };
    Page::new(title, None, content)
}

fn block(text: &str) -> Html {
    if let Some(code) = text.strip_prefix(INDENT) {
        html! { pre { (code.replace(&format!("\n{INDENT}"), "\n")) } }
    } else if text.contains(char::is_lowercase) {
        html! { p { (inline(text)) } }
    } else {
        html! { h2 { (text) } }
    }
}

/// What stands between backticks is code.
pub fn inline(text: &str) -> Html {
    let parts = [false, true].into_iter().cycle().zip(text.split('`'));
    html! { @for (is_code, part) in parts { @if is_code { code { (part) } } @else { (part) } } }
}

//! The form of the documents: the manual has a fixed list of pages, each link and each printed path has a target, an
//! index lists each page, and lines are short.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

const WIDTH: usize = 120;
/// A page with this mark may have longer lines.
const GENERATED: &str = "<!-- The rest is made from the code";
/// A new feature goes into one of these pages, so that the manual can be read in an afternoon.
const TASK_PAGES: &[&str] = &[
    "start/concepts.md",
    "start/install.md",
    "start/tutorial.md",
    "start/compatibility.md",
    "backup/backup.md",
    "backup/restore.md",
    "backup/revert.md",
    "backup/stores.md",
    "standby/set-up.md",
    "standby/containers.md",
    "standby/source-logins.md",
    "standby/users-and-acls.md",
    "standby/change-and-upgrade.md",
    "standby/monitor.md",
    "outage/applications.md",
    "outage/drill.md",
    "outage/fail-over.md",
    "outage/return-to-kafka.md",
    "two-sites/by-hand.md",
    "two-sites/switch.md",
    "two-sites/rpo-0.md",
    "two-sites/chaos.md",
    "cluster/nodes.md",
    "cluster/security.md",
    "cluster/tiering.md",
];
const OTHER_PAGES: &[&str] = &[
    "README.md",
    "architecture.md",
    "reference/benchmarks.md",
    "reference/commands.md",
    "reference/comparison.md",
    "reference/differences.md",
    "reference/errors.md",
    "reference/events.md",
    "reference/formats.md",
    "reference/glossary.md",
    "reference/http-api.md",
    "reference/keys.md",
    "reference/limits.md",
    "reference/metrics.md",
    "reference/reasons.md",
    "reference/rights.md",
    "reference/standby-file.md",
];
/// The folders of docs whose pages are not on the lists.
const OPEN_FOLDERS: [&str; 3] = ["runbooks", "adr", "development"];
/// The folders whose files name pages in messages, comments, units and sample files.
const NAMING_FOLDERS: &[&str] = &[
    ".ci",
    ".github",
    "broker",
    "cli",
    "common",
    "controller",
    "deploy",
    "docs/runbooks",
    "mirror",
    "protocol",
    "raft-log",
    "reason",
    "report",
    "scripts",
    "tests",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("an entry of the folder").path();
        if !path.is_dir() {
            files.push(path);
        } else if !path.ends_with("target") && !path.ends_with("node_modules") {
            files.extend(files_in(&path));
        }
    }
    files
}

fn pages_in(folder: &Path) -> Vec<PathBuf> {
    let mut pages = files_in(folder);
    pages.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    pages
}

fn all_pages() -> Vec<PathBuf> {
    let mut pages = pages_in(&root().join("docs"));
    let others =
        ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md", "deploy/helm/kagami/README.md"];
    pages.extend(others.map(|name| root().join(name)));
    pages
}

/// The lines outside code blocks, with their numbers.
fn lines(page: &Path) -> Vec<(usize, String)> {
    let text = fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()));
    let mut fenced = false;
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced && !line.starts_with("    ") {
            found.push((index + 1, line.to_owned()));
        }
    }
    found
}

fn prose(page: &Path) -> String {
    lines(page).into_iter().map(|(_, line)| line + "\n").collect()
}

fn relative_links(page: &Path) -> Vec<String> {
    let text = prose(page);
    // The first alternative skips inline code.
    let pattern = Regex::new(r"`[^`]*`|\]\(([^)\s]+)\)").expect("a valid expression");
    let targets = pattern.captures_iter(&text).filter_map(|found| found.get(1));
    targets.map(|target| target.as_str().to_owned()).filter(|target| !target.contains(':')).collect()
}

fn anchor_of(heading: &str) -> String {
    let mut anchor = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    anchor.retain(|character| character.is_alphanumeric() || matches!(character, '-' | '_'));
    anchor
}

fn has_anchor(page: &Path, anchor: &str) -> bool {
    page.is_file() && lines(page).iter().any(|(_, line)| line.starts_with('#') && anchor_of(line) == anchor)
}

#[test]
fn the_manual_has_the_listed_pages_and_no_others() {
    let docs = root().join("docs");
    let listed = BTreeSet::from_iter(TASK_PAGES.iter().chain(OTHER_PAGES).map(|page| docs.join(page)));
    let mut found = BTreeSet::from_iter(pages_in(&docs));
    found.retain(|page| !OPEN_FOLDERS.iter().any(|folder| page.starts_with(docs.join(folder))));
    let wrong = Vec::from_iter(found.symmetric_difference(&listed));
    assert!(
        wrong.is_empty(),
        "not listed, or missing (see CONTRIBUTING.md before you add a page): {wrong:#?}"
    );
}

#[test]
fn each_page_that_a_program_or_a_script_names_exists() {
    let pattern = r"(?:docs|doc/kagami)/([a-z0-9/-]+\.md)(?:#([a-z0-9_-]+))?";
    let pattern = Regex::new(pattern).expect("a valid expression");
    let mut seen = 0;
    let mut wrong = Vec::new();
    for file in NAMING_FOLDERS.iter().flat_map(|folder| files_in(&root().join(folder))) {
        // Some fixtures are not text.
        let Ok(text) = fs::read_to_string(&file) else { continue };
        for found in pattern.captures_iter(&text) {
            seen += 1;
            let page = root().join("docs").join(&found[1]);
            if !page.is_file() || found.get(2).is_some_and(|anchor| !has_anchor(&page, anchor.as_str())) {
                wrong.push(format!("{}: {}", file.display(), &found[0]));
            }
        }
    }
    assert!(seen > 50, "only {seen} paths found: did the sources move?");
    assert!(wrong.is_empty(), "paths without a page:\n{}", wrong.join("\n"));
}

#[test]
fn each_relative_link_has_a_target() {
    let mut seen = 0;
    let mut wrong = Vec::new();
    for page in all_pages() {
        for link in relative_links(&page) {
            seen += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link.as_str(), ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let exists = if anchor.is_empty() { target.exists() } else { has_anchor(&target, anchor) };
            if !exists {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(seen > 100, "only {seen} links found: did the pages move?");
    assert!(wrong.is_empty(), "links without a target:\n{}", wrong.join("\n"));
}

#[test]
fn an_index_lists_each_page() {
    let docs = root().join("docs");
    let mut listed = vec![docs.join("README.md")];
    for folder in [docs.clone(), docs.join("adr")] {
        listed.extend(relative_links(&folder.join("README.md")).iter().map(|link| folder.join(link)));
    }
    let mut missing = pages_in(&docs);
    missing.retain(|page| !listed.contains(page));
    assert!(missing.is_empty(), "neither docs/README.md nor docs/adr/README.md lists {missing:#?}");
}

#[test]
fn lines_of_prose_are_short() {
    let mut wrong = Vec::new();
    for page in all_pages() {
        let numbered = lines(&page);
        if numbered.iter().any(|(_, line)| line.starts_with(GENERATED)) {
            continue;
        }
        for (number, line) in numbered {
            if line.chars().count() > WIDTH && !line.trim_start().starts_with('|') {
                wrong.push(format!("{}:{number}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "lines of more than {WIDTH} characters:\n{}", wrong.join("\n"));
}

#[test]
fn the_costs_of_the_backup_example_add_up() {
    let product = |cell: &str| -> f64 {
        let digits = cell.replace(['$', ',', '*', ' '], "");
        digits.split('×').map(|factor| factor.parse::<f64>().expect(cell)).product()
    };
    let page = lines(&root().join("docs/backup/stores.md"));
    let rows = page.iter().filter(|(_, line)| line.starts_with('|') && line.contains('$'));
    let rows = Vec::from_iter(rows.map(|(_, line)| Vec::from_iter(line.split('|').skip(2))));
    let (total, items) = rows.split_last().expect("the table of costs");
    for cells in items {
        assert_eq!((product(cells[0]) * product(cells[1])).round(), product(cells[2]), "{cells:?}");
    }
    assert_eq!(items.iter().map(|cells| product(cells[2])).sum::<f64>(), product(total[2]));
}

/// A new cluster has the highest level. The output of a command may still show it.
#[test]
fn only_the_pages_on_upgrades_speak_of_metadata_levels() {
    let level = Regex::new(r"(?i)metadata\s+level|\blevel\s+\d").expect("a valid expression");
    let docs = root().join("docs");
    let mut pages = pages_in(&docs.join("runbooks"));
    pages.extend(TASK_PAGES.iter().map(|page| docs.join(page)));
    pages.retain(|page| level.is_match(&prose(page)) && !page.to_string_lossy().ends_with("upgrade.md"));
    assert!(pages.is_empty(), "describe levels in docs/standby/change-and-upgrade.md, and not in {pages:#?}");
}

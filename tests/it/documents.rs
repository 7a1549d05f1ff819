//! The form of the documents: each link has a target, an index lists each page, and lines are short.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

const WIDTH: usize = 120;
/// A page with this mark may have longer lines.
const GENERATED: &str = "<!-- The rest is made from the code";
/// The pages and sections that the last release's programs, alerts, units, sample files and chart name. None may go.
const PRINTED_BY_RELEASES: &[&str] = &[
    "reference/backup.md",
    "reference/protocol.md",
    "reference/tiering.md",
    "reference/witness-bucket.md",
    "run/backup/backup-kafka.md",
    "run/backup/bucket.md",
    "run/backup/restore.md",
    "run/backup/tiering.md",
    "run/brokers.md",
    "run/containers.md",
    "run/disks.md#when-bytes-are-damaged",
    "run/failover/moving-clients.md",
    "run/install.md",
    "run/kubernetes.md#rebuild-from-the-bucket",
    "run/mirror/acl-sync.md",
    "run/mirror/data-loss.md",
    "run/mirror/users.md",
    "run/monitor.md",
    "run/security/secure.md",
    "run/security/tls.md",
    "runbooks/cluster-lost.md",
    "tutorial.md",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

fn pages_in(folder: &Path) -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder of pages") {
        let path = entry.expect("an entry of the folder").path();
        if path.is_dir() {
            pages.extend(pages_in(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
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
fn each_path_that_a_release_prints_leads_to_its_page() {
    for printed in PRINTED_BY_RELEASES {
        let (file, anchor) = printed.split_once('#').unwrap_or((printed, ""));
        let page = root().join("docs").join(file);
        assert!(page.is_file() && (anchor.is_empty() || has_anchor(&page, anchor)), "{printed} is gone");
    }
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
    let page = lines(&root().join("docs/run/backup/backup-kafka.md"));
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
    let mut pages = vec![docs.join("concepts.md"), docs.join("tutorial.md")];
    pages.extend(["run", "use", "runbooks"].iter().flat_map(|folder| pages_in(&docs.join(folder))));
    pages.retain(|page| level.is_match(&prose(page)) && !page.ends_with("upgrade.md"));
    assert!(pages.is_empty(), "describe lower levels in docs/run/upgrade.md, and not in {pages:#?}");
}

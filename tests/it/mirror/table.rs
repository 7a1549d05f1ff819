//! Keeps docs/development/mirror-cases.md true.

use std::fs;
use std::path::Path;

/// Whether a function's name has the number after `case` or `cases`, or a comment has it after "Mirror case".
fn names_case(line: &str, case: u32) -> bool {
    let line = line.trim();
    let is_function = line.contains("fn case");
    if !is_function && !line.starts_with("/// Mirror case") {
        return false;
    }
    line.split("case").skip(1).any(|rest| {
        let words = rest.split(['_', ' ', ',', '.', ':']).filter(|word| !["", "s", "and"].contains(word));
        words.map_while(|word| word.parse::<u32>().ok()).any(|number| number == case)
    })
}

#[test]
fn each_case_has_a_test_that_names_it_or_a_reason() {
    assert!(names_case("fn cases_04_11_go()", 11) && !names_case("fn case_04_has_11_records()", 11));
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let read =
        |file: &str| fs::read_to_string(root.join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
    let mut cases = Vec::new();
    for row in read("docs/development/mirror-cases.md").lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let ["", case, _, _, shown_by, ""] = cells[..] else { continue };
        let Ok(case) = case.parse() else { continue };
        let files: Vec<&str> = shown_by.split('`').filter(|word| word.ends_with(".rs")).collect();
        assert!(
            !files.is_empty() || shown_by.starts_with("No test: "),
            "case {case} has no test and no reason"
        );
        for file in files {
            assert!(
                read(file).lines().any(|line| names_case(line, case)),
                "no test in {file} names case {case}"
            );
        }
        cases.push(case);
    }
    assert_eq!(cases, Vec::from_iter(1..=60));
}

//! The differences that are meant: a table of docs/reference/differences.md.

use anyhow::{Context, Result, ensure};
use regex::Regex;

/// Read when it is needed: a new row needs no new program.
const DOCUMENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/differences.md");
const HEAD: &str = "| Request | Case | Field | Why |";

/// Where a difference is expected. Each cell is a regular expression for the whole text.
pub struct Explained {
    request: Regex,
    case: Regex,
    field: Regex,
    row: String,
}

impl Explained {
    pub fn all() -> Result<Vec<Explained>> {
        let document = std::fs::read_to_string(DOCUMENT).context(DOCUMENT)?;
        let rows = document.lines().skip_while(|line| *line != HEAD).skip(2);
        let rows: Vec<_> = rows.take_while(|line| line.starts_with('|')).collect();
        ensure!(!rows.is_empty(), "docs/reference/differences.md has no table with the head {HEAD}");
        rows.into_iter().map(Explained::read).collect()
    }

    fn read(row: &str) -> Result<Explained> {
        let cells: Vec<&str> = row.trim_matches('|').splitn(4, " | ").map(str::trim).collect();
        let [request, case, field, _] = cells[..] else { anyhow::bail!("four cells are wanted: {row}") };
        let whole = |cell: &str| Regex::new(&format!("^(?:{})$", cell.trim_matches('`').replace("\\|", "|")));
        Ok(Explained {
            request: whole(request)?,
            case: whole(case)?,
            field: whole(field)?,
            row: row.to_owned(),
        })
    }

    pub fn covers(&self, request: &str, case: &str, field: &str) -> bool {
        self.request.is_match(request) && self.case.is_match(case) && self.field.is_match(field)
    }

    pub fn row(&self) -> &str {
        &self.row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_can_be_read() {
        Explained::all().unwrap();
    }
}

//! `kagami backup run @FILE` takes its arguments from the line `ARGUMENTS=` of the service's environment file. systemd
//! would remove the backslashes from that line, and so change what a regular expression matches.

use std::ffi::OsString;
use std::path::Path;

use cli_support::failure::Failure;
use common::process::properties_file::read_text;

/// `line` is a whole command line, with the program.
pub fn expand(mut line: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    let word = |place: usize| line.get(place).and_then(|word| word.to_str()).unwrap_or_default();
    let ("backup", "run", Some(path)) = (word(1), word(2), word(3).strip_prefix('@')) else {
        return Ok(line);
    };
    let text =
        read_text(Path::new(path)).map_err(|error| Failure::usage(format!("cannot read {path}: {error}")))?;
    let words = arguments_in(&text).ok_or_else(|| {
        Failure::usage(format!(
            "{path} needs a line ARGUMENTS=--from ... --to ..., in which each quote is closed"
        ))
    })?;
    line.splice(3..4, words.into_iter().map(OsString::from));
    Ok(line)
}

/// As systemd reads the line, apart from the backslashes.
fn arguments_in(text: &str) -> Option<Vec<String>> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    let text = String::from_iter(lines.flat_map(|line| ["\n", line])).replace("\\\n", "");
    let mut values = text.match_indices('\n').filter_map(|(start, _)| {
        text[start..].trim_start().strip_prefix("ARGUMENTS")?.trim_start().strip_prefix('=')
    });
    let value = values.next_back()?.trim_start_matches([' ', '\t']).replace("\\\"", "\0");
    let (quoted, rest) = match value.chars().next() {
        Some(quote @ ('"' | '\'')) => value[1..].split_once(quote)?,
        _ => ("", value.as_str()),
    };
    let value = [quoted, rest.split('\n').next()?].concat().replace('\0', "\"");
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for letter in value.chars() {
        match (letter, quote) {
            ('"' | '\'', None) => (quote, word) = (Some(letter), word.or(Some(String::new()))),
            (_, Some(open)) if letter == open => quote = None,
            (_, None) if letter.is_whitespace() => words.extend(word.take()),
            // No topic's name has a backslash, so several of them were meant to get one past systemd.
            ('\\', _) if word.as_ref().is_some_and(|word| word.ends_with('\\')) => {}
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_keeps_its_backslash_in_each_way_to_write_the_line() {
        for text in [
            r"ARGUMENTS=--to 'dr site' --exclude 'tmp\..*'",
            r#"ARGUMENTS=--to "dr site" --exclude tmp\..*"#,
            r#"ARGUMENTS="--to \"dr site\" --exclude 'tmp\\\\..*'""#,
            "#ARGUMENTS=old\r\nARGUMENTS=older\r\n ARGUMENTS = --to 'dr site' \\\r\n  --exclude tmp\\..*\r\nKEY=a\r\n",
            "ARGUMENTS='--to \"dr site\"\n  --exclude tmp\\..*'\nOTHER_ARGUMENTS=a",
        ] {
            assert_eq!(arguments_in(text).unwrap(), ["--to", "dr site", "--exclude", r"tmp\..*"], "{text}");
        }
        assert_eq!([arguments_in("KEY=a"), arguments_in("ARGUMENTS=--to 'a")], [None, None]);
    }
}

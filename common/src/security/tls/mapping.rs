//! PURE: `ssl.principal.mapping.rules`, which turn the subject of a certificate into the name of a user (KIP-371).

use regex::{Captures, Regex, RegexBuilder};

const FORM: &str = "allowed is a list of DEFAULT and RULE:pattern/replacement/, and L or U may follow a rule";

#[derive(Clone, Debug)]
pub struct MappingRules {
    text: String,
    /// `None` is the rule DEFAULT.
    rules: Vec<Option<Rule>>,
}

impl PartialEq for MappingRules {
    fn eq(&self, other: &MappingRules) -> bool {
        self.text == other.text
    }
}

impl Eq for MappingRules {}

#[derive(Clone, Debug)]
struct Rule {
    whole: Regex,
    anywhere: Regex,
    replacement: String,
    change_case: fn(&str) -> String,
}

impl MappingRules {
    /// The error says what is allowed.
    pub fn parse(text: &str) -> Result<MappingRules, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let mut parts = None;
            if let Some(rule) = rest.strip_prefix("RULE:") {
                let (pattern, after) = up_to_slash(rule).ok_or(FORM)?;
                let (replacement, after) = up_to_slash(after).ok_or(FORM)?;
                (parts, rest) = (Some((pattern, replacement)), after);
            }
            let (word, after) = rest.split_once(',').unwrap_or((rest, ""));
            match (parts, word.trim()) {
                (Some((pattern, replacement)), flag) => {
                    rules.push(Some(Rule::new(pattern, replacement, flag)?))
                }
                (None, "DEFAULT") => rules.push(None),
                (None, "") => {}
                (None, _) => return Err(FORM.to_owned()),
            }
            rest = after.trim_start();
        }
        Ok(MappingRules { text: text.to_owned(), rules })
    }

    /// `None`: no rule fits the subject.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| match rule {
            None => Some(subject.to_owned()),
            Some(rule) => rule.whole.is_match(subject).then(|| (rule.change_case)(&rule.replace(subject))),
        })
    }
}

/// Splits at the first slash that has no backslash before it.
fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    text.split_once(|letter| {
        let ends = letter == '/' && !escaped;
        escaped = letter == '\\' && !escaped;
        ends
    })
}

impl Rule {
    fn new(pattern: &str, replacement: &str, flag: &str) -> Result<Rule, String> {
        let compile = |pattern: &str| {
            RegexBuilder::new(pattern).crlf(true).size_limit(1 << 20).build().map_err(|error| {
                let reason = error.to_string();
                format!(
                    "write the pattern in the syntax of RE2 ({})",
                    reason.lines().last().unwrap_or_default()
                )
            })
        };
        let pattern = from_java(pattern);
        Ok(Rule {
            anywhere: compile(&pattern)?,
            whole: compile(&format!("^(?:{pattern})$"))?,
            replacement: replacement.to_owned(),
            change_case: match flag {
                "" => str::to_owned,
                "L" => str::to_lowercase,
                "U" => str::to_uppercase,
                _ => return Err(FORM.to_owned()),
            },
        })
    }

    /// Kafka tests the whole subject, but then replaces each match. For Java an empty match after another match counts.
    fn replace(&self, subject: &str) -> String {
        let (mut name, mut copied, mut from) = (String::new(), 0, 0);
        while from <= subject.len()
            && let Some(groups) = self.anywhere.captures_at(subject, from)
            && let Some(found) = groups.get(0)
        {
            name.push_str(&subject[copied..found.start()]);
            expand(&self.replacement, &groups, &mut name);
            (copied, from) = (found.end(), found.end());
            if found.is_empty() {
                from += subject[from..].chars().next().map_or(1, char::len_utf8);
            }
        }
        name + &subject[copied..]
    }
}

/// Java's short classes hold only ASCII, and Java's `\<` and `\>` are plain letters.
fn from_java(pattern: &str) -> String {
    let (mut translated, mut letters) = (String::new(), pattern.chars());
    while let Some(letter) = letters.next() {
        match (letter == '\\').then(|| letters.next()).flatten() {
            None => translated.push(letter),
            Some('d') => translated.push_str("[[:digit:]]"),
            Some('D') => translated.push_str("[[:^digit:]]"),
            Some('s') => translated.push_str("[[:space:]]"),
            Some('S') => translated.push_str("[[:^space:]]"),
            Some('w') => translated.push_str("[[:word:]]"),
            Some('W') => translated.push_str("[[:^word:]]"),
            Some(bracket @ ('<' | '>')) => translated.push(bracket),
            Some(other) => translated.extend(['\\', other]),
        }
    }
    translated
}

fn expand(replacement: &str, groups: &Captures<'_>, name: &mut String) {
    let mut letters = replacement.chars();
    while let Some(letter) = letters.next() {
        if letter == '\\' {
            name.extend(letters.next());
        } else if letter == '$'
            && let Some((group, rest)) = group(letters.as_str(), groups)
        {
            name.push_str(group);
            letters = rest.chars();
        } else {
            name.push(letter);
        }
    }
}

/// The group that the text after a `$` names, and the rest of that text. The longest number of a group counts.
fn group<'g, 't>(text: &'t str, groups: &Captures<'g>) -> Option<(&'g str, &'t str)> {
    let (group, rest) = match text.strip_prefix('{') {
        Some(named) => named.split_once('}').map(|(name, rest)| (groups.name(name), rest))?,
        None => {
            (1..=text.bytes().take(4).take_while(u8::is_ascii_digit).count()).rev().find_map(|digits| {
                let number: usize = text[..digits].parse().ok()?;
                (number < groups.len()).then(|| (groups.get(number), &text[digits..]))
            })?
        }
    };
    Some((group.map_or("", |group| group.as_str()), rest))
}

//! PURE: turns a mirror's regular expressions for topics into the names and prefixes that an ACL at Kafka can cover.

use common::config::mirror::topics::expressions;
use common::security::acl::{Acl, Pattern, WILDCARD};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Name(String),
    /// The empty prefix stands for all names.
    Prefix(String),
}

impl Scope {
    pub const ALL: Scope = Scope::Prefix(String::new());

    pub fn of_acl(acl: &Acl) -> Scope {
        match acl.pattern {
            Pattern::Literal if &*acl.name == WILDCARD => Scope::ALL,
            Pattern::Literal => Scope::Name(acl.name.to_string()),
            Pattern::Prefixed => Scope::Prefix(acl.name.to_string()),
        }
    }

    /// The same permission, for this scope.
    pub fn apply(&self, acl: &Acl) -> Acl {
        let (name, pattern) = match self {
            Scope::Name(name) => (name.as_str(), Pattern::Literal),
            Scope::Prefix(prefix) if prefix.is_empty() => (WILDCARD, Pattern::Literal),
            Scope::Prefix(prefix) => (prefix.as_str(), Pattern::Prefixed),
        };
        Acl { name: name.into(), pattern, ..acl.clone() }
    }

    pub fn contains(&self, other: &Scope) -> bool {
        match (self, other) {
            (Scope::Prefix(prefix), Scope::Name(name) | Scope::Prefix(name)) => name.starts_with(prefix),
            (Scope::Name(_), _) => self == other,
        }
    }
}

#[derive(Debug, PartialEq)]
pub enum Fit {
    Exactly(Scope),
    /// The scope also has names that the expression does not match.
    Within(Scope),
}

/// One result for each alternative of the expression.
pub fn fits(expression: &str) -> Vec<Fit> {
    // A flag or a quotation also changes the meaning of the later alternatives.
    if expression.contains('|')
        && (expression.replace("(?:", "").contains("(?") || expression.contains(r"\Q"))
    {
        return vec![Fit::Within(Scope::ALL)];
    }
    // The splitter of lists leaves alone what stands in brackets.
    expressions(&expression.replace('|', ",")).map(fit).collect()
}

fn fit(alternative: &str) -> Fit {
    let (mut rest, mut prefix) = (alternative.strip_prefix('^').unwrap_or(alternative), String::new());
    loop {
        let (letter, length) = match rest.as_bytes() {
            [b'\\', letter @ (b'.' | b'-' | b'_'), ..] => (letter, 2),
            [b'[', letter @ b'.', b']', ..] => (letter, 3),
            [letter @ (b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_'), ..] => (letter, 1),
            _ => break,
        };
        // Such a letter may be absent from a name.
        if rest[length..].trim_start_matches('+').starts_with(['?', '*', '{']) {
            break;
        }
        prefix.push(char::from(*letter));
        rest = &rest[length..];
    }
    match rest.strip_suffix('$').unwrap_or(rest) {
        "" if !prefix.is_empty() => Fit::Exactly(Scope::Name(prefix)),
        ".*" => Fit::Exactly(Scope::Prefix(prefix)),
        _ => Fit::Within(Scope::Prefix(prefix)),
    }
}

#[cfg(test)]
mod tests {
    use common::config::mirror::topics::StandingPatterns;

    use super::*;

    #[test]
    fn only_names_and_prefixes_fit_an_acl_exactly() {
        let prefix = |text: &str| Scope::Prefix(text.to_owned());
        assert_eq!(fits(".*"), [Fit::Exactly(Scope::ALL)]);
        assert_eq!(
            fits(r"^a\.b$|c[.].*"),
            [Fit::Exactly(Scope::Name("a.b".into())), Fit::Exactly(prefix("c."))]
        );
        for (expression, widest) in
            [("shop-(a|b)", "shop-"), ("eu.shop.*", "eu"), ("logs?", "log"), (".*-x", "")]
        {
            assert_eq!(fits(expression), [Fit::Within(prefix(widest))]);
        }
    }

    #[test]
    fn the_scopes_miss_no_match_and_an_exact_one_has_only_matches() {
        let parts = ["", "a", "b", ".*", r"\.", "?", "|", "(a|b)", "(?i)", "ä"];
        for number in 0..1_000 {
            let expression =
                format!("a{}{}{}", parts[number % 10], parts[number / 10 % 10], parts[number / 100]);
            let Some(patterns) = StandingPatterns::parse(&expression, "") else { continue };
            for name in ["a", "b", "B", "aa", "ab", "aB", "a.", "a.b", "ba", "aab"] {
                let mut around = fits(&expression);
                around.retain(|(Fit::Exactly(scope) | Fit::Within(scope))| {
                    scope.contains(&Scope::Name(name.into()))
                });
                match patterns.fits(name) {
                    true => assert!(!around.is_empty(), "{expression}: {name}"),
                    false => assert!(
                        around.iter().all(|fit| matches!(fit, Fit::Within(_))),
                        "{expression}: {name}"
                    ),
                }
            }
        }
    }
}

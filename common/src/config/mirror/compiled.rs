//! Some lists of expressions are asked once for each partition. Compiling takes far longer than matching, so each thread
//! remembers the last few lists.

use std::cell::RefCell;

use super::Patterns;

const REMEMBERED: usize = 8;

thread_local! {
    static LISTS: RefCell<Vec<(String, Option<Patterns>)>> = const { RefCell::new(Vec::new()) };
}

/// Whether an expression in this value of `key` matches the whole name. An invalid list matches nothing.
pub(super) fn is_match(key: &str, list: &str, name: &str) -> bool {
    LISTS.with_borrow_mut(|lists| {
        let place = lists.iter().position(|(known, _)| known == list).unwrap_or_else(|| {
            lists.truncate(REMEMBERED - 1);
            lists.insert(0, (list.to_owned(), Patterns::parse(key, list.trim()).ok()));
            0
        });
        lists[place].1.as_ref().is_some_and(|patterns| patterns.is_match(name))
    })
}

//! PURE: finds all mirrors of one source, as for a failover of them all. The source may be lost, so it is not asked.

use std::collections::BTreeSet;

use common::config::client_file::without_schemes;
use common::config::definition::split_list;
use protocol::mirror::list_mirrors::ListedMirror;

/// `source` is a list of cluster ids and addresses, with commas.
pub fn mirrors_from<'a>(mirrors: &'a [ListedMirror], source: &str) -> Vec<&'a ListedMirror> {
    let given = without_schemes(source);
    let given = BTreeSet::from_iter(split_list(&given));
    let is_given = |word: &str| given.contains(word);
    let is_named = |mirror: &ListedMirror| {
        let addresses = without_schemes(&mirror.source_bootstrap);
        mirror.source_cluster_id.as_deref().is_some_and(is_given) || split_list(&addresses).any(is_given)
    };
    // Two mirrors can know one source by different addresses.
    let named = mirrors.iter().filter(|mirror| is_named(mirror));
    let ids = Vec::from_iter(named.filter_map(|mirror| mirror.source_cluster_id.as_deref()));
    let has_id =
        |mirror: &ListedMirror| mirror.source_cluster_id.as_deref().is_some_and(|id| ids.contains(&id));
    mirrors.iter().filter(|mirror| is_named(mirror) || has_id(mirror)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_finds_all_mirrors_of_its_cluster_and_no_other() {
        let rows = [
            ("a", "SSL://p:1, p:2", Some("P")),
            ("b", "lb:1", Some("P")),
            ("c", "p:2", None),
            ("d", "r:1", None),
        ];
        let mirrors = rows.map(|(name, addresses, id)| ListedMirror {
            mirror_name: name.into(),
            source_bootstrap: addresses.into(),
            source_cluster_id: id.map(Into::into),
            ..Default::default()
        });
        for (source, expected) in [("p:1", "ab"), ("x:1,p:2", "abc"), ("P", "ab"), ("p", ""), ("", "")] {
            let found = mirrors_from(&mirrors, source).into_iter().map(|mirror| mirror.mirror_name.as_str());
            assert_eq!(String::from_iter(found), expected, "{source}");
        }
    }
}

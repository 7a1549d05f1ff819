//! PURE: the clients that the brokers have refused in a drill or after a failover, for example for a missing
//! permission, as JSON and as text. They show the operator which applications do not work at this cluster (ADR 157).

use common::words::{count, is_invisible, rfc3339};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::mirror::describe_drill::RefusedClient;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub struct DrillRefusal {
    /// Null: the client has not authenticated as a user that the cluster knows, or the name is left out.
    principal: Option<String>,
    client_id: Option<String>,
    /// `authentication`, `permission`, `version` or `limit`.
    cause: &'static str,
    /// For people.
    detail: String,
    count: i64,
    last_ms: i64,
}

impl From<&RefusedClient> for DrillRefusal {
    fn from(refused: &RefusedClient) -> DrillRefusal {
        DrillRefusal {
            principal: refused.principal.as_deref().map(str::to_owned),
            client_id: refused.client_id.as_deref().map(str::to_owned),
            cause: refused.cause.name(),
            detail: refused.detail.to_string(),
            count: refused.count,
            last_ms: refused.last_ms,
        }
    }
}

/// `User:shop, client id 'till': permission (Produce needs WRITE on the topic), 3 times, last at 2026-…`.
pub fn line(refused: &RefusedClient) -> String {
    let who = match (refused.principal.as_deref(), refused.client_id.as_deref()) {
        (Some(principal), Some(id)) => format!("{principal}, client id '{id}'"),
        (Some(principal), None) => principal.to_owned(),
        (None, Some(id)) => format!("an unknown user, client id '{id}'"),
        (None, None) => "unnamed clients".to_owned(),
    };
    let line = format!(
        "{who}: {} ({}), {}, last at {}",
        refused.cause.name(),
        refused.detail.as_str(),
        count(refused.count, "time"),
        rfc3339(refused.last_ms)
    );
    // A client chooses its id, and must not be able to add a line to a report.
    line.replace(is_invisible, "?")
}

/// `3 refusals`. It names nobody, so the history can store it. `None`: there was no refusal.
pub fn total(all: &[RefusedClient]) -> Option<String> {
    all.iter().map(|refused| refused.count).reduce(i64::saturating_add).map(|sum| count(sum, "refusal"))
}

/// For a reader who lacks DESCRIBE on the cluster.
pub fn hide_names(refused: &mut RefusedClient) {
    (refused.principal, refused.client_id) = (None, None);
    refused.detail = "the details need DESCRIBE on the cluster".into();
}

/// One entry for each principal, client id, cause and detail. Those with a principal come first.
pub fn merged(mut all: Vec<RefusedClient>) -> Vec<RefusedClient> {
    let key = |it: &RefusedClient| {
        (
            it.principal.is_none(),
            it.principal.clone(),
            it.client_id.clone(),
            it.cause.name(),
            it.detail.clone(),
        )
    };
    all.sort_by_cached_key(key);
    all.dedup_by(|later, kept| {
        let is_same = key(later) == key(kept);
        if is_same {
            (kept.count, kept.last_ms) =
                (kept.count.saturating_add(later.count), kept.last_ms.max(later.last_ms));
        }
        is_same
    });
    all
}

/// One broker's part of the status after a failover.
pub fn reasons(mut all: Vec<RefusedClient>, broker: i32, may_see_names: bool) -> Vec<Reason> {
    if !may_see_names {
        all.iter_mut().for_each(hide_names);
    }
    let reason = |refused: &RefusedClient| {
        Reason::new(ReasonCode::ClientsRefused, format!("{}, by broker {broker}", line(refused)))
    };
    merged(all).iter().map(reason).collect()
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_drill::RefusalCause;

    use super::*;

    fn refused(principal: Option<&'static str>, client_id: &'static str, last_ms: i64) -> RefusedClient {
        RefusedClient {
            cause: RefusalCause::Permission,
            principal: principal.map(Into::into),
            client_id: Some(client_id.into()),
            detail: "Produce needs WRITE on the topic".into(),
            count: 2,
            last_ms,
        }
    }

    #[test]
    fn the_counts_of_several_brokers_add_up_and_a_client_id_stays_in_its_line() {
        let shop = Some("User:shop");
        let all = merged(vec![
            refused(None, "a\n\u{202e}b", 0),
            refused(shop, "till", 9),
            refused(shop, "till", 5),
        ]);
        assert_eq!(
            Vec::from_iter(all.iter().map(line)),
            [
                "User:shop, client id 'till': permission (Produce needs WRITE on the topic), 4 times, last at \
                 1970-01-01T00:00:00.009Z",
                "an unknown user, client id 'a??b': permission (Produce needs WRITE on the topic), 2 times, last at \
                 1970-01-01T00:00:00.000Z",
            ]
        );
        assert_eq!((total(&all).as_deref(), total(&[])), (Some("6 refusals"), None));
    }

    #[test]
    fn a_reader_without_describe_on_the_cluster_gets_a_warning_without_names() {
        let all = vec![refused(Some("User:shop"), "till", 0), refused(Some("User:web"), "cart", 0)];
        assert_eq!(reasons(all.clone(), 1, true).len(), 2);
        let hidden = Vec::from_iter(reasons(all, 1, false).iter().map(Reason::reported));
        let [only] = &hidden[..] else { panic!("{hidden:?}") };
        let shown = format!("{only:?}");
        assert!(!only.fails && shown.contains("4 times"), "{shown}");
        assert!(!shown.contains("User:") && !shown.contains("till"), "{shown}");
    }
}

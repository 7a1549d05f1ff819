//! PURE: merges the brokers' observations of a drill into one report, and notes whose are missing (ADR 132).

use common::ids::BrokerId;
use kagami_report::refusals::merged;
use protocol::StrBytes;
use protocol::mirror::describe_drill::{ClientResult, DescribedDrill, DrillLogin};

/// The newest drill that any broker remembers. A part is `None` if its broker is silent, or remembers no drill.
pub fn join(parts: Vec<(BrokerId, Option<DescribedDrill>)>) -> Option<DescribedDrill> {
    let newest = parts
        .iter()
        .filter_map(|(_, part)| part.as_ref())
        .max_by_key(|part| (part.is_open, part.since_ms))?;
    let mut all = DescribedDrill { gaps: Vec::new(), refused_clients: None, ..newest.clone() };
    for (broker, part) in parts {
        let gap = |what: &str| StrBytes::from_string(format!("broker {broker} {what}"));
        let Some(part) = part.filter(|part| part.id == all.id) else {
            all.gaps.push(gap("has not reported on this drill"));
            continue;
        };
        all.gaps.extend(part.gaps.iter().map(|what| gap(what.as_str())));
        all.is_undoing |= part.is_undoing;
        if rank(&part) > rank(&all) {
            (all.client_result, all.client_detail) = (part.client_result, part.client_detail);
        }
        all.applications.extend(part.applications);
        match part.refused_clients {
            Some(refused) => all.refused_clients.get_or_insert_default().extend(refused),
            None => all.gaps.push(gap("has not recorded refused clients and logins")),
        }
        all.logins.extend(part.logins);
        for (list, more) in [
            (&mut all.broker_versions, part.broker_versions),
            (&mut all.topics, part.topics),
            (&mut all.groups_to_remove, part.groups_to_remove),
            (&mut all.groups_removed, part.groups_removed),
            (&mut all.groups_kept, part.groups_kept),
        ] {
            list.extend(more);
            list.sort();
            list.dedup();
        }
    }
    all.applications.sort_by_key(|one| (one.principal.clone(), one.client_id.clone()));
    all.applications.dedup_by(|later, kept| {
        let is_same = later.principal == kept.principal && later.client_id == kept.client_id;
        kept.has_read |= is_same && later.has_read;
        kept.has_written |= is_same && later.has_written;
        is_same
    });
    all.refused_clients = all.refused_clients.take().map(merged);
    keep_last_logins(&mut all.logins);
    if all.client_result == ClientResult::NotTested && all.client_detail.is_empty() {
        all.client_detail = "no broker has reported a result".into();
    }
    Some(all)
}

/// Adds the users without a login, so that the report shows whose passwords are still untested.
pub fn add_users<'a>(logins: &mut Vec<DrillLogin>, users: impl Iterator<Item = &'a str>) {
    logins.extend(users.map(|user| DrillLogin { principal: format!("User:{user}").into(), last_ms: -1 }));
    keep_last_logins(logins);
}

fn keep_last_logins(logins: &mut Vec<DrillLogin>) {
    logins.sort_by_cached_key(|login| (login.principal.clone(), std::cmp::Reverse(login.last_ms)));
    logins.dedup_by(|later, kept| later.principal == kept.principal);
}

/// After an election, a second broker runs the client again. One run that has passed is the proof.
fn rank(part: &DescribedDrill) -> u8 {
    match part.client_result {
        ClientResult::NotTested => u8::from(!part.client_detail.is_empty()),
        ClientResult::Failed => 2,
        ClientResult::Running => 3,
        ClientResult::Passed => 4,
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_drill::{DrillApplication, RefusedClient};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn parts_of_the_newest_drill_are_joined_and_other_brokers_are_gaps() {
        let part = |number: u8, client_result, has_read: bool| DescribedDrill {
            id: Uuid::from_u128(number.into()),
            since_ms: number.into(),
            client_result,
            refused_clients: Some(Vec::new()),
            applications: vec![DrillApplication { has_read, has_written: !has_read, ..Default::default() }],
            ..Default::default()
        };
        let parts = [
            Some(part(2, ClientResult::Failed, true)),
            Some(part(2, ClientResult::NotTested, false)),
            Some(part(1, ClientResult::Passed, true)),
            None,
        ];
        let all = join((1..).map(BrokerId).zip(parts).collect()).unwrap();
        assert_eq!((all.client_result, all.gaps.len()), (ClientResult::Failed, 2));
        assert_eq!(
            all.applications,
            [DrillApplication { has_read: true, has_written: true, ..Default::default() }]
        );
    }

    #[test]
    fn refusals_add_up_each_user_keeps_its_last_login_and_a_missing_count_is_a_gap() {
        let login = |principal: &'static str, last_ms| DrillLogin { principal: principal.into(), last_ms };
        let part = |last_ms| DescribedDrill {
            refused_clients: Some(vec![RefusedClient { count: 2, last_ms, ..Default::default() }]),
            logins: vec![login("User:shop", last_ms)],
            ..Default::default()
        };
        let parts = [DescribedDrill::default(), part(9), part(5)].map(Some);
        let mut all = join((1..).map(BrokerId).zip(parts).collect()).unwrap();
        add_users(&mut all.logins, ["till", "shop"].into_iter());
        assert_eq!(
            all.refused_clients,
            Some(vec![RefusedClient { count: 4, last_ms: 9, ..Default::default() }])
        );
        assert_eq!(all.logins, [login("User:shop", 9), login("User:till", -1)]);
        assert_eq!(all.gaps.len(), 1, "{:?}", all.gaps);
    }
}

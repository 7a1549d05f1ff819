//! PURE: joins what the brokers have observed in a drill (ADR 132).

use common::ids::BrokerId;
use protocol::StrBytes;
use protocol::mirror::describe_drill::{ClientResult, DescribedDrill};

/// The newest drill that any broker remembers. A part is `None` if its broker is silent, or remembers no drill.
pub fn join(parts: Vec<(BrokerId, Option<DescribedDrill>)>) -> Option<DescribedDrill> {
    let newest = parts
        .iter()
        .filter_map(|(_, part)| part.as_ref())
        .max_by_key(|part| (part.is_open, part.since_ms))?;
    let mut all = DescribedDrill { gaps: Vec::new(), ..newest.clone() };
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
    if all.client_result == ClientResult::NotTested && all.client_detail.is_empty() {
        all.client_detail = "no broker has reported a result".into();
    }
    Some(all)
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
    use protocol::mirror::describe_drill::DrillApplication;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn parts_of_the_newest_drill_are_joined_and_other_brokers_are_gaps() {
        let part = |number: u8, client_result, has_read: bool| DescribedDrill {
            id: Uuid::from_u128(number.into()),
            since_ms: number.into(),
            client_result,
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
}

use common::metadata::snapshot;
use common::security::acl::{Operation, Pattern, Policy, Resource};

use super::*;
use crate::control::testing::*;

fn reader(user: u32) -> Acl {
    Acl::allow(&format!("User:{user}"), Operation::Read, Resource::Topic("t"))
}

/// Each of the mirrors a and b has a topic of its own name.
fn two_mirrors() -> MetadataImage {
    let mut image = with_brokers(&[1]);
    for (number, name) in [(1, "a"), (2, "b")] {
        add_mirror(&mut image, name, None);
        set_config(&mut image, ConfigResourceType::Mirror, name, INCLUDE, Some("*"));
        add_topic(&mut image, name, topic_id(number), vec![registration(&[1], &[1], Some(1))]);
        set_mirror_name(&mut image, name, name);
    }
    image
}

fn round(
    image: &mut MetadataImage,
    mirror: &str,
    copy: &[Acl],
    withdraw: &[Acl],
) -> Result<Option<String>, ControlError> {
    let mut settings = settings();
    (settings.acl.policy, settings.acl.max_acls) = (Some(Policy::default()), 10);
    let changes = AclChanges {
        revoke: Vec::new(),
        mirror: mirror.to_owned(),
        copy: copy.to_vec(),
        withdraw: withdraw.to_vec(),
    };
    let (records, remark) = sync(image, &settings, &changes)?;
    replay(image, records);
    Ok(remark)
}

/// Mirror case 36.
#[test]
fn an_acl_stays_while_another_mirror_has_it_and_after_that_mirror_is_deleted() {
    let (mut image, all) = (two_mirrors(), [reader(1), reader(2)]);
    let origins =
        |image: &MetadataImage| image.acls.iter().map(|(_, origin)| origin.to_string()).collect::<Vec<_>>();
    round(&mut image, "a", &all, &[]).unwrap();
    round(&mut image, "b", &all[..1], &all[1..]).unwrap();
    image = snapshot::read(&snapshot::write(&image)).unwrap();
    assert_eq!(origins(&image), ["mirror a, mirror b", "mirror a"]);
    round(&mut image, "a", &[], &all).unwrap();
    assert_eq!(origins(&image), ["mirror b"]);
    set_mirror_name(&mut image, "b", "b.removed");
    assert!(round(&mut image, "b", &[], &all).is_err(), "a round that was under way during the failover");
    replay(&mut image, vec![MetadataRecord::RemoveMirror { name: "b".into() }]);
    assert_eq!(origins(&image), ["operator"]);
}

#[test]
fn the_controller_checks_again_and_leaves_room_for_the_operator() {
    let mut image = two_mirrors();
    let remark =
        round(&mut image, "a", &[Acl::allow("User:a", Operation::All, Resource::Cluster)], &[]).unwrap();
    assert!(remark.is_some() && image.acls.count() == 0);
    let remark = round(&mut image, "a", &(0..20).map(reader).collect::<Vec<_>>(), &[]).unwrap();
    assert!(remark.unwrap().contains("max.acls") && image.acls.count() == 9);
}

#[test]
fn outside_its_rules_a_mirror_closes_only_the_topics_that_it_copies() {
    let mut image = two_mirrors();
    set_config(&mut image, ConfigResourceType::Mirror, "a", INCLUDE, Some("GROUP;shop"));
    let closing = |topic| reader(1).placeholder_on(topic);
    let refused = [
        closing("b"),
        closing("*"),
        Acl { pattern: Pattern::Prefixed, ..closing("a") },
        Acl { principal: "User:*".into(), ..closing("a") },
        Acl::allow("User:1", Operation::Read, Resource::Group("a")).placeholder(),
        Acl::allow("User:1", Operation::Alter, Resource::Cluster).placeholder(),
    ];
    assert!(round(&mut image, "a", &refused, &[]).unwrap().is_some() && image.acls.count() == 0);
    assert!(round(&mut image, "a", &[closing("a")], &[]).unwrap().is_none() && image.acls.count() == 1);
    set_config(&mut image, ConfigResourceType::Mirror, "b", INCLUDE, Some(Include::NONE));
    assert!(round(&mut image, "b", &[closing("b")], &[]).unwrap().is_some() && image.acls.count() == 1);
}

#[test]
fn an_operators_acl_remembers_that_the_source_has_had_it() {
    let (mut image, all) = (two_mirrors(), [reader(1)]);
    replay(&mut image, vec![MetadataRecord::Acl { acl: reader(1), origin: Origin::operator() }]);
    round(&mut image, "a", &all, &[]).unwrap();
    round(&mut image, "a", &[], &all).unwrap();
    assert_eq!(image.acls.origin(&reader(1)).unwrap().to_string(), "operator, mirror a");
}

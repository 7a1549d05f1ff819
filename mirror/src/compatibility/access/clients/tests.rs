use common::config::Properties;
use common::security::acl::Operation::{All, Create, Describe, Read, Write};
use common::security::acl::Resource::{Cluster, Group, Topic};
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::*;
use crate::reason::ReasonCode;
use crate::reason::kafka_tools::KafkaTools;

const ORDERS: Resource<'static> = Topic("orders");
/// As `kagami standby render` makes it.
const STANDBY: &str = "listeners=INTERNAL://b:1,CLIENTS://b:2\ninter.broker.listener.name=INTERNAL\n\
    listener.security.protocol.map=INTERNAL:SSL,CLIENTS:SASL_SSL\nlistener.name.internal.ssl.client.auth=required\n\
    sasl.enabled.mechanisms=SCRAM-SHA-512\nsuper.users=User:root\n";
const SCRAM: &str = "listeners=SASL_SSL://k:1,CONTROLLER://k:2\ncontroller.listener.names=CONTROLLER\n\
    listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-512\n";
const CERTIFICATES: &str = "listeners=SSL://k:1\nssl.client.auth=required\n";
const COMMON_NAME: &str = "ssl.principal.mapping.rules=RULE:^CN=([^,]*).*$/$1/,DEFAULT\n";
const PLAIN: &str = "listeners=SASL_SSL://k:1\nsasl.enabled.mechanisms=PLAIN\n\
    listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
    required user_shop=\"secret\";\n";

struct Site {
    admission: Admission,
    users: BTreeSet<String>,
    acls: Option<Acls>,
}

impl Site {
    fn kagami(file: &str, users: &[&str], acls: &[Acl]) -> Site {
        Site {
            admission: Admission::of_file(&Properties::parse(file).unwrap()),
            users: users.iter().map(|user| (*user).to_owned()).collect(),
            acls: Some(indexed(acls.to_vec())),
        }
    }

    /// Kafka shows neither secrets nor the values of its authorizer's keys.
    fn kafka(file: &str, users: &[&str], acls: &[Acl]) -> Site {
        let properties = Properties::parse(file).unwrap();
        let entries = properties.iter().map(|(key, value)| {
            let is_hidden = key.ends_with("jaas.config") || key.starts_with("allow.") || key == "super.users";
            DescribeConfigsResourceResult::default()
                .with_name(key.to_owned().into())
                .with_value((!is_hidden).then(|| value.to_owned().into()))
        });
        Site { admission: Admission::of_described(&Vec::from_iter(entries)), ..Site::kagami("", users, acls) }
    }

    fn side(&self) -> Side<'_> {
        Side { admission: &self.admission, scram_users: Some(&self.users), acls: self.acls.as_ref() }
    }
}

/// The mirror copies no ACL here, so a test gives the target those that it would have.
fn compared<T>(from: &Site, to: &Site, excluded: &str, read: impl Fn(&Comparison<'_>) -> T) -> T {
    read(&Comparison {
        from: from.side(),
        to: to.side(),
        topics: &Topics::from(["orders".into()]),
        configs: &ConfigMap::from([("mirror.users.exclude".to_owned(), excluded.to_owned())]),
        mirror_principal: "User:CN=mirror",
        is_carried: &|_: &Acl| false,
    })
}

/// A proven gap ends with `!`.
fn gaps_excluding(from: &Site, to: &Site, excluded: &str) -> Vec<String> {
    let line = |gap: &ClientGap| {
        format!("{} {:?}{}", gap.principal, gap.cause, if gap.is_proven { "!" } else { "" })
    };
    compared(from, to, excluded, |comparison| comparison.gaps_of_standby()).iter().map(line).collect()
}

fn gaps(from: &Site, to: &Site) -> Vec<String> {
    gaps_excluding(from, to, "nobody")
}

fn reads(user: &str) -> Acl {
    Acl::allow(&format!("User:{user}"), Read, ORDERS)
}

#[test]
fn a_certificate_needs_a_listener_for_clients_that_gives_it_the_same_name() {
    let acls = [
        reads("CN=till,O=Shop"),
        reads("CN=mirror"),
        Acl::allow("User:CN=other", Read, Topic("other")),
        Acl::allow("User:CN=watcher", Describe, ORDERS),
    ];
    let kafka = Site::kafka(CERTIFICATES, &[], &acls);
    let standby = Site::kagami(STANDBY, &[], &acls);
    assert_eq!(gaps(&kafka, &standby), ["User:CN=till,O=Shop Certificate!"]);
    assert!(gaps_excluding(&kafka, &standby, "CN=till.*").is_empty());
    assert!(gaps(&kafka, &Site::kagami(CERTIFICATES, &[], &acls)).is_empty());
    let mapping = Site::kagami(&format!("{CERTIFICATES}{COMMON_NAME}"), &[], &acls);
    assert_eq!(gaps(&kafka, &mapping), ["User:CN=till,O=Shop MappingRules"]);
}

#[test]
fn the_mirror_knows_its_own_certificate_under_the_usual_mapping_rules() {
    for name in ["User:CN=mirror,O=Shop", "User:CN=mirror", "User:mirror"] {
        assert!(is_same_user(name, "User:CN=mirror,O=Shop"), "{name}");
    }
    assert!(!is_same_user("User:CN=mirror,O=Other", "User:CN=mirror,O=Shop"));
    assert!(!is_same_user("User:CN=mirror", "User:mirror"));
}

#[test]
fn a_mapped_name_and_a_broker_are_only_doubts() {
    let acls =
        [reads("till"), reads("CN=broker"), Acl::allow("User:CN=broker", Operation::ClusterAction, Cluster)];
    let file = format!("{CERTIFICATES}{COMMON_NAME}");
    let kafka = Site::kafka(&file, &[], &acls);
    let expected = ["User:CN=broker Certificate", "User:till Certificate"];
    assert_eq!(gaps(&kafka, &Site::kagami(STANDBY, &[], &acls)), expected);
    assert_eq!(gaps(&kafka, &Site::kagami(CERTIFICATES, &[], &acls)), ["User:till MappingRules"]);
    assert!(gaps(&kafka, &Site::kagami(&file.replace(",DEFAULT", ", DEFAULT"), &[], &acls)).is_empty());
}

#[test]
fn a_principal_that_may_be_a_plain_user_is_a_doubt_until_the_standby_has_it() {
    let acls = [reads("shop"), reads("web")];
    let kafka = Site::kafka(PLAIN, &[], &acls);
    assert_eq!(gaps(&kafka, &Site::kagami(PLAIN, &[], &acls)), ["User:web OtherUser"]);
    assert_eq!(gaps(&kafka, &Site::kagami(STANDBY, &["web"], &acls)), ["User:shop OtherUser"]);
    let hidden = Site { admission: Admission::default(), ..kafka };
    assert_eq!(gaps(&hidden, &Site::kagami(PLAIN, &[], &acls)), ["User:web OtherUser"]);
}

#[test]
fn a_client_with_a_reserved_name_is_refused_although_its_certificate_is_trusted() {
    let acls = [reads("CN=broker-1"), reads("CN=till")];
    let file = format!("{CERTIFICATES}authorizer.reserved.principals=User:root;User:CN=broker-{{id}}\n");
    let standby = Site::kagami(&file, &[], &acls);
    assert_eq!(gaps(&Site::kafka(CERTIFICATES, &[], &acls), &standby), ["User:CN=broker-1 Reserved!"]);
    assert!(gaps(&standby, &standby).is_empty());
}

#[test]
fn a_token_needs_oauth_with_the_claim_that_kafka_has_chosen() {
    const TOKENS: &str = "listeners=SASL_SSL://k:1\nsasl.enabled.mechanisms=OAUTHBEARER\n";
    let (acls, chosen) = ([reads("shop")], format!("{TOKENS}sasl.oauthbearer.sub.claim.name=client_id\n"));
    let found = |kafka: &str, standby: &str| {
        gaps(&Site::kafka(kafka, &[], &acls), &Site::kagami(standby, &[], &acls))
    };
    assert_eq!(found(TOKENS, STANDBY), ["User:shop OtherUser"]);
    assert_eq!(found(&chosen, TOKENS), ["User:shop SubjectClaim"]);
    assert!(found(&chosen, &chosen).is_empty() && found(TOKENS, &chosen).is_empty());
}

#[test]
fn the_acls_of_a_user_that_cannot_exist_raise_no_alarm() {
    let acls = [reads("shop"), reads("deleted"), reads("CN=old"), reads("ANONYMOUS")];
    let found = gaps(&Site::kafka(SCRAM, &["shop"], &acls), &Site::kagami(STANDBY, &["shop"], &acls));
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn a_named_super_user_must_be_able_to_authenticate_unless_it_is_a_node_of_both() {
    let found = |file: &str, users: &[&str], named: &str, standby: &str| {
        let mut kafka = Site::kafka(&format!("{file}super.users={named}\n"), users, &[]);
        let standby = Site::kagami(&format!("{STANDBY}{standby}"), &[], &[]);
        assert!(gaps(&kafka, &standby).is_empty());
        let answer = ConfigMap::from([("mirror.acl.source.super.users".to_owned(), named.to_owned())]);
        kafka.admission = kafka.admission.with_answers(&answer);
        gaps(&kafka, &standby)
    };
    assert_eq!(found(SCRAM, &["app"], "User:app", ""), ["User:app ScramUser"]);
    assert_eq!(found(SCRAM, &["root"], "User:root", ""), ["User:root ScramUser"]);
    assert_eq!(found(CERTIFICATES, &[], "User:CN=app", ""), ["User:CN=app Certificate"]);
    assert_eq!(found(STANDBY, &[], "User:CN=node", ""), ["User:CN=node Certificate"]);
    assert!(found(STANDBY, &[], "User:CN=node", "super.users=User:CN=node").is_empty());
    let inner = STANDBY.replace("INTERNAL:SSL", "INTERNAL:PLAINTEXT");
    assert_eq!(found(&inner, &[], "User:ANONYMOUS", ""), ["User:ANONYMOUS Anonymous"]);
}

#[test]
fn of_the_acls_on_the_cluster_only_create_is_compared_and_advised() {
    let on_cluster = |operation| Acl::allow("User:shop", operation, Cluster);
    let kafka = |operation| Site::kafka(SCRAM, &["shop"], &[reads("shop"), on_cluster(operation)]);
    let standby = |more: &[Acl]| Site::kagami(STANDBY, &["shop"], &[&[reads("shop")][..], more].concat());
    assert_eq!(gaps(&kafka(Create), &standby(&[])), ["User:shop CreateTopics!"]);
    assert!(gaps(&kafka(Operation::Alter), &standby(&[])).is_empty());
    assert!(gaps(&kafka(Create), &standby(&[Acl::allow("User:shop", Create, Topic("*"))])).is_empty());

    let found = compared(&kafka(All), &standby(&[]), "nobody", |comparison| comparison.gaps_of_standby());
    let reason = at_standby(&Vec::from_iter(&found)).remove(0);
    assert_eq!(
        (reason.code, reason.command),
        (ReasonCode::ClientsInDoubt, crate::reason::acl_command::command("add", &on_cluster(Create)))
    );
    assert!(gaps(&kafka(All), &standby(&[on_cluster(Create)])).is_empty());
}

#[test]
fn an_acl_that_is_not_copied_counts_unless_another_one_allows_the_same() {
    let kafka =
        Site::kafka(SCRAM, &["shop"], &[reads("shop"), Acl::allow("User:shop", Read, Group("billing"))]);
    assert_eq!(gaps(&kafka, &Site::kagami(STANDBY, &["shop"], &[reads("shop")])), ["User:shop Acl"]);
    let wider = [Acl::allow("User:*", All, Topic("*")), Acl::allow("User:shop", All, Group("*"))];
    assert!(gaps(&kafka, &Site::kagami(STANDBY, &["shop"], &wider)).is_empty());
}

#[test]
fn a_principal_with_only_a_group_is_a_doubt_and_one_with_other_topics_is_none() {
    for (file, user, cause) in [(CERTIFICATES, "CN=lag", "Certificate"), (SCRAM, "lag", "ScramUser")] {
        let (principal, users) = (format!("User:{user}"), ["lag"]);
        let found = |acls: &[Acl]| gaps(&Site::kafka(file, &users, acls), &Site::kagami(STANDBY, &[], acls));
        let group = Acl::allow(&principal, Read, Group("billing"));
        assert_eq!(found(std::slice::from_ref(&group)), [format!("{principal} {cause}")]);
        assert!(found(&[group, Acl::allow(&principal, Read, Topic("other"))]).is_empty());
    }
}

#[test]
fn an_open_topic_that_kafka_closes_is_named_before_the_return() {
    let open = Site::kagami(&format!("{STANDBY}allow.everyone.if.no.acl.found=true\n"), &[], &[]);
    let told = |acls: &[Acl]| {
        let kafka = Site::kafka(SCRAM, &[], acls);
        compared(&open, &kafka, "nobody", |comparison| before_return(comparison, &KafkaTools::default()))
    };
    assert!(matches!(&told(&[reads("shop")])[..], [one] if one.detail.contains("no ACL on orders")));
    assert!(told(&[reads("*"), Acl::allow("User:*", Write, ORDERS)]).is_empty());
}

#[test]
fn a_kafka_without_security_fails_no_standby() {
    let kafka = Site { acls: None, ..Site::kafka("listeners=PLAINTEXT://k:1\n", &[], &[]) };
    assert!(gaps(&kafka, &Site { acls: None, ..Site::kagami("", &[], &[]) }).is_empty());
    assert_eq!(gaps(&kafka, &Site::kagami(STANDBY, &[], &[])), ["User:ANONYMOUS Anonymous"]);
}

#[test]
fn a_user_that_only_the_standby_has_is_named_before_the_return_to_kafka() {
    let acls = [reads("shop"), reads("late")];
    let standby = Site::kagami(STANDBY, &["late", "root", "shop"], &acls);
    let tools = KafkaTools { bootstrap: "paris:9092".into(), ..KafkaTools::default() };
    let kafka = Site::kafka(SCRAM, &["shop"], &acls);
    let told = compared(&standby, &kafka, "nobody", |comparison| before_return(comparison, &tools));
    let told = Vec::from_iter(told.iter().map(|it| (it.code, it.detail.as_str(), it.command.as_deref())));
    let command = Some("kagami user create --bootstrap-server paris:9092 --user NAME");
    assert_eq!(
        told,
        [(ReasonCode::ClientsLoseAccess, "Kafka has no SCRAM credentials for User:late", command)]
    );
}

#[test]
fn a_scram_user_is_a_gap_only_of_a_standby_without_scram() {
    let acls = [reads("shop"), reads("web")];
    let kafka = Site::kafka(SCRAM, &["idle", "shop", "web"], &acls);
    assert_eq!(gaps(&kafka, &Site::kagami(PLAIN, &[], &acls)), ["User:web ScramUser!"]);
    assert!(gaps(&kafka, &Site::kagami(STANDBY, &[], &acls)).is_empty());
}

#[test]
fn create_for_everybody_is_advised_only_after_the_denials_that_limit_it() {
    let (for_all, denial) = (Acl::allow("User:*", Create, Cluster), Acl::deny("User:guest", Create, Cluster));
    let advised = |denials: &[Acl], at_standby_too: &[Acl]| {
        let kafka = Site::kafka(SCRAM, &["shop"], &[&[reads("shop"), for_all.clone()][..], denials].concat());
        let standby = Site::kagami(STANDBY, &["shop"], &[&[reads("shop")][..], at_standby_too].concat());
        let found = compared(&kafka, &standby, "guest", |comparison| comparison.gaps_of_standby());
        Vec::from_iter(at_standby(&Vec::from_iter(&found)).into_iter().map(|reason| reason.command))
    };
    // On the cluster, CREATE would let everybody create mirrors.
    assert_eq!(crate::reason::acl_command::command("add", &for_all), None);
    let [denial, for_all] = [&denial, &for_all].map(|acl| only_create(acl, Topic("*")));
    let [deny, allow] =
        [&denial, &for_all].map(|acl| crate::reason::acl_command::command("add", acl).unwrap());
    let denials = [Acl::deny("User:guest", All, Cluster), Acl::deny("User:other", Describe, Cluster)];
    assert_eq!(advised(&denials, &[]), [Some(format!("{deny} && {allow}"))]);
    assert_eq!(advised(&denials, std::slice::from_ref(&denial)), [Some(allow)]);
    assert!(advised(&denials, &[denial, for_all]).is_empty());
    let many = Vec::from_iter((0..20).map(|number| Acl::deny(&format!("User:u{number}"), Create, Cluster)));
    assert_eq!(advised(&many, &[]), [None]);
}

#[test]
fn no_acl_on_all_topics_is_advised_while_clients_may_use_a_topic_without_one() {
    let file = format!("{SCRAM}allow.everyone.if.no.acl.found=true\n");
    let kafka = Site::kafka(&file, &["shop"], &[Acl::allow("User:*", Create, Cluster)]);
    let found = compared(&kafka, &Site::kagami(STANDBY, &["shop"], &[]), "nobody", |it| it.gaps_of_standby());
    assert!(found.iter().any(|gap| gap.cause == GapCause::CreateTopics), "{found:?}");
    assert!(at_standby(&Vec::from_iter(&found)).iter().all(|reason| reason.command.is_none()));
}

#[test]
fn the_scram_user_of_the_brokers_is_the_only_one_without_acls_or_has_a_usual_name() {
    let file = format!("{SCRAM}sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n");
    let found = |site: Site| {
        Vec::from_iter(crate::compatibility::access::users::of_brokers(site.side(), "User:mirror"))
    };
    let kafka = |users: &[&str]| Site::kafka(&file, users, &[reads("shop")]);
    assert_eq!(found(kafka(&["mirror", "nodes", "shop"])), ["nodes"]);
    assert_eq!(found(kafka(&["connect", "inter_broker_user", "shop"])), ["inter_broker_user"]);
    assert!(found(kafka(&["connect", "nodes", "shop"])).is_empty());
    assert!(found(Site { acls: None, ..kafka(&["shop"]) }).is_empty());
    assert!(found(Site::kafka(SCRAM, &["broker", "shop"], &[reads("shop")])).is_empty());
}

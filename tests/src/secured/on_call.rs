//! A secured standby with two people on call, for the tests of the console's sign-in.

use anyhow::Result;

use super::{Protocol, Secured, SecuredSpec, jaas, password};
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::sites::{BERLIN, PARIS, Sites};

const SCRAM: &str = "SCRAM-SHA-256";

/// Berlin copies `orders` with the mirror `dr`, and `salaries` with `payroll`. Alice may fail `dr` over, and bob may
/// only watch it. He may not see `payroll`. The cluster file has the super user `admin`.
pub struct OnCall {
    pub sites: Sites,
    pub paris: Cluster,
    pub berlin: Secured,
}

impl OnCall {
    pub async fn start() -> Result<OnCall> {
        let spec = SecuredSpec::new(1, 1).with_authorizer().with_scram_users();
        let (mut sites, mut berlin) = (Sites::without_clusters()?, Secured::format(spec)?);
        let mechanisms = ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256");
        berlin.cluster.set_properties(101, &[mechanisms])?;
        berlin.launch().await?;
        let mut paris = sites.format(PARIS, BERLIN, ClusterSpec::new(1, 1)).await?;
        Sites::launch(&mut [&mut paris]).await?;
        write_cluster_file(&sites, BERLIN, &berlin)?;
        let source = sites.far_address(PARIS);
        for (mirror, topic) in [("dr", "orders"), ("payroll", "salaries")] {
            let mut client = Client::new(&paris.bootstrap());
            client.create_topic(topic, 2, 1, &[]).await?;
            client.await_leaders(topic, 2).await?;
            sites
                .kagami(&format!("mirror create --cluster berlin --mirror {mirror} --source {source}"))
                .await?;
            sites.kagami(&format!("mirror add --cluster berlin --mirror {mirror} --topic {topic}")).await?;
        }
        for (user, permission) in [
            ("bob", "describe --mirror dr"),
            ("bob", "describe --topic orders"),
            ("alice", "describe --topic orders"),
            ("alice", "describe --cluster"),
            ("alice", "alter --mirror dr"),
            ("alice", "alter-configs --topic orders"),
        ] {
            sites
                .kagami(&format!("acl add --cluster berlin --principal User:{user} --operation {permission}"))
                .await?;
        }
        Ok(OnCall { sites, paris, berlin })
    }
}

pub fn write_cluster_file(sites: &Sites, name: &str, cluster: &Secured) -> Result<()> {
    let lines = format!(
        "{}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism={SCRAM}\nsasl.jaas.config={}",
        cluster.bootstrap(Protocol::SaslPlaintext),
        jaas(SCRAM, "admin", &password("admin"))
    );
    sites.write_cluster_file(BERLIN, name, &lines)
}

//! A refill needs no rights beyond those of a follower and of a mirror.

use std::fs;

use anyhow::ensure;
use common::security::acl::{Acl, Operation, Resource};
use kagami_tests::acls;
use kagami_tests::secured::mirror::{SecuredMirror, admin, rights};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};

use super::*;
use crate::support::slots;

#[tokio::test]
async fn a_refill_reads_from_a_replica_and_from_the_source_under_acls() -> Result<()> {
    let (source, here) = (acls::small_cluster(), SecuredSpec::new(1, 2).with_authorizer());
    let here = here.with("super.users", "User:admin").with("log.scrub.interval.ms", "200");
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = (Secured::start(source).await?, Secured::start(here).await?);
    acls::set(&here, &[Acl::allow("User:broker", Operation::ClusterAction, Resource::Cluster)]).await?;
    let mirror = SecuredMirror { source: &source, here: &here, name: TOPIC };
    admin(&source)?.create_topic(TOPIC, 1, 1, &[]).await?;
    mirror.grant(&rights(TOPIC)).await?;
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;

    let segment =
        |of: &Secured, broker| of.cluster.data_directory(broker).join("orders-0/00000000000000000000.log");
    let whole = fs::read(segment(&source, 1))?;
    let are_whole = || async {
        ensure!(fs::read(segment(&here, 1))? == whole && fs::read(segment(&here, 2))? == whole);
        Ok(Some(()))
    };
    eventually("the first copy", LIMIT, are_whole).await?;
    // So the leader needs the source, and the follower needs the leader.
    for broker in [1, 2] {
        let file = fs::File::options().write(true).open(segment(&here, broker))?;
        std::os::unix::fs::FileExt::write_all_at(&file, b"rot", 500)?;
    }
    eventually("both refills", LIMIT, are_whole).await
}

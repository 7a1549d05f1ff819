//! Permissions, users, passwords and quotas.

use std::time::Duration;

use anyhow::Result;

use super::Need::{Asynchronous, KagamiSource};
use super::{Mishap, harmful, harmless};
use crate::chaos::mishaps::scene::{SHOP_TOPICS, Scene};
use crate::proxy::Link;
use crate::secured::mirror::SCRAM_512;
use crate::secured::{jaas, password};
use crate::sites::{BERLIN, PARIS};

const READ: &str = "--topic shop- --pattern prefixed --operation read";
const DESCRIBE_CONFIGS: &str = "--topic shop- --pattern prefixed --operation describe-configs";
const DESCRIBE_CLUSTER: &str = "--cluster --operation describe";
const DESCRIBE_GROUPS: &str = "--group '*' --operation describe";
const DENY_TOPIC: &str = "--topic shop-mails --operation all --permission deny";
const DENY_SHOP: &str = "--principal User:shop --topic shop-mails --operation read --permission deny";

pub const MISHAPS: &[Mishap] = &[
    harmful(
        "read-withdrawn",
        step!(|scene| revoke(scene, READ).await),
        step!(|scene| scene.grant("mirror", READ).await),
    ),
    harmful(
        "configs-hidden",
        step!(|scene| {
            // ALTER_CONFIGS implies DESCRIBE_CONFIGS.
            revoke(scene, &format!("{SHOP_TOPICS} --operation alter-configs")).await?;
            revoke(scene, DESCRIBE_CONFIGS).await
        }),
        step!(|scene| scene.grant("mirror", DESCRIBE_CONFIGS).await),
    ),
    harmful(
        "cluster-hidden",
        step!(|scene| revoke(scene, DESCRIBE_CLUSTER).await),
        step!(|scene| scene.grant("mirror", DESCRIBE_CLUSTER).await),
    ),
    harmful(
        "groups-hidden",
        step!(|scene| revoke(scene, DESCRIBE_GROUPS).await),
        step!(|scene| scene.grant("mirror", DESCRIBE_GROUPS).await),
    )
    .noticed_within(65),
    harmful(
        "topic-denied",
        step!(|scene| scene.grant("mirror", DENY_TOPIC).await),
        step!(|scene| revoke(scene, DENY_TOPIC).await),
    ),
    harmful(
        "mirror-password-changed",
        step!(|scene| {
            scene.set_password(PARIS, "alter", "mirror", "changed").await?;
            // Open connections outlast a password.
            scene.sites.set_link(Link::Refused);
            tokio::time::sleep(Duration::from_millis(500)).await;
            scene.sites.set_link(Link::Open);
            Ok(())
        }),
        step!(|scene| store_password(scene, "changed").await),
    ),
    harmful(
        "mirror-password-mistyped",
        step!(|scene| store_password(scene, "mistyped").await),
        step!(|scene| store_password(scene, &password("mirror")).await),
    ),
    harmful(
        "new-user",
        step!(|scene| scene.add_application("audit").await),
        step!(|scene| scene.set_password(BERLIN, "create", "audit", &password("audit")).await),
    )
    .noticed_within(20),
    harmful(
        "user-deleted-at-standby",
        step!(|scene| scene.kagami(BERLIN, "user delete --user shop").await),
        step!(|scene| scene.set_password(BERLIN, "create", "shop", &scene.users["shop"]).await),
    )
    .noticed_within(20),
    harmless(
        "acls-deleted-at-standby",
        step!(|scene| scene.kagami(BERLIN, "acl remove --principal User:shop --all").await),
    ),
    harmful(
        "application-denied-at-standby",
        step!(|scene| scene.kagami(BERLIN, &format!("acl add {DENY_SHOP}")).await),
        step!(|scene| scene.kagami(BERLIN, &format!("acl remove {DENY_SHOP}")).await),
    ),
    harmless(
        "application-password-changed",
        step!(|scene| {
            scene.users.insert("shop", "changed".to_owned());
            scene.set_password(PARIS, "alter", "shop", "changed").await
        }),
    )
    .needs(&[KagamiSource]),
    harmless(
        "source-throttled",
        step!(|scene| {
            // A calm run writes about 1,100 bytes a second. Below that, the copy would really fall ever further behind.
            scene.kagami(PARIS, "quota set --user mirror --config consumer_byte_rate=4096").await?;
            // More than the quota allows in its window, and at once, so that a slow machine exceeds it too.
            scene.load.burst(600).await
        }),
    )
    .needs(&[Asynchronous]),
];

async fn revoke(scene: &Scene, permission: &str) -> Result<()> {
    scene.kagami(PARIS, &format!("acl remove --principal User:mirror {permission}")).await
}

async fn store_password(scene: &Scene, password: &str) -> Result<()> {
    let line = format!("sasl.jaas.config={}\n", jaas(SCRAM_512, "mirror", password));
    let file = scene.berlin.write("password.properties", &line)?;
    scene.kagami(BERLIN, &format!("mirror alter --mirror dr --mirror-config {}", file.display())).await
}

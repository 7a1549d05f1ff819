//! The bucket of a release is enough to rebuild its cluster.

use anyhow::{Context, Result};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::rebuild::machines;
use serde_json::Value;

use super::bucket::{CHAINS_LEVEL, unpack, with_tiering};
use super::fixture::{Interface, commits, file, values};
use crate::support::{batch, slots};
use crate::tier::rebuilding::rebuild;

#[tokio::test]
async fn a_restore_point_of_a_release_gives_back_its_topics_copies_and_groups() -> Result<()> {
    let with_bucket = Vec::from_iter(commits().filter(|commit| file(commit, "bucket.tar.gz").exists()));
    assert!(!with_bucket.is_empty());
    for commit in with_bucket {
        let s3 = unpack(commit)?;
        let spec = with_tiering(ClusterSpec::new(1, 1), &s3);
        let (_room, files) = (slots::take(&[&spec]).await?, machines(spec.clone())?);
        // Only this topic has a group, and the release has deleted it before its last point.
        let line = format!("remote points --config {} --topic erased --json", files.properties(1).display());
        let told: Value = serde_json::from_str(&files.kagami(&Vec::from_iter(line.split(' ')))?.1)?;
        let point = told["points"].as_array().into_iter().flatten().rfind(|it| it["topic"]["offsets"] == 2);
        let point = point.with_context(|| told.to_string())?["point"].to_string();

        let mut side = rebuild(spec, &["--point", &point]).await?;
        let compacted = (Interface::of(commit)?.level >= Some(CHAINS_LEVEL)).then_some(["prices", "schemas"]);
        for topic in ["archive", "erased", "history"].into_iter().chain(compacted.into_iter().flatten()) {
            assert_eq!(values(&mut side, topic).await?, ["a", "b"], "{topic} of {commit}");
        }
        assert_eq!(GroupOffset { group: "audit", topic: "erased" }.read(side.client.another()).await?.0, 1);
        assert_eq!(side.write("archive", 0, batch(&["c"])).await?, 2);
    }
    Ok(())
}

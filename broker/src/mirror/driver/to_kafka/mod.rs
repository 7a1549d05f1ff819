//! Answers the questions of a failback to Apache Kafka, a switchover to it, or the end of a push.
//! `kagami_mirror::operation::to_kafka` decides.

mod apply;
mod pushes;
mod questions;

use common::config::topic::copying;
use common::metadata::MetadataImage;
use common::metadata::operations::MirrorOperation;
use kagami_mirror::operation::to_kafka::{Answers, Homeward, Memory, Next};
use tokio::time::Instant;

pub(super) use self::pushes::Pushes;
use self::questions::Questions;
use super::Driver;
use super::steps::Turn;
use crate::metadata::topic_config_sources;

pub(super) async fn turn(
    driver: &Driver,
    operation: &MirrorOperation,
    image: &MetadataImage,
    memory: &mut Memory,
    began: Instant,
) -> Turn {
    let config = driver.config.current();
    let defaults =
        copying::defaults(topic_config_sources(image, driver.mirroring.broker, &config.properties, ""));
    let (homeward, mut answers) = (Homeward { operation, image, defaults: &defaults }, Answers::default());
    loop {
        match homeward.next(&answers, memory, began.elapsed().as_millis() as i64) {
            Next::Ask(question) => {
                Box::pin(Questions { driver, operation, image }.ask(question, &mut answers)).await
            }
            Next::Propose(proposal) => return Turn::Propose(proposal),
            Next::Wait(reason) => return Turn::Wait(Some(reason)),
        }
    }
}

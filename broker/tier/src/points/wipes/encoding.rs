//! PURE: the bytes of a watch, which end the summary of a point. docs/reference/formats.md has the layout.

use bytes::BufMut;
use common::ids::{MetadataOffset, TopicId};
use common::metadata::tier::RecordCounts;

use super::{Cause, Loss, Retention, Watch, WatchedTopic};
use crate::points::format::{Input, put_list, put_text};

const NOT_COUNTED: u64 = u64::MAX;

impl Watch {
    pub(in crate::points) fn put(&self, out: &mut Vec<u8>) {
        put_list(out, &self.topics, |out, topic| {
            put_retention(out, topic.retention);
            out.put_u8(topic.former.is_some().into());
            if let Some((retention, left)) = topic.former {
                put_retention(out, retention);
                out.put_i64(left);
            }
            out.put_u8(topic.counts.is_some().into());
            if let Some(RecordCounts { records, values, tombstones, .. }) = topic.counts {
                [records, values, tombstones].into_iter().for_each(|count| out.put_u64(count));
            }
            out.put_slice(&[u8::from(topic.has_caught_up), u8::from(topic.is_deleted_at_source)]);
        });
        put_list(out, &self.losses, |out, loss| {
            put_text(out, &loss.topic);
            out.put_slice(loss.topic_id.0.as_bytes());
            out.put_u8((loss.cause == Cause::Tombstones).into());
            for number in [loss.whole_point.0, loss.whole_point_ms, loss.size, loss.balance, loss.risen_ms] {
                out.put_i64(number);
            }
            out.put_u8(loss.is_wipe.into());
        });
        // No chain counts its keys below metadata level 8, so an older reader never meets this list.
        let keys = Vec::from_iter(self.topics.iter().map(|topic| topic.counts?.keys));
        if keys.iter().any(Option::is_some) {
            put_list(out, &keys, |out, keys| out.put_u64(keys.unwrap_or(NOT_COUNTED)));
        }
    }

    pub(in crate::points) fn take(input: &mut Input<'_>) -> Option<Watch> {
        let mut watch = Watch { topics: input.list(topic)?, losses: input.list(loss)? };
        if input.is_empty() {
            return Some(watch);
        }
        let keys = input.list(|input| input.array().map(u64::from_be_bytes))?;
        for (topic, keys) in watch.topics.iter_mut().zip(&keys).filter(|(_, keys)| **keys != NOT_COUNTED) {
            topic.counts.as_mut()?.keys = Some(*keys);
        }
        (keys.len() == watch.topics.len() && keys.iter().any(|keys| *keys != NOT_COUNTED)).then_some(watch)
    }
}

fn put_retention(out: &mut Vec<u8>, retention: Retention) {
    out.put_i64(retention.ms);
    out.put_i64(retention.bytes);
}

fn flag(input: &mut Input<'_>) -> Option<bool> {
    input.array::<1>().filter(|[byte]| *byte <= 1).map(|[byte]| byte == 1)
}

fn amount(input: &mut Input<'_>) -> Option<i64> {
    input.i64().filter(|amount| *amount >= 0)
}

fn retention(input: &mut Input<'_>) -> Option<Retention> {
    Some(Retention { ms: amount(input)?, bytes: amount(input)? })
}

fn counts(input: &mut Input<'_>) -> Option<RecordCounts> {
    let mut count = || input.array().map(u64::from_be_bytes);
    Some(RecordCounts { records: count()?, values: count()?, tombstones: count()?, keys: None })
}

fn topic(input: &mut Input<'_>) -> Option<WatchedTopic> {
    Some(WatchedTopic {
        retention: retention(input)?,
        former: if flag(input)? { Some((retention(input)?, amount(input)?)) } else { None },
        counts: if flag(input)? { Some(counts(input)?) } else { None },
        has_caught_up: flag(input)?,
        is_deleted_at_source: flag(input)?,
    })
}

fn loss(input: &mut Input<'_>) -> Option<Loss> {
    Some(Loss {
        topic: input.text()?.to_owned(),
        topic_id: TopicId(input.uuid()?),
        cause: if flag(input)? { Cause::Tombstones } else { Cause::RemovedEarly },
        whole_point: MetadataOffset(input.i64()?),
        whole_point_ms: input.i64()?,
        size: amount(input)?,
        balance: amount(input)?,
        risen_ms: input.i64()?,
        is_wipe: flag(input)?,
    })
}

//! Records of `__transaction_state`. Each input is read as a key and as a value.

use protocol::transaction_state::{TransactionTopic, TransactionValue, decode_key, encode_key};

use crate::fuzz::{Target, Trail, bound};
use kagami_tests::client::{text, topic_name};

pub struct TransactionStates;

impl Target for TransactionStates {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let prepared = TransactionValue {
            status: 2,
            topics: Some(vec![TransactionTopic { name: topic_name("orders"), partitions: vec![0, 3] }]),
            next_producer_id: 8,
            client_transaction_version: 2,
            former_producer_epoch: 4,
            ..TransactionValue::default()
        };
        let seeds = [encode_key(&text("pay")), TransactionValue::default().encode(), prepared.encode()];
        seeds.into_iter().flatten().map(Vec::from).collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(4 << 10, 64, input)
    }

    fn longest_input_bytes(&self) -> usize {
        300
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        if let Some(Some(id)) = trail.result(decode_key(input)) {
            trail.accept();
            let key = encode_key(&id).ok();
            // Bytes that are not UTF-8 were replaced, so only the id comes back.
            let is_replaced = id.contains(char::REPLACEMENT_CHARACTER);
            assert!(is_replaced || key.as_ref().is_some_and(|key| input.starts_with(key)), "a key's bytes");
            assert_eq!(key.and_then(|key| decode_key(&key).ok().flatten()), Some(id), "a key's id");
        }
        if let Some(value) = trail.result(TransactionValue::decode(input)) {
            trail.accept();
            trail.size(input.len());
            let again = value.encode().ok().and_then(|bytes| TransactionValue::decode(&bytes).ok());
            assert_eq!(again, Some(value), "a value that was read, written");
        }
        trail
    }
}

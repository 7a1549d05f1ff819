//! PURE: the few steps of ASN.1 (DER) that the libraries leave to us.

use x509_parser::asn1_rs::{Any, FromDer};

/// The content of field number `index` of a sequence.
pub(super) fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    let mut fields = Any::from_der(sequence).ok()?.1.data;
    for _ in 0..index {
        fields = Any::from_der(fields).ok()?.0;
    }
    Some(Any::from_der(fields).ok()?.1.data)
}

pub(super) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut encoded = vec![tag];
    if content.len() < 0x80 {
        encoded.push(content.len() as u8);
    } else {
        let digits: Vec<u8> =
            content.len().to_be_bytes().into_iter().skip_while(|digit| *digit == 0).collect();
        encoded.push(0x80 | digits.len() as u8);
        encoded.extend(digits);
    }
    encoded.extend_from_slice(content);
    encoded
}

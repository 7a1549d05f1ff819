//! Certificates of peers, and stores, which requests can hold as PEM.

use common::security::tls::{Certificate, read_keystore, read_truststore};
use rcgen::{CertificateParams, DnType, KeyPair};

use crate::fuzz::{Target, Trail, bound};

pub struct TlsStores;

impl Target for TlsStores {
    fn seeds(&self) -> Vec<Vec<u8>> {
        // A fixed Ed25519 key gives the same certificate in every run.
        let key = [&b"\x30\x2e\x02\x01\0\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20"[..], &[7; 32]].concat();
        let key = KeyPair::try_from(key).expect("a key");
        let mut parameters =
            CertificateParams::new(["host.example".to_owned(), "::1".to_owned()]).expect("names");
        parameters.distinguished_name.push(DnType::OrganizationName, " a,b=ä ");
        let certificate = parameters.self_signed(&key).expect("a certificate");
        let (pem, der) =
            ((key.serialize_pem() + &certificate.pem()).into_bytes(), certificate.der().to_vec());
        // One entry with an alias, a date, a key of 44 bytes and a chain. Then the checksum.
        let head =
            b"\xfe\xed\xfe\xed\0\0\0\x02\0\0\0\x01\0\0\0\x01\0\x01a12345678\0\0\0\x32\x30\x30\x30\0\x04\x2c";
        let length = (der.len() as u32).to_be_bytes();
        let jks = [&head[..], &[7; 44], b"\0\0\0\x01\0\x05X.509", &length, &der, &[0; 20]].concat();
        vec![pem, der, jks]
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(256 << 10, 256, input)
    }

    fn longest_input_bytes(&self) -> usize {
        2000
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        let mut certificates = vec![input.to_vec()];
        // PKCS12 comes only from the operator's files, and such a file says itself how long its opening takes.
        if input.first() != Some(&0x30) {
            trail.result(read_keystore(input, None, None));
            certificates
                .extend(trail.result(read_truststore(input, None)).iter().flatten().map(|der| der.to_vec()));
        }
        for certificate in certificates.iter().filter_map(|der| Certificate::parse(der)) {
            trail.accept();
            trail.size(certificate.subject.len());
        }
        trail
    }
}

//! PURE: checks the certificate of a server. Kafka lets a client skip the host name, and rustls has no such switch.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::failure::is_certificate_of_ca;

/// Several certificates of a chain can be out of date.
const MOST_OTHER_DATES: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct Verifier {
    pub roots: Arc<RootCertStore>,
    /// The certificates of the truststore. Empty if the roots are the system's.
    pub trusted: Vec<CertificateDer<'static>>,
    pub checks_host_name: bool,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn verify_at(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all)
        {
            // `openssl req -x509` marks every certificate as a CA. The operator trusts exactly this certificate.
            Err(Error::InvalidCertificate(error))
                if is_certificate_of_ca(&error)
                    && self.trusted.iter().any(|trusted| trusted[..] == own[..]) => {}
            checked => checked?,
        }
        if self.checks_host_name {
            verify_server_name(&parsed, host)?;
        }
        Ok(())
    }
}

/// For an error about the dates: the nearest time at which that certificate is valid.
fn valid_time(error: &Error) -> Option<UnixTime> {
    match error {
        Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => Some(*not_after),
        Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            Some(*not_before)
        }
        _ => None,
    }
}

impl ServerCertVerifier for Verifier {
    /// rustls checks the dates first, so the expired certificate of a stranger would pass for a trusted one. Here an
    /// error about the dates means that nothing else is wrong.
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Err(first) = self.verify_at(own, chain, host, now) else {
            return Ok(ServerCertVerified::assertion());
        };
        let Some(mut then) = valid_time(&first) else { return Err(first) };
        for _ in 0..MOST_OTHER_DATES {
            let Err(error) = self.verify_at(own, chain, host, then) else { return Err(first) };
            then = valid_time(&error).ok_or(error)?;
        }
        Err(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

//! PURE: why a handshake failed, in words that name the cure. No text holds bytes that the peer sent.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError, Error, PeerIncompatible};

pub(super) const VERSION_1_CURE: &str =
    "Issue the certificate again as version 3: give `openssl x509 -req` an -extfile with a subjectAltName";
pub(super) const NOT_TLS: &str = "the peer does not speak TLS. Check the port and security.protocol";
pub(super) const OLD_PROTOCOL: &str =
    "both sides have no version of TLS in common. Allow TLSv1.2 or TLSv1.3 in ssl.enabled.protocols";
pub(super) const EXPIRED: &str = "the peer's certificate has expired. Renew that certificate";
const NO_SUITE: &str = "both sides have no cipher suite in common. Allow a suite with ECDHE and with GCM or CHACHA20; \
                        CBC and the RSA key exchange are not supported";
const WEAK_SIGNATURE: &str = "a signature of the peer is wrong or too weak. Check that the truststore has the right \
                              CA. SHA-1, DSA, P-521 and RSA below 2048 bits are not supported: issue such a \
                              certificate again";

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// Another try fails in the same way.
    #[error("{0}")]
    Refused(String),
    #[error("the connection ended during the TLS handshake: {0}")]
    Io(io::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> HandshakeError {
        refusal(&error).map_or(HandshakeError::Io(error), HandshakeError::Refused)
    }
}

/// `None`: the network failed, and TLS did not. In TLS 1.3 a client learns of a refusal only at its first read.
pub fn refusal(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(explain)
}

/// Whether a handshake of a client has failed although the server has shown a trusted certificate for its name: that
/// certificate is out of date, or the server refuses the client's, which it gets only after its own was accepted.
pub fn is_server_trusted(error: &io::Error) -> bool {
    use CertificateError::{ExpiredContext, NotValidYetContext};
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()),
        Some(
            Error::InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. })
                | Error::AlertReceived(
                    Alert::BadCertificate
                        | Alert::CertificateExpired
                        | Alert::CertificateRequired
                        | Alert::CertificateRevoked
                        | Alert::CertificateUnknown
                        | Alert::DecryptError
                        | Alert::UnknownCA
                        | Alert::UnsupportedCertificate
                )
        )
    )
}

pub(super) fn explain(error: &Error) -> String {
    use PeerIncompatible as Peer;
    match error {
        Error::InvalidCertificate(error) => return explain_certificate(error),
        Error::NoCertificatesPresented => {
            "the peer showed no certificate. Give the peer a keystore whose CA is in the truststore of this side"
        }
        Error::AlertReceived(Alert::ProtocolVersion)
        | Error::PeerIncompatible(
            Peer::ServerDoesNotSupportTls12Or13
            | Peer::ServerTlsVersionIsDisabledByOurConfig
            | Peer::SupportedVersionsExtensionRequired
            | Peer::Tls12NotOffered
            | Peer::Tls12NotOfferedOrEnabled,
        ) => OLD_PROTOCOL,
        Error::PeerIncompatible(Peer::NoSignatureSchemesInCommon) => WEAK_SIGNATURE,
        Error::PeerIncompatible(Peer::NoKxGroupsInCommon) => {
            "both sides have no group for the key exchange in common. Allow X25519, P-256 or P-384 at the peer"
        }
        Error::PeerIncompatible(_) => NO_SUITE,
        Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity) => {
            return format!("the peer ended the TLS handshake. Either the peer wants a certificate, or {NO_SUITE}");
        }
        Error::AlertReceived(alert) => {
            return format!(
                "the peer refused this side with the TLS alert {}. Check that this side has a valid certificate with \
                 the right names, and that the peer trusts its CA",
                alert.as_str().unwrap_or("of an unknown kind")
            );
        }
        Error::InvalidMessage(_) => NOT_TLS,
        Error::UnsupportedNameType => "TLS needs a valid host name or IP address",
        _ => "the peer broke the rules of TLS. The peer's log may say why",
    }
    .to_owned()
}

fn explain_certificate(error: &CertificateError) -> String {
    use CertificateError as E;
    match error {
        E::Expired | E::ExpiredContext { .. } => EXPIRED,
        E::NotValidYet | E::NotValidYetContext { .. } => "the peer's certificate is not valid yet. Check the clocks",
        E::UnknownIssuer => {
            "no trusted CA has signed the peer's certificate, so the peer may be a stranger. Add the peer's CA to the \
             truststore (ssl.truststore.*) only if you have confirmed whose certificate that is"
        }
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            "the host name is not in the subjectAltName of the peer's certificate, and the common name does not \
             count. The peer may be a stranger. If it is not, issue the certificate again with that name, or set \
             ssl.endpoint.identification.algorithm to an empty value"
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "the peer's certificate is not meant for this use. Its extendedKeyUsage needs serverAuth for a server, \
             clientAuth for a client, and both for a node"
        }
        E::BadSignature
        | E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => WEAK_SIGNATURE,
        _ if is_named(error, "UnsupportedCertVersion") => {
            return format!("the peer's certificate has X.509 version 1. {VERSION_1_CURE}");
        }
        _ if is_certificate_of_ca(error) => {
            "the peer shows the certificate of a CA as its own. Issue a certificate with basicConstraints=CA:FALSE"
        }
        _ => "the peer's chain of certificates is not valid. Check the chain with `openssl verify -x509_strict`",
    }
    .to_owned()
}

pub(super) fn is_certificate_of_ca(error: &CertificateError) -> bool {
    is_named(error, "CaUsedAsEndEntity")
}

/// rustls hands some errors of its certificate library on without a type that we could match.
fn is_named(error: &CertificateError, name: &str) -> bool {
    matches!(error, CertificateError::Other(other) if other.to_string() == name)
}

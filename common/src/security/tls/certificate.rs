//! PURE: the names in a certificate.

use std::collections::BTreeSet;

use x509_parser::extensions::GeneralName;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::der;

const URI: &str = "URI:";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The text of Java's `X500Principal.getName()`. ACLs hold this text, so each byte counts.
    pub subject: String,
    /// Seconds since 1970.
    pub not_before: i64,
    pub not_after: i64,
    /// Each name begins with its kind.
    pub(super) alternative_names: BTreeSet<String>,
}

impl Certificate {
    /// Checks no signature.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let extension = parsed.subject_alternative_name().ok()?;
        let names = extension.iter().flat_map(|extension| &extension.value.general_names);
        Some(Certificate {
            subject: distinguished_name(parsed.subject()),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            alternative_names: names.map(alternative_name).collect(),
        })
    }

    pub(super) fn is_valid_at(&self, now: i64) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// Whether less than a tenth of the certificate's time is left.
    pub(super) fn needs_renewal_at(&self, now: i64) -> bool {
        self.not_after - now < (self.not_after - self.not_before) / 10
    }

    pub fn uris(&self) -> impl Iterator<Item = &str> {
        self.alternative_names.iter().filter_map(|name| name.strip_prefix(URI))
    }
}

fn alternative_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::URI(uri) => format!("{URI}{uri}"),
        GeneralName::DNSName(host) => format!("DNS:{}", host.to_ascii_lowercase()),
        other => format!("{other:?}"),
    }
}

fn distinguished_name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> =
        name.iter().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (number, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let tag = (value.class() as u8) << 6
        | u8::from(value.header.is_constructed()) << 5
        | value.tag().0.min(31) as u8;
    match (keyword(&number), text(tag, value.data)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        (keyword, _) => {
            let hex: Vec<String> =
                der::encode(tag, value.data).iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{}", keyword.unwrap_or(&number), hex.concat())
        }
    }
}

fn keyword(number: &str) -> Option<&'static str> {
    Some(match number {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        _ => return None,
    })
}

/// `None`: Java does not show values of this type as text.
fn text(tag: u8, bytes: &[u8]) -> Option<String> {
    match tag {
        // UTF8String.
        0x0c => Some(String::from_utf8_lossy(bytes).into_owned()),
        // PrintableString, T61String, IA5String, GeneralString.
        0x13 | 0x14 | 0x16 | 0x1b => Some(bytes.iter().copied().map(char::from).collect()),
        // BMPString.
        0x1e => {
            let unit = |pair: &[u8]| pair.try_into().map_or(0xfffd, u16::from_be_bytes);
            Some(String::from_utf16_lossy(&bytes.chunks(2).map(unit).collect::<Vec<_>>()))
        }
        _ => None,
    }
}

/// Java escapes more than RFC 2253 asks for: `=` and `#` in every place, and all blanks at both ends.
fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let middle = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::with_capacity(text.len());
    for (place, letter) in text.char_indices() {
        match letter {
            '\0' => escaped.push_str("\\00"),
            _ if "\"#+,;<=>\\".contains(letter) || !middle.contains(&place) => escaped.extend(['\\', letter]),
            _ => escaped.push(letter),
        }
    }
    escaped
}

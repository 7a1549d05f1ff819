//! Checks version 4 of AWS's signature, except for its time and for the hash of the body.

use ring::{digest, hmac};

use super::http::Request;
use super::{KEY_ID, REGION, SECRET};

/// The error is the status and the code that MinIO gives.
pub(super) fn check(request: &Request) -> Result<(), (u16, &'static str)> {
    let field = |name: &str| {
        let value =
            request.header("authorization").split([' ', ',']).find_map(|field| field.strip_prefix(name));
        value.ok_or((403, "AccessDenied"))
    };
    let (key_id, scope) = field("Credential=")?.split_once('/').unwrap_or_default();
    if scope.split('/').nth(1) != Some(REGION) {
        return Err((400, "AuthorizationHeaderMalformed"));
    }
    if key_id != KEY_ID {
        return Err((403, "InvalidAccessKeyId"));
    }
    let signed = field("SignedHeaders=")?;
    let headers = Vec::from_iter(signed.split(';').map(|name| format!("{name}:{}\n", request.header(name))));
    let query =
        Vec::from_iter(request.query.iter().map(|(name, value)| format!("{name}={}", encoded(value))));
    let (query, headers, body_hash) =
        (query.join("&"), headers.concat(), request.header("x-amz-content-sha256"));
    let canonical =
        format!("{}\n{}\n{query}\n{headers}\n{signed}\n{body_hash}", request.method, request.path);
    let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
    let text = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{hash}", request.header("x-amz-date"));
    let signature =
        scope.split('/').chain([text.as_str()]).fold(format!("AWS4{SECRET}").into_bytes(), |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        });
    if hex(&signature) == field("Signature=")? { Ok(()) } else { Err((403, "SignatureDoesNotMatch")) }
}

fn hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat()
}

fn encoded(text: &str) -> String {
    let one = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(one).collect()
}

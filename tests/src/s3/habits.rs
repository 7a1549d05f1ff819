//! How stores and buckets differ. The answers are those of Garage 2.2, and those in Amazon's documentation.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::digest;

use super::http::Request;

#[derive(Clone, Copy, Debug, Default)]
pub struct Habits {
    /// As Garage: in a bulk deletion, a key without an object is an error.
    pub reports_missing_keys: bool,
    /// The status and the code with which the store refuses each bulk deletion.
    pub lacks_bulk_deletion: Option<(u16, &'static str)>,
    /// As Amazon without the permission to list: the GET of a missing object is denied.
    pub hides_missing_keys: bool,
    /// As MinIO with several pools: a creation finds no object, and stores its own later without another look.
    pub creates_in_two_steps: bool,
    /// Of a listing.
    pub ignores_parameter: Option<&'static str>,
    /// As a bucket with Object Lock at Amazon.
    pub demands_checksum: bool,
    /// The bucket's policy denies each PUT that lacks one of these headers and values.
    pub demands_headers: &'static [(&'static str, &'static str)],
}

impl Habits {
    /// A status, a code and a message.
    pub(super) fn refusal_of(&self, request: &Request) -> Option<(u16, &'static str, &'static str)> {
        let is_right = |checksum: &str| {
            checksum == BASE64_STANDARD.encode(digest::digest(&digest::SHA256, &request.body))
        };
        match request.method.as_str() {
            "POST" => self.lacks_bulk_deletion.map(|(status, code)| (status, code, "")),
            "PUT" if self.demands_headers.iter().any(|(name, value)| request.header(name) != *value) => {
                Some((403, "AccessDenied", "Access Denied"))
            }
            "PUT" => match request.header("x-amz-checksum-sha256") {
                "" => self.demands_checksum.then_some((
                    400,
                    "InvalidRequest",
                    "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object \
                     Lock parameters",
                )),
                checksum => (!is_right(checksum)).then_some((400, "BadDigest", "")),
            },
            _ => None,
        }
    }
}

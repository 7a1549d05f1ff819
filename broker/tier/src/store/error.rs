//! PURE: why a call of the store has failed, and what an operator can do about it.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use common::config::remote_store::{
    CHECKSUM, ENCRYPTION, ENDPOINT, Encryption, KEY_ID, KMS_KEY, REGION, SECRET_KEY, TRUSTSTORE, URL,
};
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesText, Event};
use thiserror::Error;

use super::marker::KeyProblem;

const LONGEST_QUOTE: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Put,
    Get,
    List,
    Delete,
}

impl Call {
    pub const ALL: [Call; 4] = [Call::Put, Call::Get, Call::List, Call::Delete];

    /// For a label of a metric.
    pub fn name(self) -> &'static str {
        match self {
            Call::Put => "put",
            Call::Get => "get",
            Call::List => "list",
            Call::Delete => "delete",
        }
    }

    /// As a bucket policy names it.
    pub fn permission(self) -> &'static str {
        match self {
            Call::Put => "s3:PutObject",
            Call::Get => "s3:GetObject",
            Call::List => "s3:ListBucket",
            Call::Delete => "s3:DeleteObject",
        }
    }
}

/// Only `Missing`, `Exists`, `TooShort` and `Damaged` say anything about an object. After another error, a PUT may yet
/// take effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    #[error("the object store is unavailable: {0}. Check the store, the network link and {ENDPOINT}")]
    Unavailable(String),
    #[error("the object store has no object {0}")]
    Missing(String),
    #[error("the object store refuses to replace the object {0}")]
    Exists(String),
    #[error("the object {0} is shorter than it was")]
    TooShort(String),
    /// Only in an encrypted store, whose key is known to be right. The wanted bytes before `position` are sound.
    #[error("the object {object} is damaged: the store's key does not decrypt it")]
    Damaged { object: String, position: u64 },
    #[error(transparent)]
    Key(#[from] KeyProblem),
    #[error("the object store is full ({0}). Make room there, or raise the bucket's quota")]
    BucketFull(Said),
    #[error(
        "the object {0} is archived, so the store refuses to read it. Remove the rule that archives the bucket's \
         objects, and bring them back to a storage class that needs no restore"
    )]
    Archived(String),
    #[error(
        "the object store cannot use the KMS key ({0}). Enable the key, and grant kms:GenerateDataKey and \
         kms:Decrypt for it"
    )]
    KmsKey(Said),
    #[error("the object store has no bucket {0}. Create the bucket, or correct {URL}")]
    NoSuchBucket(String),
    #[error(
        "the object store refuses the credentials ({0}). Check {KEY_ID} and {SECRET_KEY}, or the machine's identity"
    )]
    Credentials(Said),
    #[error("cannot authenticate at the object store: {why}")]
    NoIdentity { why: String, is_passing: bool },
    #[error(
        "the credentials lack the permission {} at the object store ({said}). Grant it for {URL}{}",
        .call.permission(),
        other_cause_of_denial(*.call)
    )]
    Permission { call: Call, said: Said },
    #[error("the bucket demands a checksum with each upload, as Object Lock does. Set {CHECKSUM}=true")]
    NeedsChecksum,
    /// Only `--check` finds this out. To other callers, the store says that a permission is missing.
    #[error(
        "the bucket's policy demands an encryption header with each upload. Set {ENCRYPTION}={}{}",
        .0.name(),
        which_key(*.0)
    )]
    NeedsEncryption(Encryption),
    #[error("the bucket is in another region. Set {REGION} to {}", .0.as_deref().unwrap_or("the bucket's region"))]
    Region(Option<String>),
    #[error(
        "the object store refuses this machine's time. Synchronise the clocks of this machine and of the store"
    )]
    Clock,
    #[error(
        "TLS with the object store failed: {0}. If the store has no TLS, write http:// in {ENDPOINT}. \
         For a private CA, set {TRUSTSTORE}"
    )]
    Tls(String),
    #[error(
        "the object store gave an unexpected answer: {0}. Check that {ENDPOINT} names the store's server"
    )]
    Unexpected(String),
    /// With a code of its own, so the server is a store.
    #[error("the object store refuses the request ({0})")]
    Refused(Said),
    #[error("this cluster only looks into a backup, and changes nothing in the bucket")]
    ReadOnly,
    #[error(
        "the store's directory {path} is unavailable: {why}. Check that its share is mounted and responds"
    )]
    DirectoryUnavailable { path: String, why: String },
    #[error("the store's directory {0} is full. Make room on its disk, or raise the quota")]
    DirectoryFull(String),
    #[error(
        "cannot use {path} in the store's directory: {why}. Check its owner, its permissions and the mount's options"
    )]
    DirectoryPermission { path: String, why: String },
    #[error(
        "Azure refuses the request to {} ({said}). A SAS token needs the permissions to read and list, and for a \
         backup also to create, write and delete",
        .call.name()
    )]
    AzurePermission { call: Call, said: Said },
    #[error(
        "Azure refuses this client ({0}). Check the account's name, its key or the SAS token and its expiry, and the \
         account's firewall"
    )]
    AzureAccess(Said),
    #[error(
        "the Azure account forbids its keys, and the SAS tokens that they sign ({0}). Use a user delegation SAS token, \
         or turn on \"Allow storage account key access\" for the account"
    )]
    AzureKeysForbidden(Said),
}

fn other_cause_of_denial(call: Call) -> String {
    match call {
        Call::Put => format!(
            ". If the bucket's policy demands encryption, set {ENCRYPTION} and {KMS_KEY} to the values that it names"
        ),
        Call::Get | Call::List | Call::Delete => String::new(),
    }
}

fn which_key(encryption: Encryption) -> String {
    match encryption.uses_kms() {
        true => format!(", and name your key in {KMS_KEY}"),
        false => String::new(),
    }
}

/// The store's own words. The rest of its answer can repeat the request, with a session token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    status: u16,
    code: String,
    message: String,
    /// To whom, if the broker uses the identity of its machine.
    identity: Option<Arc<str>>,
}

impl Said {
    fn in_answer(Refusal { status, body, .. }: &Refusal<'_>) -> Said {
        // Azure appends an id and a time, with which each repetition of a refusal would look like a new one.
        let mut message = element(body, "Message");
        message.truncate(message.find("RequestId:").unwrap_or(message.len()));
        Said { status: *status, code: element(body, "Code"), message, identity: None }
    }

    /// `words` are in lower case.
    fn mentions(&self, words: &[&str]) -> bool {
        let message = self.message.to_ascii_lowercase();
        words.iter().any(|word| message.contains(word))
    }
}

impl fmt::Display for Said {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.code.as_str(), self.message.trim_end_matches('.')) {
            ("", _) => write!(formatter, "HTTP status {}", self.status),
            (code, "") => formatter.write_str(code),
            (code, message) => write!(formatter, "{code}: {message}"),
        }?;
        self.identity.as_ref().map_or(Ok(()), |identity| write!(formatter, "; the broker uses {identity}"))
    }
}

/// An answer that refuses a call.
pub struct Refusal<'a> {
    pub call: Call,
    /// `/BUCKET/KEY`.
    pub path: &'a str,
    pub status: u16,
    /// The header `x-amz-bucket-region`.
    pub region: Option<&'a str>,
    pub body: &'a str,
}

impl StoreError {
    /// Whether another try may work although nobody acts.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            StoreError::Unavailable(_)
                | StoreError::NoIdentity { is_passing: true, .. }
                | StoreError::DirectoryUnavailable { .. }
        ) || self.is_full()
    }

    /// The store has answered, and it may be up to the caller to make room.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, StoreError::DirectoryFull(_) | StoreError::BucketFull(_))
    }

    /// Whether a setting of the broker or of the store is wrong. A refused read may concern only some objects: a rule
    /// archives the older ones, and each object keeps the KMS key of its upload.
    pub fn needs_operator(&self) -> bool {
        !self.is_passing()
            && !matches!(self, StoreError::Missing(_) | StoreError::TooShort(_) | StoreError::Damaged { .. })
    }

    /// Adds whose credentials the store has refused.
    pub(super) fn for_identity(mut self, identity: Option<Arc<str>>) -> StoreError {
        if let StoreError::Credentials(said)
        | StoreError::Permission { said, .. }
        | StoreError::KmsKey(said) = &mut self
        {
            said.identity = identity;
        }
        self
    }

    /// S3 can fail after it has sent the status 200, and a proxy can answer with a page of its own. The library takes
    /// any document for an empty listing or for an object, so each must be of the kind that its call expects.
    pub fn of_success(answer: &Refusal<'_>) -> Option<StoreError> {
        let not_understood =
            |what: &str| Some(StoreError::Unexpected(format!("{what}, with HTTP status {}", answer.status)));
        match (answer.call, root_of(answer.body).as_deref()) {
            (_, Some("Error")) => match StoreError::of(answer) {
                // An answer that contradicts itself proves no loss.
                StoreError::Missing(_) | StoreError::TooShort(_) if answer.call == Call::Get => {
                    not_understood("an error in place of the object")
                }
                error => Some(error),
            },
            // Stores differ in the rest of this name.
            (Call::List, Some(root))
                if root.starts_with("List") && contents(answer.body, "Error").next().is_none() =>
            {
                let is_cut_off = element(answer.body, "IsTruncated").trim() == "true"
                    && element(answer.body, "NextContinuationToken").is_empty();
                if is_cut_off {
                    not_understood("a part of a listing without a token for the rest")
                } else {
                    None
                }
            }
            (Call::List, _) => not_understood("no listing"),
            (Call::Delete, Some("DeleteResult")) => StoreError::of_deletions(answer),
            // No object that is read as a whole is markup.
            (Call::Get | Call::Delete, Some(_)) => not_understood("a document of another kind"),
            // The library demands the header ETag of a PUT.
            (Call::Put, _) | (Call::Get | Call::Delete, None) => None,
        }
    }

    /// For each answer of Azure, whose codes differ from those of S3. `None`: the call has worked.
    pub fn of_azure(answer: &Refusal<'_>) -> Option<StoreError> {
        let Refusal { call, status, body, .. } = *answer;
        if (200..300).contains(&status) {
            let is_listing = call == Call::List && root_of(body).as_deref() == Some("EnumerationResults");
            return if is_listing { None } else { StoreError::of_success(answer) };
        }
        let (said, object) = (Said::in_answer(answer), answer.path.trim_start_matches('/').to_owned());
        Some(match (said.code.as_str(), call) {
            ("BlobNotFound", Call::Get | Call::Delete) => StoreError::Missing(object),
            ("BlobAlreadyExists", Call::Put) => StoreError::Exists(object),
            ("InvalidRange", Call::Get) => StoreError::TooShort(object),
            ("BlobArchived", _) => StoreError::Archived(object),
            ("ContainerNotFound", _) => {
                StoreError::NoSuchBucket(object.split('/').next().unwrap_or_default().to_owned())
            }
            ("AuthenticationFailed" | "AuthorizationFailure", _) => StoreError::AzureAccess(said),
            (code, _) if code.starts_with("Authorization") => StoreError::AzurePermission { call, said },
            ("KeyBasedAuthenticationNotPermitted", _) => StoreError::AzureKeysForbidden(said),
            (code, _) if matches!(status, 401 | 403) && !code.is_empty() => StoreError::AzureAccess(said),
            _ => StoreError::of(answer),
        })
    }

    /// A bulk deletion succeeds as a whole, and names each key that has failed. `Missing`: nothing else has failed.
    fn of_deletions(answer: &Refusal<'_>) -> Option<StoreError> {
        let errors =
            contents(answer.body, "Error").map(|body| StoreError::of(&Refusal { body: &body, ..*answer }));
        errors.min_by_key(|error| matches!(error, StoreError::Missing(_)))
    }

    /// A status alone never means that an object is lost: a proxy may answer 404 to everything.
    pub fn of(refusal: &Refusal<'_>) -> StoreError {
        let Refusal { call, status, body, .. } = *refusal;
        let said = Said::in_answer(refusal);
        let region = refusal.region.map_or_else(|| element(body, "Region"), quote);
        let object = refusal.path.trim_start_matches('/');
        match (said.code.as_str(), status) {
            ("NoSuchKey", _) if matches!(call, Call::Get | Call::Delete) => {
                StoreError::Missing(object.to_owned())
            }
            (_, 412) if call == Call::Put => StoreError::Exists(object.to_owned()),
            ("InvalidRange", _) if call == Call::Get => StoreError::TooShort(object.to_owned()),
            ("InvalidObjectState", _) => StoreError::Archived(object.to_owned()),
            ("NoSuchBucket" | "InvalidBucketName", _) => {
                StoreError::NoSuchBucket(object.split('/').next().unwrap_or_default().to_owned())
            }
            ("MissingContentMD5", _) if call == Call::Put => StoreError::NeedsChecksum,
            ("InvalidRequest", _)
                if call == Call::Put && said.mentions(&["content-md5", "x-amz-checksum"]) =>
            {
                StoreError::NeedsChecksum
            }
            ("RequestTimeTooSkewed", _) => StoreError::Clock,
            ("PermanentRedirect" | "InvalidRegion" | "IllegalLocationConstraintException", _) => {
                StoreError::Region(Some(region).filter(|region| !region.is_empty()))
            }
            ("AuthorizationHeaderMalformed", _) if !region.is_empty() => StoreError::Region(Some(region)),
            (
                "InvalidAccessKeyId"
                | "SignatureDoesNotMatch"
                | "AuthorizationHeaderMalformed"
                | "ExpiredToken"
                | "InvalidToken"
                | "InvalidSecurity",
                _,
            )
            | (_, 401) => StoreError::Credentials(said),
            // Garage has one code for wrong credentials and for a missing permission.
            ("AccessDenied", _) if said.mentions(&["invalid signature", "no such key"]) => {
                StoreError::Credentials(said)
            }
            // Only the message tells a permission of KMS from one of the bucket.
            ("AccessDenied", _) if said.mentions(&["kms:", "kms key", "master key"]) => {
                StoreError::KmsKey(said)
            }
            ("AccessDenied" | "AllAccessDisabled", _) => StoreError::Permission { call, said },
            (_, 507) => StoreError::BucketFull(said),
            // The last two: the bytes were damaged on their way.
            (
                "InternalError"
                | "SlowDown"
                | "RequestTimeout"
                | "OperationAborted"
                | "ConditionalRequestConflict"
                | "TemporaryRedirect"
                | "ThrottlingException"
                | "KMS.ThrottlingException"
                | "KMS.KMSInternalException"
                | "KMS.DependencyTimeoutException"
                | "KMS.KeyUnavailableException"
                | "IncompleteBody"
                | "BadDigest"
                | "XAmzContentSHA256Mismatch",
                _,
            )
            | (_, 408 | 429 | 500 | 502..) => StoreError::Unavailable(format!("it answers with {said}")),
            // Amazon writes `KMS.DisabledException`, and MinIO `kms:KeyNotFound`.
            (code, _) if code.to_ascii_lowercase().starts_with("kms") => StoreError::KmsKey(said),
            ("", _) => StoreError::Unexpected(said.to_string()),
            _ => StoreError::Refused(said),
        }
    }
}

/// The name of the first element, without a namespace. `None`: the text is no markup.
fn root_of(text: &str) -> Option<String> {
    let mut reader = Reader::from_str(text);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) | Event::Empty(tag) => return Some(tag.local_name().to_string()),
            Event::Decl(_) | Event::DocType(_) | Event::PI(_) | Event::Comment(_) => {}
            Event::Text(space) if space.trim().is_empty() => {}
            _ => return None,
        }
    }
}

/// The content of each element with this name, up to the first fault of the document.
fn contents<'a>(xml: &'a str, name: &'a str) -> impl Iterator<Item = Cow<'a, str>> {
    let mut reader = Reader::from_str(xml);
    std::iter::from_fn(move || {
        loop {
            match reader.read_event().ok()? {
                Event::Start(tag) if tag.local_name().as_ref() == name => {
                    return Some(reader.read_text(tag.name()).map(BytesText::into_inner).unwrap_or_default());
                }
                Event::Eof => return None,
                _ => {}
            }
        }
    })
}

fn element(xml: &str, name: &str) -> String {
    quote(&unescape(&contents(xml, name).next().unwrap_or_default()).unwrap_or_default())
}

/// Fit for one line of a log or a terminal.
pub(super) fn quote(text: &str) -> String {
    text.chars().filter(|letter| letter.is_ascii_graphic() || *letter == ' ').take(LONGEST_QUOTE).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_judged_by_its_code_and_shows_no_more_than_its_message() {
        let of = |status, code: &str| {
            let body = format!(
                "<Error><Code>{code}</Code><Message>It&#39;s\n so.</Message><Region>eu-west-1</Region>\
                 <CanonicalRequest>canary</CanonicalRequest></Error>"
            );
            StoreError::of(&Refusal { call: Call::Get, path: "/tier/a", status, region: None, body: &body })
        };
        assert_eq!(of(404, "NoSuchKey"), StoreError::Missing("tier/a".to_owned()));
        let body = "<s3:Error xmlns:s3='s3'><s3:Code>Odd</s3:Code><Message lang='en'>a &amp; &lt;b&gt;</Message></s3:Error>";
        let odd =
            StoreError::of(&Refusal { call: Call::Get, path: "/tier/a", status: 400, region: None, body });
        assert!(odd.to_string().contains("(Odd: a & <b>)"), "{odd}");
        assert_eq!(of(404, "NoSuchBucket"), StoreError::NoSuchBucket("tier".to_owned()));
        assert_eq!(of(404, ""), StoreError::Unexpected("HTTP status 404".to_owned()));
        assert_eq!(of(400, "AuthorizationHeaderMalformed"), StoreError::Region(Some("eu-west-1".to_owned())));
        assert_eq!(of(403, "RequestTimeTooSkewed"), StoreError::Clock);
        assert!(of(403, "AccessDenied").to_string().contains("permission s3:GetObject"));
        assert!(
            of(503, "").is_passing() && of(400, "RequestTimeout").is_passing() && !of(501, "").is_passing()
        );
        let refused = of(403, "SignatureDoesNotMatch").to_string();
        assert!(
            refused.contains("credentials (SignatureDoesNotMatch: It's so)") && !refused.contains("canary")
        );
    }

    #[test]
    fn a_refusal_with_a_code_is_not_blamed_on_the_endpoint() {
        for (status, code, words) in [
            (403, "KeyBasedAuthenticationNotPermitted", "user delegation SAS token"),
            (403, "AccountIsDisabled", "Azure refuses this client"),
            (409, "BlobImmutableDueToPolicy", "refuses the request (BlobImmutableDueToPolicy)"),
        ] {
            let body = format!("<Error><Code>{code}</Code></Error>");
            let answer = Refusal { call: Call::Put, path: "/tier/a", status, region: None, body: &body };
            let told = StoreError::of_azure(&answer).unwrap().to_string();
            assert!(told.contains(words) && !told.contains(ENDPOINT), "{told}");
        }
    }

    #[test]
    fn an_answer_of_another_kind_is_no_success() {
        let of = |call, body: &str| {
            StoreError::of_success(&Refusal { call, path: "/tier/a", status: 200, region: None, body })
        };
        let is_unexpected = |call, body: &str| matches!(of(call, body), Some(StoreError::Unexpected(_)));
        for call in Call::ALL {
            let failure =
                "<?xml version=\"1.0\"?>\n \n<Error xmlns=\"s3\"><Code>InternalError</Code></Error>";
            assert!(of(call, failure).is_some_and(|error| error.is_passing()), "{call:?}");
            assert_eq!(is_unexpected(call, "<!DOCTYPE html><html>Sign in</html>"), call != Call::Put);
            assert_eq!(is_unexpected(call, ""), call == Call::List);
        }
        assert!(is_unexpected(Call::Get, "<Error><Code>NoSuchKey</Code></Error>"));
        let listing = |content: &str| format!("<ListBucketResult xmlns=\"s3\">{content}</ListBucketResult>");
        for content in ["<IsTruncated>true</IsTruncated>", "<Error><Code>InternalError</Code></Error>"] {
            assert!(is_unexpected(Call::List, &listing(content)), "{content}");
        }
        for content in ["", "<IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken>"]
        {
            assert_eq!(of(Call::List, &listing(content)), None);
        }
    }

    #[test]
    fn a_missing_key_hides_no_other_failure_of_a_bulk_deletion() {
        let of = |codes: &[&str]| {
            let errors = codes.iter().map(|code| format!("<Error><Code>{code}</Code><Key>a</Key></Error>"));
            let body =
                format!("<DeleteResult><Deleted><Key>b</Key></Deleted>{}", Vec::from_iter(errors).concat());
            let answer =
                Refusal { call: Call::Delete, path: "/tier", status: 200, region: None, body: &body };
            StoreError::of_success(&answer)
        };
        assert_eq!(of(&[]), None);
        assert!(matches!(of(&["NoSuchKey", "NoSuchKey"]), Some(StoreError::Missing(_))));
        assert!(matches!(
            of(&["NoSuchKey", "AccessDenied", "NoSuchKey"]),
            Some(StoreError::Permission { .. })
        ));
    }

    #[test]
    fn an_archived_object_and_a_refused_kms_key_need_the_operator() {
        let of = |status, code: &str, message: &str| {
            let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
            StoreError::of(&Refusal { call: Call::Get, path: "/tier/a", status, region: None, body: &body })
        };
        let archived =
            of(403, "InvalidObjectState", "The operation is not valid for the object's storage class");
        assert!(archived == StoreError::Archived("tier/a".to_owned()) && archived.needs_operator());
        for refused in [
            of(403, "AccessDenied", "User: arn:aws:iam::1:user/a is not authorized to perform: kms:Decrypt"),
            of(400, "KMS.DisabledException", ""),
            of(404, "kms:KeyNotFound", ""),
        ] {
            assert!(matches!(refused, StoreError::KmsKey(_)) && refused.needs_operator(), "{refused}");
        }
        assert!(of(400, "KMS.ThrottlingException", "").is_passing());
    }
}

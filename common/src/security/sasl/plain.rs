//! PURE: the server's side of PLAIN (RFC 4616).

use std::collections::BTreeMap;
use std::fmt;

use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use subtle::ConstantTimeEq;

use super::{Credentials, Identity, Refusal};

/// The users of one listener. Hashes have one length, so the time of a comparison tells nothing about a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PlainUsers(BTreeMap<String, Vec<u8>>);

impl PlainUsers {
    /// From names and passwords.
    pub fn new<'a>(users: impl IntoIterator<Item = (&'a str, &'a str)>) -> PlainUsers {
        PlainUsers(users.into_iter().map(|(name, password)| (name.to_owned(), hashed(password))).collect())
    }

    pub fn is_user(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn check(&self, token: &str) -> Result<Identity, Refusal> {
        let [acts_as, user, password] = token.splitn(4, '\0').collect::<Vec<_>>()[..] else {
            return Err(Refusal::Malformed);
        };
        if user.is_empty() || password.is_empty() {
            return Err(Refusal::Credentials);
        }
        if !acts_as.is_empty() && acts_as != user {
            return Err(Refusal::ActsAsOther);
        }
        self.check_credentials(&Credentials::new(user, password))
    }

    pub fn check_credentials(&self, given: &Credentials) -> Result<Identity, Refusal> {
        let (user, password) = (given.user(), given.password());
        let known = self.0.get(user);
        let is_equal =
            hashed(password).as_slice().ct_eq(known.map_or(&[0; SHA256_OUTPUT_LEN][..], Vec::as_slice));
        if bool::from(is_equal) && known.is_some() {
            Ok(Identity { user: user.to_owned(), expires_ms: None })
        } else {
            Err(Refusal::Credentials)
        }
    }
}

fn hashed(password: &str) -> Vec<u8> {
    digest(&SHA256, password.as_bytes()).as_ref().to_vec()
}

impl fmt::Debug for PlainUsers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

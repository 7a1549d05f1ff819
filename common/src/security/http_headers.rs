//! PURE: the headers of an HTTP request that tell who asks, and from where.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::Secret;
use super::sasl::Credentials;

#[derive(Debug)]
pub enum Authorization {
    /// RFC 7617.
    Basic(Credentials),
    /// RFC 6750.
    Bearer(Secret),
}

impl Authorization {
    pub fn parse(header: &str) -> Option<Authorization> {
        let (scheme, value) = header.trim().split_once(' ')?;
        match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(Authorization::Bearer(Secret::new(value.trim_start()))),
            "basic" => {
                let pair = Zeroizing::new(BASE64_STANDARD.decode(value.trim_start()).ok()?);
                let (user, password) = std::str::from_utf8(&pair).ok()?.split_once(':')?;
                (!user.is_empty() && !password.is_empty())
                    .then(|| Authorization::Basic(Credentials::new(user, password)))
            }
            _ => None,
        }
    }
}

/// The header Host without its port. The port tells nothing, because a tunnel has its own port.
pub fn host_name(header: &str) -> &str {
    let parts = header.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    parts.map_or(header, |(name, _)| name).trim_start_matches('[').trim_end_matches(']')
}

/// Resolves nothing: anybody can point a name of their own at a loopback address.
pub fn is_loopback(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_needs_a_known_scheme_and_all_its_parts() {
        let basic = |pair: &str| Authorization::parse(&format!("bAsic {}", BASE64_STANDARD.encode(pair)));
        assert!(matches!(basic("ann:a:b"), Some(Authorization::Basic(login)) if login.user() == "ann"));
        for pair in ["ann", "ann:", ":secret"] {
            assert!(basic(pair).is_none(), "{pair}");
        }
        for header in ["", "Bearer ", "Basic ?", "Digest YTpi"] {
            assert!(Authorization::parse(header).is_none(), "{header}");
        }
    }
}

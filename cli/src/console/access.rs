//! PURE: which requests the console answers.
//!
//! Any page in the operator's browser can send requests to a local port. So the console checks Host (against a foreign
//! name that points here), Origin and a token in each form (against foreign forms), and a cookie (against other users
//! of the machine).

use common::security::Secret;
use common::security::http_headers::{host_name, is_loopback};

/// What opens a session.
pub enum Key {
    /// Stands in the address that the start prints.
    Token(Secret),
    Password(Secret),
    /// A SCRAM user of the clusters.
    OwnUser,
}

pub struct Access {
    pub key: Key,
    /// The value of the cookie that the token or the shared password gives.
    pub session: Secret,
    /// Names of this console besides those of loopback.
    pub hosts: Vec<String>,
    pub port: u16,
    pub has_tls: bool,
}

impl Access {
    pub fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }

    pub fn check_place(&self, host: Option<&str>, origin: Option<&str>) -> Result<(), &'static str> {
        let host = host.unwrap_or_default();
        let name = host_name(host);
        if !is_loopback(name) && !self.hosts.iter().any(|own| own.eq_ignore_ascii_case(name)) {
            return Err("This console does not answer to that host name. Its flag --host adds a name.");
        }
        if origin.is_some_and(|origin| origin != format!("{}://{host}", self.scheme())) {
            return Err("The request comes from another site.");
        }
        Ok(())
    }

    /// Browsers share cookies between ports, so each console has its own name.
    fn cookie_name(&self) -> String {
        format!("kagami-{}", self.port)
    }

    /// With `Strict`, a link from a wiki would arrive without the session. No GET changes anything.
    pub fn cookie(&self, session: &Secret) -> String {
        let secure = if self.has_tls { "; Secure" } else { "" };
        format!("{}={}; Path=/; HttpOnly; SameSite=Lax{secure}", self.cookie_name(), session.expose())
    }

    /// The values of this console's cookie in a header.
    pub fn cookies(&self, header: Option<&str>) -> Vec<Secret> {
        let pairs = header.unwrap_or_default().split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.filter(|(name, _)| *name == self.cookie_name()).map(|(_, value)| Secret::new(value)).collect()
    }

    pub fn is_token(&self, given: &str) -> bool {
        matches!(&self.key, Key::Token(token) if *token == Secret::new(given))
    }

    pub fn is_password(&self, given: &str) -> bool {
        matches!(&self.key, Key::Password(password) if *password == Secret::new(given))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(key: Key) -> Access {
        Access {
            key,
            session: Secret::new("s"),
            hosts: vec!["ops.example".into()],
            port: 9480,
            has_tls: false,
        }
    }

    #[test]
    fn only_own_names_and_own_pages_pass() {
        let access = access(Key::Token(Secret::new("t")));
        for host in ["localhost:9480", "127.0.0.1:1234", "[::1]:9480", "[::1]", "OPS.example"] {
            assert_eq!(access.check_place(Some(host), Some(&format!("http://{host}"))), Ok(()), "{host}");
        }
        for host in
            ["", "evil.example", "localhost.evil.example:9480", "127.0.0.1.evil.example", "localhost:1@evil"]
        {
            assert!(access.check_place(Some(host), None).is_err(), "{host}");
        }
        for origin in ["", "null", "http://evil.example", "http://localhost:9481", "https://localhost:9480"] {
            assert!(access.check_place(Some("localhost:9480"), Some(origin)).is_err(), "{origin}");
        }
    }

    #[test]
    fn each_secret_opens_only_its_own_door() {
        let access = access(Key::Password(Secret::new("p")));
        assert!(access.is_password("p") && !access.is_password("") && !access.is_token("p"));
        assert_eq!(access.cookies(Some("other=1; kagami-9480=s")), [Secret::new("s")]);
        for cookies in ["", "kagami-9480=", "kagami-9480=f", "kagami-9481=s"] {
            assert!(!access.cookies(Some(cookies)).contains(&access.session), "{cookies}");
        }
    }
}

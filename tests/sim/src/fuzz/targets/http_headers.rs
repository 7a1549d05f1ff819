//! The headers Authorization and Host of an HTTP request.

use common::security::http_headers::{Authorization, host_name, is_loopback};

use crate::fuzz::{Target, Trail, bound};

pub struct HttpHeaders;

impl Target for HttpHeaders {
    fn seeds(&self) -> Vec<Vec<u8>> {
        ["Basic YW5uOnNlY3JldA==", "Bearer a.b.c", "localhost:80", "[::1]:80", "127.0.0.1"]
            .map(Vec::from)
            .into()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(4 << 10, 32, input)
    }

    fn longest_input_bytes(&self) -> usize {
        200
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, text) = (Trail::default(), String::from_utf8_lossy(input));
        if let Some(login) = Authorization::parse(&text) {
            trail.accept();
            match login {
                Authorization::Basic(login) => {
                    assert!(!login.user().is_empty() && !login.user().contains(':'))
                }
                Authorization::Bearer(token) => assert!(!token.expose().is_empty()),
            }
        }
        if is_loopback(host_name(&text)) {
            trail.accept();
            assert!(!is_loopback(host_name(&format!("{text}.example"))), "a foreign name is no loopback");
        }
        trail
    }
}

//! `--since` and `--until` of `kagami revert`.

use cli_support::window_bound::Bound;

use crate::fuzz::{Target, Trail, bound};

pub struct WindowBounds;

impl Target for WindowBounds {
    fn seeds(&self) -> Vec<Vec<u8>> {
        ["2026-01-31T09:00:00+01:00", "1799505073822014", "0:120,1:98"].map(Vec::from).into()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(1 << 16, 64, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        match trail.result(Bound::parse(&String::from_utf8_lossy(input))) {
            Some(Bound::Time(_)) => trail.accept(),
            Some(parsed) => {
                assert_eq!(
                    Bound::parse(&parsed.to_string()),
                    Ok(parsed),
                    "a printed command means another window"
                );
                trail.accept();
            }
            None => {}
        }
        trail
    }
}

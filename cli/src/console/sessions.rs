//! PURE: who is signed in, and for how long. Times count from the start of the console.

use std::time::Duration;

use common::security::Secret;

/// Each session asks its clusters once a second.
const MOST: usize = 16;
/// So one user cannot push all the others out.
const MOST_OF_A_USER: usize = 4;
const LONGEST_IDLE: Duration = Duration::from_secs(30 * 60);
const LONGEST_LIFE: Duration = Duration::from_secs(12 * 3600);

struct Entry<T> {
    cookie: Secret,
    user: String,
    began: Duration,
    used: Duration,
    value: T,
}

pub struct Sessions<T>(Vec<Entry<T>>);

impl<T> Default for Sessions<T> {
    fn default() -> Self {
        Sessions(Vec::new())
    }
}

impl<T> Sessions<T> {
    /// The session that was unused for longest makes room, because a full table must not lock out who is on call.
    pub fn begin(&mut self, cookie: Secret, user: &str, value: T, now: Duration) {
        let has_too_many = self.0.iter().filter(|entry| entry.user == user).count() >= MOST_OF_A_USER;
        if has_too_many || self.0.len() >= MOST {
            let candidates =
                self.0.iter().enumerate().filter(|(_, entry)| !has_too_many || entry.user == user);
            if let Some((index, _)) = candidates.min_by_key(|(_, entry)| entry.used) {
                self.0.remove(index);
            }
        }
        self.0.push(Entry { cookie, user: user.to_owned(), began: now, used: now, value });
    }

    /// Counts as a use.
    pub fn find(&mut self, cookies: &[Secret], now: Duration) -> Option<&T> {
        self.expire(now);
        let entry = self.0.iter_mut().find(|entry| cookies.contains(&entry.cookie))?;
        entry.used = now;
        Some(&entry.value)
    }

    pub fn end(&mut self, cookies: &[Secret]) {
        self.0.retain(|entry| !cookies.contains(&entry.cookie));
    }

    pub fn expire(&mut self, now: Duration) {
        self.0.retain(|entry| now < entry.used + LONGEST_IDLE && now < entry.began + LONGEST_LIFE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_ends_when_it_is_idle_and_at_last_even_in_use() {
        let (mut sessions, minutes) = (Sessions::default(), |count: u64| Duration::from_secs(60 * count));
        for cookie in ["idle", "busy"] {
            sessions.begin(cookie.into(), "alice", (), minutes(0));
        }
        assert!(sessions.find(&["busy".into()], minutes(29)).is_some());
        assert!(sessions.find(&["idle".into()], minutes(30)).is_none());
        let end = (30..1_000).find(|at| sessions.find(&["busy".into()], minutes(*at)).is_none());
        assert_eq!(end, Some(12 * 60));
    }

    #[test]
    fn sessions_are_bounded_and_one_user_pushes_out_only_own_ones() {
        let mut sessions = Sessions::default();
        let mut begin = |user: &str, at: u64| {
            sessions.begin(at.to_string().into(), user, at, Duration::from_secs(at));
            Vec::from_iter(sessions.0.iter().map(|entry| entry.value))
        };
        begin("alice", 0);
        for at in 1..30 {
            begin("bob", at);
        }
        assert_eq!(begin("bob", 30), [0, 27, 28, 29, 30]);
        for at in 31..60 {
            begin(&format!("user-{at}"), at);
        }
        assert_eq!(begin("alice", 60), Vec::from_iter(45..=60));
    }
}

//! Looks up the host names of all outgoing connections (ADR 159).
//!
//! If the first name server is lost, the system asks the next one only after 5 s, and does so at each look-up. That is
//! longer than most callers wait. So a look-up belongs to the process: it runs to its end on a thread of its own, and
//! all callers share it. Each connection asks anew, and falls back on the last address only if the new answer is late
//! or has none. Some systems report a lost name server as "no such name", so that ends an address only after a day.

mod deadline;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

pub use self::deadline::Deadline;
use self::deadline::Waits;
use super::Staggered;
use crate::process::fault;

/// For a name that has no earlier answer.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// A healthy name server answers within this time, so its answer wins over the last one.
const GRACE: Duration = Duration::from_millis(500);
/// After a slow look-up. A name server that has returned still wins, and a lost one holds up no election.
const SHORT_GRACE: Duration = Duration::from_millis(50);
/// For so long an address outlives the answer "no such name".
const KEPT_WHILE_MISSING: Duration = Duration::from_secs(24 * 3_600);
/// A name has at most one thread, so this limits the threads too.
const MOST_NAMES: usize = 1_024;
const MOST_ADDRESSES: usize = 64;
const LONGEST_NAME_BYTES: usize = 255;
/// If a name has several addresses, each address gets this lead. RFC 8305 advises this value.
const LEAD: Duration = Duration::from_millis(250);

static RESOLVER: LazyLock<Resolver> = LazyLock::new(|| Resolver::new(Box::new(ask_system)));

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum LookUpError {
    #[error("the look-up of the host name found no such name")]
    NoSuchName,
    #[error("the look-up of the host name got no answer ({0})")]
    Unanswered(String),
}

/// The ports are 0.
type Answer = Result<Vec<SocketAddr>, LookUpError>;
type Ask = dyn Fn(&str) -> Answer + Send + Sync;

/// The end of a look-up.
#[derive(Clone)]
struct Outcome {
    fresh: Answer,
    /// The fresh answer, or the address that outlives it.
    remembered: Answer,
}

#[derive(Clone, Default)]
struct Memory {
    last: Option<Answer>,
    /// The first and the last "no such name" since the last address.
    missing: Option<(Instant, Instant)>,
}

impl Memory {
    /// People move traffic by DNS, so a fresh address wins at once. Returns what is remembered now.
    fn note(&mut self, fresh: Answer, now: Instant) -> Answer {
        let keeps_address = match &fresh {
            Ok(_) => {
                self.missing = None;
                false
            }
            Err(LookUpError::Unanswered(_)) => true,
            Err(LookUpError::NoSuchName) => {
                // A connection can last for weeks, so an answer from long ago may belong to an earlier outage.
                let recent = self.missing.filter(|(_, last)| now - *last < KEPT_WHILE_MISSING);
                let first = recent.map_or(now, |(first, _)| first);
                self.missing = Some((first, now));
                now - first < KEPT_WHILE_MISSING
            }
        };
        let kept = self.last.take().filter(|last| keeps_address && last.is_ok());
        self.last.insert(kept.unwrap_or(fresh)).clone()
    }
}

#[derive(Clone)]
struct Name {
    memory: Memory,
    was_slow: bool,
    has_vanished: bool,
    /// Of the newest look-up.
    began: Instant,
    running: Option<watch::Receiver<Option<Outcome>>>,
}

struct Resolver {
    ask: Box<Ask>,
    names: Mutex<BTreeMap<String, Name>>,
    waits: Waits,
}

/// The addresses of `host:port`. The look-up goes on if the caller gives up, so the next try gains from it.
pub async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    addresses_of(address, true).await
}

/// Never uses an earlier answer. It is for a caller that concludes from an address that a node is dead.
pub async fn look_up_anew(address: &str) -> io::Result<Vec<SocketAddr>> {
    addresses_of(address, false).await
}

/// The last look-up has said "no such name", and this process goes on with an address that no other one can learn.
/// Where a lost name server reads as "no such name", that answer is slow.
pub fn has_vanished(host: &str) -> bool {
    RESOLVER.names.lock().get(host).is_some_and(|name| name.has_vanished)
}

async fn addresses_of(address: &str, uses_memory: bool) -> io::Result<Vec<SocketAddr>> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::other("the address is not of the form host:port"))?;
    let host = host.trim_matches(['[', ']']);
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let mut found = RESOLVER.find(host, uses_memory).await.map_err(io::Error::other)?;
    found.iter_mut().for_each(|one| one.set_port(port));
    Ok(found)
}

/// To `host:port`. The caller limits the time.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    connect_to_any(look_up(address).await?, LEAD * 4).await
}

/// After `latest` all addresses are tried at once. The caller limits the time.
pub(crate) async fn connect_to_any(addresses: Vec<SocketAddr>, latest: Duration) -> io::Result<TcpStream> {
    let mut tries = Staggered::new(LEAD, latest);
    for address in addresses {
        tries.push(TcpStream::connect(address));
    }
    let stream = tries.first_success().await.ok_or_else(|| io::Error::other("the name has no address"))??;
    // Requests are small and waited for: Nagle's algorithm would add 40 ms to each.
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl Resolver {
    fn new(ask: Box<Ask>) -> Resolver {
        Resolver { ask, names: Mutex::default(), waits: Waits::default() }
    }

    async fn find(&'static self, host: &str, uses_memory: bool) -> Answer {
        let Name { memory: Memory { last, .. }, was_slow, began, running, .. } = self.begin(host)?;
        let _waiting = last.is_none().then(|| self.waits.begin());
        let last = last.filter(|_| uses_memory);
        let grace = if was_slow { SHORT_GRACE } else { GRACE };
        let patience = if last.is_some() { grace } else { LONGEST_WAIT };
        let fresh = async move {
            let mut running = running?;
            running.wait_for(Option::is_some).await.ok()?.clone()
        };
        match (timeout_at(began + patience, fresh).await.ok().flatten(), last) {
            (Some(outcome), _) if uses_memory => outcome.remembered,
            (Some(outcome), _) => outcome.fresh,
            (None, Some(last)) => last,
            (None, None) => Err(LookUpError::Unanswered(format!("after {} s", began.elapsed().as_secs()))),
        }
    }

    /// Begins a look-up, unless one is running.
    fn begin(&'static self, host: &str) -> Result<Name, LookUpError> {
        if host.len() > LONGEST_NAME_BYTES {
            return Err(LookUpError::NoSuchName);
        }
        let (mut names, began) = (self.names.lock(), Instant::now());
        if names.len() >= MOST_NAMES && !names.contains_key(host) {
            // Names without an address go first, so the names that a source invents displace no real one.
            let idle = names.iter().filter(|(_, name)| name.running.is_none());
            let oldest = idle.min_by_key(|(_, name)| (matches!(name.memory.last, Some(Ok(_))), name.began));
            let too_many = || LookUpError::Unanswered(format!("{MOST_NAMES} other look-ups are running"));
            let oldest = oldest.ok_or_else(too_many)?.0.clone();
            names.remove(&oldest);
        }
        let name = names.entry(host.to_owned()).or_insert(Name {
            memory: Memory::default(),
            was_slow: false,
            has_vanished: false,
            began,
            running: None,
        });
        if name.running.is_none() {
            let ((tell, answer), host) = (watch::channel(None), host.to_owned());
            // Nobody can cancel the system's call. In a runtime's pool it would take the threads of the disks, and
            // delay the end of the process.
            let thread = std::thread::Builder::new().name("look-up".to_owned());
            let started = thread.spawn(move || tell.send_replace(Some(self.run(&host))));
            (name.began, name.running) = (began, started.is_ok().then_some(answer));
        }
        Ok(name.clone())
    }

    fn run(&self, host: &str) -> Outcome {
        let began = Instant::now();
        let fresh = (self.ask)(host);
        let took = began.elapsed();
        let (is_slow, mut was_slow) = (took > GRACE, false);
        let (mut remembered, mut has_vanished) = (fresh.clone(), false);
        if let Some(name) = self.names.lock().get_mut(host) {
            has_vanished = fresh == Err(LookUpError::NoSuchName) && name.memory.missing.is_none();
            remembered = name.memory.note(fresh.clone(), Instant::now());
            name.running = None;
            name.has_vanished = fresh == Err(LookUpError::NoSuchName) && remembered.is_ok() && !is_slow;
            was_slow = std::mem::replace(&mut name.was_slow, is_slow);
        }
        if is_slow && !was_slow {
            tracing::warn!(
                host,
                ?took,
                "the look-up of a host name is slow; check this machine's name servers"
            );
        }
        if has_vanished && remembered.is_ok() {
            tracing::warn!(host, "a host name is no longer found, so its last address is used for 24 hours");
        }
        Outcome { fresh, remembered }
    }
}

fn ask_system(host: &str) -> Answer {
    std::thread::sleep(fault::look_up_delay());
    if fault::are_names_missing() {
        return Err(LookUpError::NoSuchName);
    }
    (host, 0)
        .to_socket_addrs()
        .map(|found| found.take(MOST_ADDRESSES).collect())
        .map_err(|error| judge(&error))
}

/// The standard library keeps only the text of the error. These are EAI_AGAIN and EAI_FAIL in glibc, musl and macOS.
fn judge(error: &io::Error) -> LookUpError {
    let text = error.to_string();
    let is_silent = ["Temporary failure", "Try again", "Non-recoverable"].iter().any(|it| text.contains(it));
    if is_silent || error.raw_os_error().is_some() {
        LookUpError::Unanswered(text)
    } else {
        LookUpError::NoSuchName
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    /// Each look-up hangs until the test sends it an answer.
    fn with_mock() -> (&'static Resolver, Sender<Answer>) {
        let (answers, next) = channel();
        let next = Mutex::new(next);
        let ask = move |_: &str| next.lock().recv().unwrap_or(Err(LookUpError::NoSuchName));
        (Box::leak(Box::new(Resolver::new(Box::new(ask)))), answers)
    }

    fn at(number: u8) -> Answer {
        Ok(vec![SocketAddr::from(([192, 0, 2, number], 0))])
    }

    #[tokio::test]
    async fn the_last_answer_serves_only_until_a_fresh_one_arrives() {
        let (resolver, answers) = with_mock();
        let silence = Err(judge(&io::Error::other("Temporary failure in name resolution")));
        let gone = Err(judge(&io::Error::other("Name or service not known")));
        for (fresh, kept) in [(at(1), at(1)), (silence, at(1)), (at(2), at(2)), (gone, at(2)), (at(3), at(3))]
        {
            let (answered, _) =
                tokio::join!(biased; resolver.find("a", false), async { answers.send(fresh.clone()) });
            assert_eq!(answered, fresh);
            // This look-up hangs, and the next row joins it.
            assert_eq!(resolver.find("a", true).await, kept);
        }
    }

    #[test]
    fn an_address_outlives_no_such_name_by_a_day() {
        let (mut memory, start, gone) = (Memory::default(), Instant::now(), Err(LookUpError::NoSuchName));
        for (hour, fresh, remembered) in [
            (0, gone.clone(), gone.clone()),
            (1, at(1), at(1)),
            // The age of the address does not count, and neither does an outage long ago.
            (100, gone.clone(), at(1)),
            (200, gone.clone(), at(1)),
            (210, at(2), at(2)),
            (220, gone.clone(), at(2)),
            (230, Err(LookUpError::Unanswered(String::new())), at(2)),
            (243, gone.clone(), at(2)),
            (244, gone.clone(), gone.clone()),
            (300, gone.clone(), gone.clone()),
        ] {
            assert_eq!(memory.note(fresh, start + Duration::from_secs(hour * 3_600)), remembered, "{hour}");
        }
    }

    #[tokio::test]
    async fn a_first_look_up_outlives_its_caller_and_uses_up_no_deadline() {
        let ((resolver, answers), short) = (with_mock(), Duration::from_millis(200));
        assert!(tokio::time::timeout(short, resolver.find("a", true)).await.is_err());
        let mut found = std::pin::pin!(resolver.find("a", true));
        assert!(futures::poll!(&mut found).is_pending());
        let deadline = Deadline::of(&resolver.waits, Instant::now() + short);
        assert!(tokio::time::timeout(short * 2, deadline.reached()).await.is_err());
        answers.send(at(1)).unwrap();
        assert_eq!(found.await, at(1), "one answer ends both look-ups");
        assert!(tokio::time::timeout(LONGEST_WAIT, deadline.reached()).await.is_ok());
    }

    #[tokio::test]
    async fn invented_names_fill_no_memory_and_displace_no_real_name() {
        let ask = |host: &str| if host == "real" { at(1) } else { Err(LookUpError::NoSuchName) };
        let resolver: &Resolver = Box::leak(Box::new(Resolver::new(Box::new(ask))));
        assert_eq!(resolver.find("real", true).await, at(1));
        for number in 0..MOST_NAMES {
            assert!(resolver.find(&number.to_string(), true).await.is_err());
        }
        let names = resolver.names.lock();
        assert_eq!((names.len(), names.contains_key("real")), (MOST_NAMES, true));
    }
}

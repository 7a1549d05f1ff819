//! A TCP link that can be broken: in front of one listener, it forwards, slows down, falls silent, resets,
//! or refuses. What `tc netem` would do, without its rights.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::Instant;

const CHUNK_BYTES: usize = 64 << 10;
const FAR_CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_ON_THE_WAY: usize = 1024;
const BACKLOG: u32 = 1024;

/// What a link does to its connections, those that are there and those to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    Open,
    /// Nobody listens: connections are reset, new ones refused.
    Refused,
    /// A router that is gone: connections are taken, nothing goes through, nothing is said.
    Silent,
    /// Silent for the connections of one process, and open for all other connections.
    SilentFor {
        pid: u32,
    },
    /// The same for three processes, such as all brokers of a cluster.
    SilentForThree {
        pids: [u32; 3],
    },
    /// A load balancer that has lost its state: silent for the older connections, and open for new ones.
    SilentBefore {
        time: Instant,
    },
    /// What is asked arrives, no answer comes back.
    NoAnswers,
    /// What is asked does not arrive; what was answered before comes back.
    NoRequests,
    /// Each chunk waits, and follows the last one at this rate at most.
    Slow {
        delay: Duration,
        bytes_per_second: u32,
    },
    /// A long line: everything arrives so much later, in each direction, and much is on its way at once.
    Distant {
        delay: Duration,
    },
}

impl Link {
    fn forwards(self, direction: Direction) -> bool {
        match self {
            Link::Open | Link::SilentFor { .. } | Link::Slow { .. } | Link::Distant { .. } => true,
            Link::SilentForThree { .. } | Link::SilentBefore { .. } => true,
            Link::Refused | Link::Silent => false,
            Link::NoAnswers => direction == Direction::Request,
            Link::NoRequests => direction == Direction::Answer,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Request,
    Answer,
}

/// Ends with all its connections when dropped.
pub struct Proxy {
    address: String,
    link: Arc<watch::Sender<Link>>,
    task: tokio::task::JoinHandle<()>,
}

impl Proxy {
    /// Listens on `address` for connections to `target`.
    pub async fn start(address: &str, target: &str) -> Result<Proxy> {
        let (link, watching) = watch::channel(Link::Open);
        let listener = listen(address)?;
        let task = tokio::spawn(serve(listener, address.to_owned(), target.to_owned(), watching));
        Ok(Proxy { address: address.to_owned(), link: Arc::new(link), task })
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn set(&self, link: Link) {
        self.link.send_replace(link);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn listen(address: &str) -> Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address.to_socket_addrs()?.next().with_context(|| address.to_owned())?)?;
    Ok(socket.listen(BACKLOG)?)
}

async fn serve(listener: TcpListener, address: String, target: String, mut link: watch::Receiver<Link>) {
    let mut listener = Some(listener);
    let mut connections = JoinSet::new();
    loop {
        let now = *link.borrow_and_update();
        if now == Link::Refused {
            listener = None;
            connections.abort_all();
        } else if listener.is_none() {
            // The address may still be held by a connection that is just ending.
            listener = listen(&address).ok();
            if listener.is_none() {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
        }
        while connections.try_join_next().is_some() {}
        tokio::select! {
            changed = link.changed() => if changed.is_err() { return },
            accepted = accept(listener.as_ref()) => if let Some(client) = accepted {
                connections.spawn(connect_unless_silenced(client, target.clone(), link.clone()));
            }
        }
    }
}

async fn accept(listener: Option<&TcpListener>) -> Option<TcpStream> {
    match listener {
        Some(listener) => listener.accept().await.ok().map(|(stream, _)| stream),
        None => std::future::pending().await,
    }
}

/// While the link is silent for the client's process, nothing drives the connection. So its bytes are late, not lost.
async fn connect_unless_silenced(client: TcpStream, target: String, mut link: watch::Receiver<Link>) {
    let (Ok(from), Ok(to)) = (client.peer_addr(), client.local_addr()) else { return };
    let mut connection = pin!(connect(client, target, link.clone()));
    let opened = Instant::now();
    let mut is_silent = is_silenced(&mut link, from, to, opened).await;
    loop {
        let changed = async {
            link.changed().await.ok()?;
            Some(is_silenced(&mut link, from, to, opened).await)
        };
        tokio::select! {
            biased;
            verdict = changed => match verdict {
                Some(verdict) => is_silent = verdict,
                None => return,
            },
            () = &mut connection, if !is_silent => return,
        }
    }
}

async fn is_silenced(
    link: &mut watch::Receiver<Link>,
    from: SocketAddr,
    to: SocketAddr,
    opened: Instant,
) -> bool {
    let now = *link.borrow_and_update();
    let pids = match now {
        Link::SilentBefore { time } => return opened < time,
        Link::SilentFor { pid } => vec![pid],
        Link::SilentForThree { pids } => pids.to_vec(),
        _ => return false,
    };
    let is_theirs = move || pids.into_iter().any(|pid| has_socket(pid, from, to) == Some(true));
    spawn_blocking(is_theirs).await.unwrap_or(false)
}

/// All processes connect from the same address, so only the kernel knows whose socket this is. `None`: the kernel does
/// not tell, for example because the socket or the process has gone.
fn has_socket(pid: u32, from: SocketAddr, to: SocketAddr) -> Option<bool> {
    Some(connections(pid, to)?.contains(&listed(from)?))
}

/// An address as the kernel lists it.
fn listed(address: SocketAddr) -> Option<String> {
    match address {
        SocketAddr::V4(it) => Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(it.ip().octets()), it.port())),
        SocketAddr::V6(_) => None,
    }
}

/// The near ends of the connections that a process has to an address. `None`: the kernel does not tell.
pub fn connections(pid: u32, to: SocketAddr) -> Option<BTreeSet<String>> {
    let (to, sockets) = (listed(to)?, fs::read_to_string("/proc/net/tcp").ok()?);
    let files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let open: BTreeSet<_> = files
        .filter_map(|file| fs::read_link(file.path()).ok()?.into_os_string().into_string().ok())
        .collect();
    let near_end = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let name = format!("socket:[{}]", fields.get(9)?);
        (fields[2] == to && open.contains(&name)).then(|| fields[1].to_owned())
    };
    Some(sockets.lines().filter_map(near_end).collect())
}

async fn connect(client: TcpStream, target: String, link: watch::Receiver<Link>) {
    let mut watching = link.clone();
    // A silent link does not even reach the other side.
    if watching.wait_for(|link| link.forwards(Direction::Request)).await.is_err() {
        return;
    }
    let Ok(server) = TcpStream::connect(&target).await else { return reset(client) };
    // A link must not hold small writes back: both ends send them at once.
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let (client_read, client_write) = client.into_split();
    let (server_read, server_write) = server.into_split();
    let requests = pump(client_read, server_write, Direction::Request, link.clone());
    let answers = pump(server_read, client_write, Direction::Answer, link);
    tokio::join!(requests, answers);
}

fn reset(stream: TcpStream) {
    // As the listener's own kernel would answer.
    let _ = stream.set_zero_linger();
}

async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    direction: Direction,
    mut link: watch::Receiver<Link>,
) {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        if link.wait_for(|link| link.forwards(direction)).await.is_err() {
            return;
        }
        let count = tokio::select! {
            changed = link.changed() => match changed {
                Ok(()) => continue,
                Err(_) => return,
            },
            read = from.read(&mut buffer) => read.unwrap_or(0),
        };
        if count == 0 {
            let _ = to.shutdown().await;
            return;
        }
        let now = *link.borrow();
        if let Link::Distant { delay } = now {
            if carry_far(&buffer[..count], &mut from, &mut to, delay, &mut link).await {
                continue;
            }
            return;
        }
        if let Link::Slow { delay, bytes_per_second } = now {
            let transfer = Duration::from_secs_f64(count as f64 / f64::from(bytes_per_second.max(1)));
            tokio::select! {
                () = tokio::time::sleep(delay + transfer) => {}
                // Healed: what waits goes through at once.
                _ = link.wait_for(|link| *link != now) => {}
            }
        }
        // What was read while the link fell silent is late, not lost, as with TCP.
        if link.wait_for(|link| link.forwards(direction)).await.is_err() {
            return;
        }
        if to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

/// Carries `first` and all that follows, until the link changes; what is on its way then still arrives. False: the
/// connection has ended.
async fn carry_far(
    first: &[u8],
    from: &mut OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    delay: Duration,
    link: &mut watch::Receiver<Link>,
) -> bool {
    let (depart, mut arriving) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_ON_THE_WAY);
    let read = async move {
        let mut chunk = first.to_vec();
        loop {
            if depart.send((Instant::now() + delay, chunk)).await.is_err() {
                return false;
            }
            chunk = Vec::with_capacity(FAR_CHUNK_BYTES);
            let count = tokio::select! {
                changed = link.changed() => return changed.is_ok(),
                read = from.read_buf(&mut chunk) => read.unwrap_or(0),
            };
            if count == 0 {
                return false;
            }
        }
    };
    let write = async {
        while let Some((due, chunk)) = arriving.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&chunk).await.is_err() {
                return false;
            }
        }
        true
    };
    let (goes_on, written) = tokio::join!(read, write);
    if !goes_on {
        let _ = to.shutdown().await;
    }
    goes_on && written
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::ports::cluster_host;

    const SHORT: Duration = Duration::from_millis(150);
    const LONG: Duration = Duration::from_secs(10);

    /// Answers each byte with itself.
    async fn echo(address: &str) -> Result<()> {
        let listener = TcpListener::bind(address).await?;
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.split();
                    let _ = tokio::io::copy(&mut read, &mut write).await;
                });
            }
        });
        Ok(())
    }

    async fn ask(stream: &mut TcpStream, byte: u8) -> std::io::Result<u8> {
        stream.write_all(&[byte]).await?;
        stream.read_u8().await
    }

    #[tokio::test]
    async fn a_link_falls_silent_for_one_process() -> Result<()> {
        let host = cluster_host();
        let (front, back) = (format!("{host}:7001"), format!("{host}:7002"));
        echo(&back).await?;
        let proxy = Proxy::start(&front, &back).await?;
        proxy.set(Link::SilentFor { pid: std::process::id() });
        let mut stream = TcpStream::connect(&front).await?;
        assert!(timeout(SHORT, ask(&mut stream, 1)).await.is_err());
        proxy.set(Link::SilentFor { pid: std::os::unix::process::parent_id() });
        assert_eq!(timeout(LONG, stream.read_u8()).await??, 1);
        Ok(())
    }

    #[tokio::test]
    async fn a_link_falls_silent_slows_down_refuses_and_heals() -> Result<()> {
        let host = cluster_host();
        let (front, back) = (format!("{host}:7001"), format!("{host}:7002"));
        echo(&back).await?;
        let proxy = Proxy::start(&front, &back).await?;
        let mut stream = TcpStream::connect(proxy.address()).await?;
        assert_eq!(ask(&mut stream, 1).await?, 1);

        for silent in [Link::Silent, Link::NoAnswers, Link::NoRequests] {
            proxy.set(silent);
            assert!(timeout(SHORT, ask(&mut stream, 2)).await.is_err(), "{silent:?} lets an answer through");
            proxy.set(Link::Open);
            assert_eq!(timeout(LONG, stream.read_u8()).await??, 2, "{silent:?} lost what was sent");
        }

        proxy.set(Link::Slow { delay: SHORT, bytes_per_second: 1_000 });
        let begin = Instant::now();
        assert_eq!(ask(&mut stream, 3).await?, 3);
        assert!(begin.elapsed() >= 2 * SHORT);

        // A long line delays each byte, not each after the other.
        proxy.set(Link::Distant { delay: SHORT });
        assert_eq!(ask(&mut stream, 6).await?, 6);
        let begin = Instant::now();
        let (many, mut answer) = (vec![7; 4 << 20], vec![0; 4 << 20]);
        let (mut read, mut write) = stream.split();
        let (written, heard) = tokio::join!(write.write_all(&many), read.read_exact(&mut answer));
        written?;
        heard?;
        assert_eq!(answer, many);
        assert!((2 * SHORT..20 * SHORT).contains(&begin.elapsed()), "{:?}", begin.elapsed());

        proxy.set(Link::Refused);
        assert!(timeout(LONG, ask(&mut stream, 4)).await?.is_err());
        let refused = async {
            while TcpStream::connect(&front).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(LONG, refused).await?;

        proxy.set(Link::Open);
        let healed = async {
            loop {
                if let Ok(mut stream) = TcpStream::connect(&front).await
                    && matches!(ask(&mut stream, 5).await, Ok(5))
                {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(LONG, healed).await?;
        Ok(())
    }
}

//! A listener with TLS and a login, and with small limits.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Instant, SystemTime};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::config::Properties;
use crate::security::Settings;
use crate::security::authority::{Authority, Holder};
use crate::security::tls::{TlsContext, TlsSettings};

const NEVER: Duration = Duration::from_secs(3600);
const PATIENCE: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(200);

/// The first request is the login. Every request gets these chunks.
struct Answers(Vec<Chunk>);

impl Handler for Answers {
    type Connection = AtomicBool;

    fn connected(&self, _: ConnectionInfo) -> AtomicBool {
        AtomicBool::new(false)
    }

    fn is_logged_in(&self, logged_in: &AtomicBool) -> bool {
        logged_in.load(Ordering::Relaxed)
    }

    fn handle(&self, logged_in: &Arc<AtomicBool>, _: Frame) -> impl Future<Output = Reply> + Send + 'static {
        logged_in.store(true, Ordering::Relaxed);
        std::future::ready(Reply::Send(self.0.clone()))
    }
}

fn context(authority: &Authority, holder: &Holder) -> TlsContext {
    let issued = authority.issue(holder).unwrap();
    let properties = Properties::from_iter([
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &issued.key),
        ("ssl.keystore.certificate.chain", &issued.certificate),
        ("ssl.truststore.certificates", authority.certificate()),
        ("ssl.client.auth", "required"),
    ]);
    TlsContext::server(TlsSettings::read(&Settings::bare(&properties)).unwrap()).unwrap()
}

async fn listen(entrance: Entrance, before_login: LoginLimits, answer: Vec<Chunk>) -> SocketAddr {
    let listener = bind("127.0.0.1", 0).await.unwrap();
    let (address, limits) = (listener.local_addr().unwrap(), Limits { before_login, ..Limits::default() });
    tokio::spawn(serve(listener, entrance, Arc::new(Answers(answer)), limits, CancellationToken::new()));
    address
}

struct Server {
    address: SocketAddr,
    authority: Authority,
    client: TlsContext,
}

impl Server {
    async fn start(limits: LoginLimits, answer: Vec<Chunk>) -> Server {
        let authority = Authority::create("test", 1).unwrap();
        let tls = Some(context(&authority, &Holder::server("server", &["server"])));
        let entrance = Entrance { protocol: SecurityProtocol::SaslSsl, tls, ..Entrance::plaintext("TEST") };
        let client = context(&authority, &Holder::client("client"));
        Server { address: listen(entrance, limits, answer).await, authority, client }
    }

    async fn handshake(&self) -> Option<Stream> {
        let socket = TcpStream::connect(self.address).await.unwrap();
        timeout(PATIENCE, self.client.connect("server", socket)).await.unwrap().ok()
    }

    async fn login(&self) -> Option<Stream> {
        let mut stream = self.handshake().await?;
        ask(&mut stream).await.map(|_| stream)
    }
}

async fn plain(address: SocketAddr) -> Stream {
    Stream::Plain(TcpStream::connect(address).await.unwrap())
}

async fn ask(stream: &mut Stream) -> Option<Vec<u8>> {
    stream.write_all(&[&[0, 0, 0, 16][..], &[0; 16]].concat()).await.ok()?;
    let mut answer = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut answer).await.ok().map(|_| answer)
}

async fn assert_closed_without_alert(mut stream: Stream) {
    assert!(timeout(PATIENCE, stream.read_u8()).await.unwrap().is_err());
}

#[tokio::test]
async fn bytes_and_file_ranges_of_all_sizes_reach_a_slow_reader_in_order() {
    let content: Bytes = (0..4 << 20).map(|place: u32| (place % 251) as u8).collect();
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&content).unwrap();
    let (file, mut chunks, mut expected) = (Arc::new(file), Vec::new(), Vec::new());
    for length in [0, 1, 16_384, 131_071, 0, 131_072, 131_073, 4_000_000, 5, 0] {
        chunks.extend([
            content.slice(..length).into(),
            Chunk::File { file: file.clone(), position: 7, length },
        ]);
        expected.extend([&content[..length], &content[7..7 + length]]);
    }
    let mut stream = Server::start(LoginLimits::default(), chunks).await.handshake().await.unwrap();
    assert!(ask(&mut stream).await == Some(expected.concat()));

    let beyond_the_end = vec![Chunk::File { file, position: 4 << 20, length: 1 }];
    assert!(Server::start(LoginLimits::default(), beyond_the_end).await.login().await.is_none());
}

#[tokio::test]
async fn threat_silent_and_trickling_connections_lose_their_places_to_new_clients() {
    let limits = LoginLimits { connections: 1, timeout: NEVER, silence: SHORT, ..LoginLimits::default() };
    let server = Server::start(limits, Vec::new()).await;
    let mut member = server.login().await.unwrap();
    let began = Instant::now();
    let (without_login, silent) = (server.handshake().await.unwrap(), plain(server.address).await);
    let mut trickling = plain(server.address).await;
    let trickle = tokio::spawn(async move {
        let mut bytes = [0x16, 3, 1, 0x3f, 0].into_iter();
        while trickling.write_u8(bytes.next().unwrap_or(9)).await.is_ok() {
            sleep(SHORT / 10).await;
        }
    });
    server.login().await.unwrap();
    assert!(began.elapsed() >= 3 * SHORT, "each stranger has its time");
    assert_closed_without_alert(without_login).await;
    assert_closed_without_alert(silent).await;
    timeout(PATIENCE, trickle).await.unwrap().unwrap();
    ask(&mut member).await.unwrap();
}

#[tokio::test]
async fn threat_silent_connections_end_when_the_time_for_the_login_is_over() {
    let limits = LoginLimits { connections: 9, timeout: 5 * SHORT, silence: NEVER, ..LoginLimits::default() };
    let server = Server::start(limits, Vec::new()).await;
    // On a busy machine an honest client can be too slow as well.
    let mut members = Vec::new();
    for _ in 0..10 {
        members.extend(server.login().await);
    }
    for stranger in [server.handshake().await, Some(plain(server.address).await)].into_iter().flatten() {
        assert_closed_without_alert(stranger).await;
    }
    ask(&mut members[0]).await.unwrap();
}

#[tokio::test]
async fn an_unfinished_handshake_counts_against_the_memory_of_the_lobby() {
    let limits = LoginLimits { timeout: NEVER, silence: NEVER, large_bytes: 0, ..LoginLimits::default() };
    let server = Server::start(limits, Vec::new()).await;
    let mut large = plain(server.address).await;
    // The greater part of a record of 16,128 bytes.
    large.write_all(&[&[0x16, 3, 1, 0x3f, 0][..], &[9; 12_000]].concat()).await.unwrap();
    assert_closed_without_alert(large).await;
    server.login().await.unwrap();
}

#[tokio::test]
async fn resumed_sessions_do_not_outlive_the_certificate() {
    let mut server = Server::start(LoginLimits::default(), Vec::new()).await;
    let not_after = SystemTime::now() + Duration::from_secs(1);
    server.client = context(&server.authority, &Holder { not_after, ..Holder::client("client") });
    while server.login().await.is_some() {
        assert!(SystemTime::now() < not_after + PATIENCE);
        sleep(SHORT).await;
    }
    assert!(SystemTime::now() > not_after);
}

#[tokio::test]
async fn a_listener_keeps_its_rate_and_the_limit_of_one_address() {
    let (mut entrance, began) = (Entrance::plaintext("TEST"), Instant::now());
    (entrance.connections.per_second, entrance.connections.per_ip) = (10, 0);
    entrance.connections.per_ip_overrides.insert([127, 0, 0, 1].into(), 13);
    let (address, mut open) = (listen(entrance, LoginLimits::default(), Vec::new()).await, Vec::new());
    for count in 1..=14 {
        let mut stream = plain(address).await;
        assert_eq!(ask(&mut stream).await.is_some(), count <= 13);
        open.push(stream);
    }
    assert!(began.elapsed() >= SHORT);
}

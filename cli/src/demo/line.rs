//! A network link that a demo can cut. It fails for clients and mirror at once, and no node can say goodbye.

use std::net::SocketAddr;

use cli_support::failure::Failure;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

pub struct Line {
    listener: TcpListener,
    pub address: SocketAddr,
}

impl Line {
    pub async fn open() -> Result<Line, Failure> {
        let failed = |error: std::io::Error| Failure::refused(format!("no free port: {error}"));
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        Ok(Line { address: listener.local_addr().map_err(failed)?, listener })
    }

    /// The setting of a broker that lies behind this line.
    pub fn advertised(&self) -> (String, String) {
        ("advertised.listeners".to_owned(), format!("PLAINTEXT://{}", self.address))
    }

    /// Carries connections to `target` while `work` runs, and then cuts them all. New connections then get no answer,
    /// and are refused once the line is dropped.
    pub async fn carry<T>(&self, target: &str, work: impl Future<Output = T>) -> T {
        let (mut work, mut connections) = (Box::pin(work), FuturesUnordered::new());
        loop {
            tokio::select! {
                result = &mut work => return result,
                Ok((client, _)) = self.listener.accept() => connections.push(forward(client, target)),
                Some(_) = connections.next() => {}
            }
        }
    }
}

async fn forward(mut client: TcpStream, target: &str) -> std::io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}

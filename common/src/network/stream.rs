//! The bytes of one connection, whatever protects them. A new kind of protection is a variant here; nothing else in
//! this module asks which one a connection has.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::tls_stream::TlsStream;
use super::write::{Chunk, write_plain};

/// A user of `AsyncWrite` must flush: TLS keeps the bytes that the socket does not take at once.
#[derive(Debug)]
pub enum Stream {
    /// File ranges go from the page cache to the socket without a copy.
    Plain(TcpStream),
    Tls(TlsStream),
}

impl Stream {
    /// Writes all chunks in order. Fails when the peer takes nothing for `stall_timeout`. After an error the stream
    /// has sent a part of an answer, so it must be closed.
    pub async fn write_chunks(&mut self, chunks: &mut [Chunk], stall_timeout: Duration) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => write_plain(socket, chunks, stall_timeout).await,
            Stream::Tls(stream) => stream.write_chunks(chunks, stall_timeout).await,
        }
    }

    /// For addresses and options only.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream.socket(),
        }
    }

    /// The peer's own certificate in DER form. The handshake has checked its chain.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.peer_chain().first().map(|certificate| &certificate[..])
    }

    /// The certificates that the peer has shown. The peer's own certificate comes first.
    pub(super) fn peer_chain(&self) -> &[CertificateDer<'static>] {
        let Stream::Tls(stream) = self else { return &[] };
        stream.0.get_ref().1.peer_certificates().unwrap_or_default()
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        let writer: &mut (dyn AsyncWrite + Unpin) = match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => &mut *stream.0,
        };
        Pin::new(writer)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Stream::Tls(stream) => match Pin::new(&mut *stream.0).poll_read(context, buffer) {
                // Many clients send no close_notify. Every frame has its length, so the reader still sees a cut.
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    Poll::Ready(Ok(()))
                }
                other => other,
            },
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_shutdown(context)
    }
}

//! A connection under TLS. The task of the connection encrypts: a pool of threads would only add copies.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;

use super::lobby;
use super::write::Chunk;

/// One system call moves this much: eight full records. A piece and its encrypted copy fit into a core's cache.
const PIECE_BYTES: usize = 128 << 10;

thread_local! {
    /// In use only within one poll, so all connections of a thread share the buffer.
    static PIECE: RefCell<Vec<u8>> = RefCell::new(vec![0; PIECE_BYTES]);
}

#[derive(Debug)]
pub struct TlsStream(pub(super) Box<tokio_rustls::TlsStream<ReadAhead>>);

impl TlsStream {
    pub(crate) fn new(mut stream: tokio_rustls::TlsStream<ReadAhead>) -> TlsStream {
        if let tokio_rustls::TlsStream::Server(server) = &mut stream {
            server.get_mut().1.set_buffer_limit(Some(PIECE_BYTES));
        }
        TlsStream(Box::new(stream))
    }

    /// Whether the handshake continued an earlier session, without a look at the certificates.
    pub fn is_resumed(&self) -> bool {
        self.0.get_ref().1.handshake_kind() == Some(rustls::HandshakeKind::Resumed)
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.0.get_ref().0.socket
    }

    /// Small chunks and ranges of files share their records and their system calls.
    pub(super) async fn write_chunks(
        &mut self,
        chunks: &mut [Chunk],
        stall_timeout: Duration,
    ) -> io::Result<()> {
        let mut rest = skip(chunks, 0);
        while !rest.is_empty() {
            let piece = async {
                let taken = poll_fn(|context| self.poll_write_piece(context, rest)).await?;
                // After the flush rustls has room for a whole piece, so no range of a file is read twice.
                self.0.flush().await.map(|()| taken)
            };
            let taken = tokio::time::timeout(stall_timeout, piece).await??;
            if taken == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            rest = skip(rest, taken);
        }
        Ok(())
    }

    fn poll_write_piece(&mut self, context: &mut Context<'_>, chunks: &[Chunk]) -> Poll<io::Result<usize>> {
        let stream = Pin::new(&mut *self.0);
        if let Some(Chunk::Bytes(bytes)) = chunks.first()
            && let Some(piece) = bytes.get(..PIECE_BYTES)
        {
            return stream.poll_write(context, piece);
        }
        PIECE.with_borrow_mut(|piece| match gather(chunks, piece) {
            Ok(length) => stream.poll_write(context, &piece[..length]),
            Err(error) => Poll::Ready(Err(error)),
        })
    }
}

impl Drop for TlsStream {
    /// Sends close_notify if the socket has room. Without that message, clients on OpenSSL log an error.
    fn drop(&mut self) {
        let _ = Pin::new(&mut *self.0).poll_shutdown(&mut Context::from_waker(Waker::noop()));
    }
}

/// Fills the piece from the first chunks. Returns the number of bytes.
fn gather(chunks: &[Chunk], piece: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    for chunk in chunks {
        let length = chunk.len().min(piece.len() - filled);
        let target = &mut piece[filled..filled + length];
        match chunk {
            Chunk::Bytes(bytes) => target.copy_from_slice(&bytes[..length]),
            Chunk::File { file, position, .. } => file.read_exact_at(target, *position)?,
        }
        filled += length;
        if filled == piece.len() {
            break;
        }
    }
    Ok(filled)
}

/// What is left after `count` bytes. The first chunk of the result is not empty.
fn skip(chunks: &mut [Chunk], mut count: usize) -> &mut [Chunk] {
    let mut done = 0;
    while let Some(left) = chunks.get(done).and_then(|chunk| count.checked_sub(chunk.len())) {
        (done, count) = (done + 1, left);
    }
    match chunks.get_mut(done) {
        Some(Chunk::Bytes(bytes)) => bytes.advance(count),
        Some(Chunk::File { position, length, .. }) => {
            (*position, *length) = (*position + count as u64, *length - count)
        }
        None => {}
    }
    &mut chunks[done..]
}

/// The socket under rustls. rustls asks for 4 to 18 KiB at a time, which would cost a large request many system calls.
/// This socket holds a buffer only while bytes flow.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    socket: TcpStream,
    ahead: BytesMut,
    /// The last read got all that it asked for.
    flowing: bool,
}

impl ReadAhead {
    pub(crate) fn new(socket: TcpStream) -> ReadAhead {
        ReadAhead { socket, ahead: BytesMut::new(), flowing: false }
    }

    pub(crate) fn into_socket(self) -> TcpStream {
        self.socket
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.ahead.is_empty() && this.flowing {
            let mut ahead = BytesMut::with_capacity(PIECE_BYTES);
            ready!(pin!(this.socket.read_buf(&mut ahead)).poll(context))?;
            lobby::note_bytes(ahead.len());
            this.ahead = ahead;
        } else if this.ahead.is_empty() {
            let room = buffer.remaining();
            ready!(Pin::new(&mut this.socket).poll_read(context, buffer))?;
            lobby::note_bytes(room - buffer.remaining());
        }
        let length = this.ahead.len().min(buffer.remaining());
        buffer.put_slice(&this.ahead[..length]);
        this.ahead.advance(length);
        if this.ahead.is_empty() {
            this.ahead = BytesMut::new();
        }
        this.flowing = buffer.remaining() == 0;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

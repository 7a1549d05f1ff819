//! A connection that this node can close, for example when its broker is unregistered. tonic cannot close a single one.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use prometheus_client::metrics::gauge::Gauge;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::network::Stream;

pub struct Link {
    stream: Stream,
    /// Read already, and not given to the reader yet.
    first_byte: Option<u8>,
    ends: Vec<BoxFuture<'static, ()>>,
    has_ended: bool,
    counted_in: Option<Gauge>,
}

impl Link {
    /// The gauge counts the link as long as the link lives.
    pub(super) fn new(stream: Stream, counted_in: Option<Gauge>) -> Link {
        if let Some(gauge) = &counted_in {
            gauge.inc();
        }
        Link { stream, first_byte: None, ends: Vec::new(), has_ended: false, counted_in }
    }

    /// When the event has come, all reads and writes fail.
    pub fn end_when(&mut self, event: BoxFuture<'static, ()>) {
        self.ends.push(event);
    }

    pub(super) async fn await_first_byte(&mut self) -> io::Result<()> {
        self.first_byte = Some(self.stream.read_u8().await?);
        Ok(())
    }

    fn open_stream(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut Stream>> {
        self.has_ended = self.has_ended || self.ends.iter_mut().any(|end| end.as_mut().poll(cx).is_ready());
        if self.has_ended {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(Pin::new(&mut self.stream))
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(gauge) = &self.counted_in {
            gauge.dec();
        }
    }
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(byte) = self.first_byte.take_if(|_| buffer.remaining() > 0) {
            buffer.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        self.open_stream(cx)?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Link {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.open_stream(cx)?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.open_stream(cx)?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open_stream(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open_stream(cx)?.poll_shutdown(cx)
    }
}

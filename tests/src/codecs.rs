//! Batches in each codec.

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use protocol::record_batch::{Compression, HEADER_BYTES, set_compression};

/// A batch with its records compressed, as clients do it.
pub fn compressed(plain: &[u8], codec: Compression) -> Result<Bytes> {
    let body = &plain[HEADER_BYTES..];
    let body = match codec {
        Compression::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            std::io::Write::write_all(&mut encoder, body)?;
            encoder.finish()?
        }
        Compression::Zstd => zstd::bulk::compress(body, 3)?,
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            std::io::Write::write_all(&mut encoder, body)?;
            encoder.finish()?
        }
        Compression::Snappy => snap::raw::Encoder::new().compress_vec(body)?,
        Compression::None => body.to_vec(),
    };
    let mut batch = BytesMut::from(&plain[..HEADER_BYTES]);
    batch.extend_from_slice(&body);
    set_compression(&mut batch, codec);
    Ok(batch.freeze())
}

//! Decompression of batch bodies as a stream under a budget, and compression for the cleaner. What a
//! batch claims about its size is never believed: memory follows the bytes that really come out, and those
//! are counted.
//!
//! Kafka stores a batch as it came if its own decoders can read the records, and they overlook more than the libraries
//! here do. So each decoder below overlooks the same (ADR 156).

use std::borrow::Cow;
use std::io::{self, Read, Write as _};

use common::config::topic::StoredCompression;
use protocol::record_batch::Compression;

/// No batch may unpack to more, whatever its topic's config says. A mirror stores the batches of its source without
/// unpacking them, so each reader of a stored batch needs this limit too.
pub const UNPACKED_CEILING_BYTES: usize = 256 << 20;
const FIRST_ROOM_BYTES: usize = 4096;

/// snappy-java's stream header: magic, version, compatible version.
const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const XERIAL_HEADER_BYTES: usize = 16;
const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Snappy's densest element copies 64 bytes for 3, so no honest block claims more.
const SNAPPY_MAX_RATIO: usize = 24;
/// Windows of up to 128 MiB, what zstd's own highest level writes. Memory is touched only as it fills.
const ZSTD_MAX_WINDOW_LOG: u32 = 27;
/// The defaults of Kafka's producer.
const ZSTD_LEVEL: i32 = 3;
const GZIP_DEFAULT_LEVEL: i32 = -1;
const SNAPPY_BLOCK_BYTES: usize = 32 * 1024;

/// The uncompressed bytes of `body`.
pub(crate) fn decompressor<'a>(compression: Compression, body: &'a [u8]) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match compression {
        Compression::None => Box::new(body),
        Compression::Gzip => Box::new(GzipReader::new(body)?),
        Compression::Snappy => Box::new(SnappyReader::new(body)),
        Compression::Lz4 => Box::new(Lz4Reader(lz4_flex::frame::FrameDecoder::new(lz4_blocks(body)?))),
        Compression::Zstd => {
            let mut decoder = zstd::stream::read::Decoder::with_buffer(zstd_frames(body))?;
            decoder.window_log_max(ZSTD_MAX_WINDOW_LOG)?;
            Box::new(decoder)
        }
    })
}

/// All uncompressed bytes of `body`; an error if they are more than `most_bytes`.
pub fn unpacked(compression: Compression, body: &[u8], most_bytes: usize) -> io::Result<Cow<'_, [u8]>> {
    if compression == Compression::None {
        return Ok(Cow::Borrowed(body));
    }
    let mut bytes = Vec::new();
    unpack_into(compression, body, most_bytes, &mut bytes)?;
    Ok(Cow::Owned(bytes))
}

/// Replaces the content of `bytes`. Its capacity does not grow beyond `most_bytes`.
pub(crate) fn unpack_into(
    compression: Compression,
    body: &[u8],
    most_bytes: usize,
    bytes: &mut Vec<u8>,
) -> io::Result<()> {
    bytes.clear();
    let mut reader = decompressor(compression, body)?;
    let mut next = [0];
    while reader.read(&mut next)? > 0 {
        extend_within(bytes, &next, most_bytes)?;
        let room = bytes.capacity().min(most_bytes) - bytes.len();
        if reader.by_ref().take(room as u64).read_to_end(bytes)? < room {
            break;
        }
    }
    Ok(())
}

/// Appends `more`, unless `bytes` would then hold more than `most_bytes`. A `Vec` by itself would double its capacity
/// beyond that limit, and would end the process if the memory is refused.
pub(crate) fn extend_within(bytes: &mut Vec<u8>, more: &[u8], most_bytes: usize) -> io::Result<()> {
    let needed = bytes.len() + more.len();
    if needed > most_bytes {
        return Err(io::Error::other(format!("it unpacks to more than {most_bytes} bytes")));
    }
    if needed > bytes.capacity() {
        let capacity = needed.next_power_of_two().max(FIRST_ROOM_BYTES).min(most_bytes);
        bytes.try_reserve_exact(capacity - bytes.len())?;
    }
    bytes.extend_from_slice(more);
    Ok(())
}

/// The frame without its end mark, so that the decoder compares neither the size nor the checksum of the content.
/// Kafka compares neither, and ignores what follows the frame. But its consumers would fail without an end mark.
fn lz4_blocks(body: &[u8]) -> io::Result<&[u8]> {
    const BLOCK_CHECKSUM: u8 = 0x10;
    const CONTENT_SIZE: u8 = 0x08;
    const CONTENT_CHECKSUM: u8 = 0x04;
    const DICTIONARY_ID: u8 = 0x01;
    let cut_off = || io::Error::new(io::ErrorKind::UnexpectedEof, "lz4 frame without an end");
    if !body.starts_with(&LZ4_MAGIC) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "no lz4 frame"));
    }
    let flags = *body.get(4).ok_or_else(cut_off)?;
    let has = |flag: u8, bytes: usize| if flags & flag != 0 { bytes } else { 0 };
    // Magic, flags, block descriptor, optional fields, header checksum.
    let mut position = 7 + has(CONTENT_SIZE, 8) + has(DICTIONARY_ID, 4);
    loop {
        let size = body.get(position..).and_then(|rest| rest.first_chunk::<4>()).ok_or_else(cut_off)?;
        // The top bit tells that the block is not compressed.
        let size = (u32::from_le_bytes(*size) & 0x7fff_ffff) as usize;
        if size == 0 {
            let end = position + 4 + has(CONTENT_CHECKSUM, 4);
            return if end <= body.len() { Ok(&body[..position]) } else { Err(cut_off()) };
        }
        position = position.checked_add(4 + size + has(BLOCK_CHECKSUM, 4)).ok_or_else(cut_off)?;
    }
}

/// Reads the result of `lz4_blocks`. Each block there is whole, so the decoder can only miss the end mark.
struct Lz4Reader<'a>(lz4_flex::frame::FrameDecoder<&'a [u8]>);

impl Read for Lz4Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self.0.read(out) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read,
        }
    }
}

/// Leaves out a frame that begins after whole frames, but does not end.
fn zstd_frames(body: &[u8]) -> &[u8] {
    let mut end = 0;
    while let Ok(size @ 1..) = zstd::zstd_safe::find_frame_compressed_size(&body[end..]) {
        end += size;
    }
    let begins_a_frame = body[end..].iter().zip(ZSTD_MAGIC).all(|(byte, magic)| *byte == magic);
    if end > 0 && begins_a_frame { &body[..end] } else { body }
}

type GzipMember<'a> = flate2::bufread::GzDecoder<io::Chain<io::Cursor<[u8; 4]>, &'a [u8]>>;

/// One member after the other. The first bytes that begin no member end the stream.
struct GzipReader<'a>(GzipMember<'a>);

impl<'a> GzipReader<'a> {
    fn new(body: &'a [u8]) -> io::Result<GzipReader<'a>> {
        gzip_member(body)
            .map(GzipReader)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no gzip stream"))
    }
}

fn gzip_member(bytes: &[u8]) -> Option<GzipMember<'_>> {
    // A header, an empty block and a trailer.
    const LEAST_BYTES: usize = 20;
    // Java ignores these flags, and the library refuses them.
    const RESERVED_FLAGS: u8 = 0xe0;
    let (start, rest) = bytes.split_first_chunk::<4>().filter(|_| bytes.len() >= LEAST_BYTES)?;
    let start = [start[0], start[1], start[2], start[3] & !RESERVED_FLAGS];
    let member = flate2::bufread::GzDecoder::new(io::Cursor::new(start).chain(rest));
    member.header().is_some().then_some(member)
}

impl Read for GzipReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.0.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            let (_, &rest) = self.0.get_ref().get_ref();
            let Some(next) = gzip_member(rest) else { return Ok(0) };
            self.0 = next;
        }
    }
}

fn after_xerial_header(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(XERIAL_HEADER_BYTES..).filter(|_| bytes.starts_with(&XERIAL_MAGIC))
}

/// Snappy as producers write it: snappy-java's chunks, or one bare block.
struct SnappyReader<'a> {
    rest: &'a [u8],
    framed: bool,
    block: Vec<u8>,
    read: usize,
}

impl<'a> SnappyReader<'a> {
    fn new(body: &'a [u8]) -> SnappyReader<'a> {
        SnappyReader { rest: body, framed: after_xerial_header(body).is_some(), block: Vec::new(), read: 0 }
    }

    /// False at the end.
    fn next_block(&mut self) -> io::Result<bool> {
        let block = if self.framed {
            // snappy-java reads streams that follow each other, and ignores bytes that are too few for a length.
            while let Some(rest) = after_xerial_header(self.rest) {
                self.rest = rest;
            }
            let Some((length, rest)) = self.rest.split_first_chunk::<4>() else { return Ok(false) };
            let length = u32::from_be_bytes(*length) as usize;
            let Some((block, rest)) = rest.split_at_checked(length) else {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "cut-off snappy chunk"));
            };
            self.rest = rest;
            block
        } else if self.rest.is_empty() {
            return Ok(false);
        } else {
            std::mem::take(&mut self.rest)
        };
        let invalid = |error: snap::Error| io::Error::new(io::ErrorKind::InvalidData, error);
        let length = snap::raw::decompress_len(block).map_err(invalid)?;
        if length > block.len().saturating_mul(SNAPPY_MAX_RATIO).min(UNPACKED_CEILING_BYTES) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a snappy block claims an impossible length",
            ));
        }
        self.block.resize(length, 0);
        self.read = 0;
        snap::raw::Decoder::new().decompress(block, &mut self.block).map_err(invalid)?;
        Ok(true)
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.read == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let waiting = &self.block[self.read..];
        let count = waiting.len().min(buffer.len());
        buffer[..count].copy_from_slice(&waiting[..count]);
        self.read += count;
        Ok(count)
    }
}

/// Appends `bytes` to `out`, compressed as Kafka's own clients do by default. For the cleaner, which
/// rewrites batches in the codec they came in.
pub fn compress(compression: Compression, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let level = if compression == Compression::Zstd { ZSTD_LEVEL } else { GZIP_DEFAULT_LEVEL };
    compress_at(StoredCompression { codec: compression, level }, bytes, out)
}

/// Appends `bytes` to `out`, compressed as a topic wants it.
pub(crate) fn compress_at(target: StoredCompression, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    match target.codec {
        Compression::None => out.extend_from_slice(bytes),
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(out, gzip_level(target.level));
            encoder.write_all(bytes)?;
            encoder.finish()?;
        }
        Compression::Snappy => compress_snappy(bytes, out)?,
        Compression::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(out);
            encoder.write_all(bytes)?;
            encoder.finish().map_err(io::Error::other)?;
        }
        Compression::Zstd => {
            let mut encoder = zstd::stream::write::Encoder::new(out, target.level)?;
            encoder.write_all(bytes)?;
            encoder.finish()?;
        }
    }
    Ok(())
}

/// Negative: the library's default.
fn gzip_level(level: i32) -> flate2::Compression {
    u32::try_from(level).map_or_else(|_| flate2::Compression::default(), flate2::Compression::new)
}

/// snappy-java's stream: consumers written in Java understand no other.
fn compress_snappy(bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&XERIAL_MAGIC);
    out.extend_from_slice(&1_u32.to_be_bytes());
    out.extend_from_slice(&1_u32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for chunk in bytes.chunks(SNAPPY_BLOCK_BYTES) {
        let block = encoder.compress_vec(chunk).map_err(io::Error::other)?;
        out.extend_from_slice(&(block.len() as u32).to_be_bytes());
        out.extend_from_slice(&block);
    }
    Ok(())
}

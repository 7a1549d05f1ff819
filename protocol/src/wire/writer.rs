//! Writes primitive types.

use bytes::{BufMut, BytesMut};

use crate::error::EncodeError;

/// Writes one message.
pub(crate) struct Writer<'a> {
    pub out: &'a mut BytesMut,
    pub version: i16,
    pub flexible: bool,
}

impl<'a> Writer<'a> {
    pub fn new(out: &'a mut BytesMut, version: i16, flexible: bool) -> Writer<'a> {
        Writer { out, version, flexible }
    }

    pub fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.out.put_u8((value as u8) | 0x80);
            value >>= 7;
        }
        self.out.put_u8(value as u8);
    }

    fn compact_length(&mut self, length: usize) -> Result<(), EncodeError> {
        let length = u32::try_from(length).ok().filter(|&length| length < u32::MAX);
        self.unsigned_varint(length.ok_or(EncodeError::TooLong(usize::MAX))? + 1);
        Ok(())
    }

    fn plain_length(&mut self, length: usize) -> Result<(), EncodeError> {
        self.out.put_i32(i32::try_from(length).map_err(|_| EncodeError::TooLong(length))?);
        Ok(())
    }

    pub fn nullable_string(&mut self, value: Option<&str>) -> Result<(), EncodeError> {
        match value {
            Some(text) if self.flexible => self.compact_length(text.len())?,
            Some(text) => {
                let length = i16::try_from(text.len()).map_err(|_| EncodeError::TooLong(text.len()))?;
                self.out.put_i16(length);
            }
            None if self.flexible => self.out.put_u8(0),
            None => self.out.put_i16(-1),
        }
        self.out.put_slice(value.unwrap_or_default().as_bytes());
        Ok(())
    }

    pub fn string(&mut self, value: &str) -> Result<(), EncodeError> {
        self.nullable_string(Some(value))
    }

    /// The length in front of bytes that the caller appends, or of an array's elements.
    pub fn length(&mut self, length: usize) -> Result<(), EncodeError> {
        if self.flexible { self.compact_length(length) } else { self.plain_length(length) }
    }

    pub fn null_length(&mut self) {
        if self.flexible {
            self.out.put_u8(0);
        } else {
            self.out.put_i32(-1);
        }
    }

    /// The end of a structure without tagged fields.
    pub fn no_tags(&mut self) {
        if self.flexible {
            self.out.put_u8(0);
        }
    }

    /// One tagged field; their count was written before.
    pub fn tag(
        &mut self,
        tag: u32,
        write: impl FnOnce(&mut Writer<'_>) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.unsigned_varint(tag);
        // The length of most fields takes one byte. Then the content can stay where it is written.
        let length_at = self.out.len();
        self.out.put_u8(0);
        write(&mut Writer::new(self.out, self.version, true))?;
        self.end_tag(length_at)
    }

    fn end_tag(&mut self, length_at: usize) -> Result<(), EncodeError> {
        if let Ok(length @ ..0x80) = u8::try_from(self.out.len() - length_at - 1) {
            self.out[length_at] = length;
            return Ok(());
        }
        let content = self.out[length_at + 1..].to_vec();
        self.out.truncate(length_at);
        self.unsigned_varint(u32::try_from(content.len()).map_err(|_| EncodeError::TooLong(content.len()))?);
        self.out.put_slice(&content);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tagged_field_has_its_length_in_front() {
        let lengths: [(usize, &[u8]); 4] =
            [(0, b"\0"), (127, b"\x7f"), (128, b"\x80\x01"), (300, b"\xac\x02")];
        for (length, encoded) in lengths {
            let (mut out, content) = (BytesMut::from("before"), vec![7; length]);
            let written = Writer::new(&mut out, 0, true).tag(5, |writer| {
                writer.out.put_slice(&content);
                Ok(())
            });
            assert!(written.is_ok());
            assert_eq!(out, [b"before\x05", encoded, &content].concat(), "{length}");
        }
    }
}

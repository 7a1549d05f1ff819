//! PURE: turns the bytes of an old record into the bytes of a record of level 1. Neither layout can change, so later
//! fields and records need nothing here.

use uuid::Uuid;

use self::Shape::{Added, Dropped, Id, List, Number, Optional, ResourceType, Struct, Text};
use crate::ids::{MetadataOffset, TopicId};
use crate::metadata::fields::{FieldError, Reader, Writer};

#[derive(Clone, Copy)]
enum Shape {
    /// Also a bool, and an enum whose places are today's codes.
    Number,
    Text,
    /// Had its length in front.
    Id,
    ResourceType,
    Optional(&'static Shape),
    List(&'static Shape),
    /// Had no length in front.
    Struct(&'static [Shape]),
    /// Only level 1 has this field. It is false, absent or empty.
    Added,
    /// Only the first release had this field.
    Dropped(&'static Shape),
}

const MAYBE: Shape = Optional(&Number);
const BROKERS: Shape = List(&Number);
const NEW_BROKERS: Shape = Optional(&BROKERS);
const DIRECTORIES: Shape = List(&Id);
const ENDPOINTS: Shape = List(&Struct(&[Text, Text, Number, Number]));
const BROKER: Shape =
    Struct(&[Number, Id, ENDPOINTS, Number, Optional(&Text), DIRECTORIES, Added, Number, Number]);
const PARTITION: Shape = Struct(&[
    BROKERS,
    DIRECTORIES,
    BROKERS,
    BROKERS,
    BROKERS,
    BROKERS,
    BROKERS,
    MAYBE,
    Number,
    Number,
    Number,
]);
const PARTITION_CHANGE: Shape = Struct(&[
    Optional(&MAYBE),
    NEW_BROKERS,
    NEW_BROKERS,
    NEW_BROKERS,
    NEW_BROKERS,
    Optional(&DIRECTORIES),
    NEW_BROKERS,
    NEW_BROKERS,
    MAYBE,
    MAYBE,
]);
/// Today the leader always keeps its log after a LOSS, and its followers compare.
const KEEPS_TAIL: Shape = Dropped(&Number);
const CUT: Shape = Struct(&[Number, Number, MAYBE, Number, Number, Number, Id, KEEPS_TAIL, Added]);
const RELEASE: Shape = Struct(&[Number, MAYBE, Text, Number, Number, MAYBE]);
const PARTITION_MIRROR: Shape =
    Struct(&[List(&CUT), Optional(&CUT), Optional(&CUT), Optional(&RELEASE), List(&RELEASE), Added]);

/// The place of the record that [`convert_topic_mirror`] reads.
pub const TOPIC_MIRROR: u64 = 17;

/// `place`: of the record in the old enum.
pub fn convert(place: u64, input: &mut Reader<'_>, out: &mut Writer) -> Result<(), FieldError> {
    // Today's number; `record.rs` has the names of records and fields.
    let (number, fields): (u16, &'static [Shape]) = match place {
        0 => (1, &[Text, Number]),
        1 => (2, &[Number, Id, ENDPOINTS, Optional(&Text), DIRECTORIES, Number, Added]),
        2 => (3, &[Number, Number, MAYBE, MAYBE]),
        3 => (5, &[Number, Number]),
        4 => (6, &[Id, Text]),
        5 => (7, &[Id]),
        6 => (8, &[Id, Number, PARTITION]),
        7 => (9, &[Id, Number, PARTITION_CHANGE]),
        8 => (10, &[Struct(&[ResourceType, Text]), Text, Optional(&Text)]),
        9 => (11, &[Text]),
        10 => (13, &[Text, Text]),
        11 => (14, &[Text, Optional(&Text)]),
        12 => (15, &[Id, Number, Number, MAYBE, Number, Number, Number, Id, KEEPS_TAIL, Added]),
        13 => (17, &[Id, Number, Number, Number, Text, Number]),
        14 => (18, &[Id, Number]),
        15 => (21, &[Number, Number, Number]),
        16 => (1006, &[Dropped(&Id), Number, Number]),
        18 => (1005, &[Id, Number, PARTITION_MIRROR]),
        19 => (1002, &[Struct(&[Text, Number, Optional(&Text)])]),
        20 => (1001, &[Number, BROKER]),
        21 => (4, &[Number, Number, DIRECTORIES]),
        22 => (16, &[Id, Number, Number, Number]),
        _ => return Err(FieldError::Malformed("the first release had no such record")),
    };
    out.raw(&number.to_be_bytes());
    Struct(fields).convert(input, out)
}

/// Gives the topic and the offset of its creation. Writes a record only if the topic has a mirror.
pub fn convert_topic_mirror(
    input: &mut Reader<'_>,
    out: &mut Writer,
) -> Result<(TopicId, MetadataOffset), FieldError> {
    let (topic_id, created_at) = (TopicId(id(input)?), input.field()?);
    if input.field()? {
        out.raw(&1004_u16.to_be_bytes());
        with_length(out, |out| {
            out.field(&topic_id);
            Struct(&[Text, Number, Number, Number, Added, Added]).convert(input, out)
        })?;
    }
    Ok((topic_id, created_at))
}

impl Shape {
    fn convert(self, input: &mut Reader<'_>, out: &mut Writer) -> Result<(), FieldError> {
        match self {
            Number => out.number(input.number()?),
            Text => out.field(&input.field::<String>()?),
            Id => out.field(&id(input)?),
            ResourceType => {
                // Topic, broker, mirror.
                let code = [2, 4, 64].get(usize::from(input.byte()?));
                out.raw(&[*code.ok_or(FieldError::Malformed("the first release had no such resource"))?]);
            }
            Optional(value) => {
                let is_there: bool = input.field()?;
                out.field(&is_there);
                if is_there {
                    value.convert(input, out)?;
                }
            }
            List(element) => {
                let count = input.number()?;
                out.number(count);
                (0..count).try_for_each(|_| element.convert(input, out))?;
            }
            Struct(fields) => {
                with_length(out, |out| fields.iter().try_for_each(|field| field.convert(input, out)))?
            }
            Added => out.raw(&[0]),
            Dropped(value) => value.convert(input, &mut Writer::new(super::LEVEL))?,
        }
        Ok(())
    }
}

fn id(input: &mut Reader<'_>) -> Result<Uuid, FieldError> {
    if input.byte()? == 16 {
        input.field()
    } else {
        Err(FieldError::Malformed("an id does not have 16 bytes"))
    }
}

fn with_length(
    out: &mut Writer,
    fields: impl FnOnce(&mut Writer) -> Result<(), FieldError>,
) -> Result<(), FieldError> {
    let start = out.position();
    out.raw(&[0; 4]);
    fields(out)?;
    let (length, body) = out.since(start).split_at_mut(4);
    length.copy_from_slice(&(body.len() as u32).to_be_bytes());
    Ok(())
}

//! The five requests that brokers send to a share coordinator. They have one shape: a group, its topics, and one
//! question for each partition. The type of the question tells the API.

use std::fmt::Debug;

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::error::{DecodeError, EncodeError};
use crate::share_state::StateBatch;
use crate::wire::{Field, Reader, Writer, structure};

pub type InitializeShareGroupStateRequest = StateRequest<Initialize>;
pub type InitializeShareGroupStateResponse = StateResponse<Initialize>;
pub type ReadShareGroupStateRequest = StateRequest<Read>;
pub type ReadShareGroupStateResponse = StateResponse<Read>;
pub type WriteShareGroupStateRequest = StateRequest<Write>;
pub type WriteShareGroupStateResponse = StateResponse<Write>;
pub type DeleteShareGroupStateRequest = StateRequest<Delete>;
pub type DeleteShareGroupStateResponse = StateResponse<Delete>;
pub type ReadShareGroupStateSummaryRequest = StateRequest<Summarize>;
pub type ReadShareGroupStateSummaryResponse = StateResponse<Summarize>;

/// What a request says about one partition.
pub trait Question: Clone + Send + Sync + 'static {
    type Answer: Answer;

    fn partition(&self) -> i32;
}

/// What a response says about one partition.
pub trait Answer: Clone + Debug + Default + PartialEq + Send + Sync + 'static {
    fn refusal(partition: i32, error_code: i16, error_message: Option<StrBytes>) -> Self;
    fn partition(&self) -> i32;
    fn error(&self) -> (i16, Option<StrBytes>);
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateRequest<Q> {
    pub group_id: StrBytes,
    pub topics: Vec<StateTopic<Q>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateResponse<Q: Question> {
    pub results: Vec<StateTopic<Q::Answer>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct StateTopic<P> {
    pub topic_id: Uuid,
    pub partitions: Vec<P>,
}

structure! {
    pub struct Initialize {
        partition: i32,
        state_epoch: i32,
        /// -1: the partition's leader decides.
        start_offset: i64,
    } tagged {
        /// Ours: a state that exists stays as it is. Then a late copy of the request does no harm.
        12790 => only_if_absent: bool,
    }

    pub struct Read {
        partition: i32,
        leader_epoch: i32,
    }

    pub struct Write {
        partition: i32,
        state_epoch: i32,
        leader_epoch: i32,
        /// -1: unchanged.
        start_offset: i64,
        delivery_complete_count: i32 [since 1] = -1,
        batches: Vec<StateBatch>,
    }

    pub struct Delete {
        partition: i32,
    } tagged {
        /// Ours: a state of a higher epoch stays. Then a late copy of the request does no harm.
        12790 => up_to_state_epoch: i32 = i32::MAX,
    }

    pub struct Summarize {
        partition: i32,
        leader_epoch: i32,
    }

    pub struct Done {
        partition: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
    }

    pub struct WholeState {
        partition: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        state_epoch: i32,
        start_offset: i64,
        batches: Vec<StateBatch>,
    }

    pub struct Summary {
        partition: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 [since 1] = -1,
    }
}

macro_rules! answers {
    ($($answer:ident to $($question:ident)*;)*) => {$(
        impl Answer for $answer {
            // `Done` has no other fields.
            #[allow(clippy::needless_update)]
            fn refusal(partition: i32, error_code: i16, error_message: Option<StrBytes>) -> Self {
                $answer { partition, error_code, error_message, ..Default::default() }
            }

            fn partition(&self) -> i32 {
                self.partition
            }

            fn error(&self) -> (i16, Option<StrBytes>) {
                (self.error_code, self.error_message.clone())
            }
        }

        $(impl Question for $question {
            type Answer = $answer;

            fn partition(&self) -> i32 {
                self.partition
            }
        })*
    )*};
}

answers! {
    Done to Initialize Write Delete;
    WholeState to Read;
    Summary to Summarize;
}

impl<Q: Question> StateRequest<Q> {
    /// A request about one partition.
    pub fn of(group_id: StrBytes, topic_id: Uuid, question: Q) -> StateRequest<Q> {
        StateRequest { group_id, topics: vec![StateTopic { topic_id, partitions: vec![question] }] }
    }

    /// The same error for each partition.
    pub fn refusal(&self, code: i16, why: &Option<StrBytes>) -> StateResponse<Q> {
        let refuse = |question: &Q| Q::Answer::refusal(question.partition(), code, why.clone());
        let results = self.topics.iter().map(|topic| StateTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(refuse).collect(),
        });
        StateResponse { results: results.collect() }
    }
}

impl<Q: Question> StateResponse<Q> {
    pub fn first(&self) -> Option<&Q::Answer> {
        self.results.first()?.partitions.first()
    }
}

/// `structure!` knows no type parameters. All versions of these messages are flexible.
macro_rules! fields {
    ($($name:ident<$parameter:ident> where [$($bounds:tt)*] { $($field:ident)* } $min_bytes:literal;)*) => {$(
        impl<$parameter> Field for $name<$parameter> where $($bounds)* {
            const MIN_BYTES: usize = $min_bytes;

            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                let read = $name { $($field: Field::read(reader)?,)* };
                reader.tags(|_, _| Ok(false))?;
                Ok(read)
            }

            fn write(&self, writer: &mut Writer<'_>) -> Result<(), EncodeError> {
                $(Field::write(&self.$field, writer)?;)*
                writer.unsigned_varint(0);
                Ok(())
            }
        }
    )*};
}

fields! {
    StateRequest<Q> where [Q: Field] { group_id topics } 2;
    StateResponse<Q> where [Q: Question, Q::Answer: Field] { results } 1;
    StateTopic<P> where [P: Field] { topic_id partitions } 17;
}

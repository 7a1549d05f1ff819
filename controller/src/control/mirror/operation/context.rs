//! What each decision about an operation takes and returns.

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation};
use kagami_mirror::reason::Refusal;

use crate::control::mirror::history::Asker;
use crate::control::result::{ControlError, ControllerResult};
use crate::control::settings::ControlSettings;
use crate::control::topic::Randomness;

/// What a decision may use.
pub struct Deciding<'a> {
    pub image: &'a MetadataImage,
    pub settings: &'a ControlSettings,
    pub random: &'a mut dyn Randomness,
    pub wall_ms: i64,
}

pub type Decided = Result<ControllerResult<MirrorOperation>, Refusal>;

/// The history names the client that has started the operation, whoever takes the step.
pub fn asker_of(operation: &MirrorOperation) -> Asker {
    let mut note = operation.note.clone();
    if note.verb.is_empty() {
        note.verb = match operation.kind {
            Kind::SwitchoverSource
            | Kind::SwitchoverCopy
            | Kind::SwitchoverFromKafka
            | Kind::SwitchoverToKafka => "switchover".into(),
            kind => kind.name().into(),
        };
    }
    Asker { principal: operation.principal.clone(), address: operation.address.clone(), note }
}

impl From<ControlError> for Refusal {
    fn from(error: ControlError) -> Refusal {
        Refusal::new(error.code, error.message)
    }
}

//! Sends ControlMirror, which pauses or resumes a mirror, or checks whether a deletion or a drill would be accepted.

use std::time::Duration;

use protocol::mirror::mirror_commands::{Drill, ResumeConsent, action};
use protocol::mirror::{ControlMirrorRequest, ControlMirrorResponse};

use super::history::milliseconds;
use super::{text, was_found};
use crate::failure::Failure;
use crate::session::Session;

pub fn request(mirror: &str, action: i8, length: Option<Duration>) -> ControlMirrorRequest {
    let duration_ms = length.map_or(-1, milliseconds);
    ControlMirrorRequest { mirror_name: text(mirror), action, duration_ms, ..Default::default() }
}

/// Each action may be repeated.
pub async fn send(
    session: &mut Session,
    request: ControlMirrorRequest,
) -> Result<ControlMirrorResponse, Failure> {
    let what = format!("mirror {}", &*request.mirror_name);
    let response = session.change(&what, request).await?.response;
    Failure::check(&what, response.error_code, response.error_message.as_deref())
        .map_err(|failure| failure.with_flags(&session.site().flags()))?;
    Ok(response)
}

/// The controller makes all its checks of a resume, and changes nothing.
pub async fn is_paused(session: &mut Session, mirror: &str) -> Result<bool, Failure> {
    // With this consent, no broker counts the loss.
    let consent = Some(ResumeConsent { delete_older_records: true, shown: None });
    let request =
        ControlMirrorRequest { validate_only: true, consent, ..request(mirror, action::RESUME, None) };
    Ok(send(session, request).await?.changed)
}

/// Gives the refusal that DeleteMirror would give. An old controller would ignore a new flag there, and delete.
/// `false`: there is no such mirror.
pub async fn check_delete(session: &mut Session, mirror: &str) -> Result<bool, Failure> {
    let what = format!("mirror {mirror}");
    let response = session.change(&what, request(mirror, action::CHECK_DELETE, None)).await?.response;
    was_found(&what, response.error_code, response.error_message.as_deref())
}

/// The drill that runs, as the active controller knows it. An error: no drill can begin.
pub async fn check_drill(session: &mut Session, mirror: &str) -> Result<Option<Drill>, Failure> {
    Ok(send(session, request(mirror, action::CHECK_DRILL, None)).await?.drill)
}

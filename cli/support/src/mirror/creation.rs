//! Creates a mirror. A repetition with the same configs succeeds.

use std::collections::BTreeMap;

use common::words;
use protocol::ErrorCode;
use protocol::mirror::CreateMirrorRequest;

use super::wish::Wish;
use crate::admin::configs::{Stored, visible_configs, wire_configs};
use crate::admin::text;
use crate::failure::Failure;
use crate::session::Session;

/// Makes no check. `false`: the mirror was there already, with these configs.
pub async fn create_mirror(
    session: &mut Session,
    mirror: &str,
    configs: &BTreeMap<String, String>,
    purpose: Purpose,
) -> Result<bool, Failure> {
    create(session, &Wish::new(mirror.to_owned(), configs.clone(), None)?, false, purpose).await
}

#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Ordinary,
    /// A failback or a switchover adds the topics next.
    WayBack,
}

pub async fn create(
    session: &mut Session,
    wish: &Wish,
    has_same_login: bool,
    purpose: Purpose,
) -> Result<bool, Failure> {
    let request = CreateMirrorRequest {
        mirror_name: Some(text(&wish.mirror)),
        config: wire_configs(&wish.configs),
        way_back: purpose == Purpose::WayBack,
    };
    let what = format!("mirror {}", wish.mirror);
    let response = session.change(&what, request).await?.response;
    // An earlier try may have created the mirror, and its answer was lost.
    if response.error_code == ErrorCode::MirrorAlreadyExists.code()
        && let Some(stored) = visible_configs(session, &wish.mirror).await?
    {
        return require_same(wish, &stored, has_same_login).map(|()| false);
    }
    Failure::check(&what, response.error_code, response.error_message.as_deref()).map(|()| true)
}

pub fn require_same(wish: &Wish, stored: &Stored, has_same_login: bool) -> Result<(), Failure> {
    let keys = words::some_of(wish.differences(stored, true).into_iter().map(|difference| difference.key));
    let why = match keys.is_empty() {
        true if has_same_login || !wish.has_secrets() => return Ok(()),
        true => "its secrets differ, or could not be compared".to_owned(),
        false => format!("it differs in {keys}"),
    };
    let why = format!("the mirror exists, and {why}. Nothing was changed; use mirror alter");
    Err(Failure::code(&format!("mirror {}", wish.mirror), ErrorCode::MirrorAlreadyExists.code(), Some(&why)))
}

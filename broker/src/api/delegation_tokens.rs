//! The four APIs of delegation tokens (KIP-48). Kagami has no such tokens, and refuses as Kafka does without
//! `delegation.token.secret.key`. A scheduler that asks for a token knows this refusal.

use common::service::{Call, Principal};
use protocol::{ErrorCode, Request, Response, outcome};

pub fn refuse(call: &Call, request: &Request) -> Option<Response> {
    let code = if call.session.caller.principal == Principal::anonymous() {
        ErrorCode::DelegationTokenRequestNotAllowed
    } else {
        ErrorCode::DelegationTokenAuthDisabled
    };
    outcome::refuse(request, call.version(), code, None)
}

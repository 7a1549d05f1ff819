//! What the store does with a request. No key here needs an escape in XML.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use common::network::Stream;
use common::security::tls::TlsContext;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::http::{Answer, Request, decoded};
use super::{BUCKET, Call, Fault, HeldPut, REGION, Shared, State, signature};

/// Of `Habits::creates_in_two_steps`.
const BETWEEN_STEPS: Duration = Duration::from_millis(300);

enum Step {
    StoreLater(String),
    Answer(Answer),
    CutAnswer(Answer),
    AnswerAfter(CancellationToken, Answer),
    CloseAfter(CancellationToken),
    Close,
}

pub(super) async fn serve(state: Shared, socket: TcpStream, tls: Option<TlsContext>) -> Result<()> {
    socket.set_nodelay(true)?;
    let mut stream = BufReader::new(match tls {
        Some(tls) => tls.accept(socket).await?,
        None => Stream::Plain(socket),
    });
    while let Some(mut request) = Request::read_head(&mut stream).await? {
        let (delay, rate) = {
            let state = state.lock();
            (state.delay, state.bytes_per_second)
        };
        request.read_body(&mut stream, rate).await?;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let step = decide(&mut state.lock(), &request);
        match step {
            Step::StoreLater(key) => {
                tokio::time::sleep(BETWEEN_STEPS).await;
                state.lock().store(key, request.body.clone());
                stored().write(&mut stream, rate, false).await?;
            }
            Step::Answer(answer) => answer.write(&mut stream, rate, false).await?,
            Step::CutAnswer(answer) => return answer.write(&mut stream, rate, true).await,
            Step::AnswerAfter(token, answer) => {
                token.cancelled().await;
                answer.write(&mut stream, rate, false).await?;
            }
            Step::CloseAfter(token) => {
                token.cancelled().await;
                break;
            }
            Step::Close => break,
        }
    }
    Ok(())
}

fn decide(state: &mut State, request: &Request) -> Step {
    if let Err((status, code)) = signature::check(request) {
        return Step::Answer(error(status, code));
    }
    let path = decoded(request.path.trim_start_matches('/'));
    let (bucket, key) = path.split_once('/').unwrap_or((path.as_str(), ""));
    if bucket != BUCKET {
        return Step::Answer(error(404, "NoSuchBucket"));
    }
    if let Some((status, code, message)) = state.habits.refusal_of(request) {
        return Step::Answer(xml(
            status,
            format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"),
        ));
    }
    let (call, keys) = match (request.method.as_str(), key) {
        ("GET", "") => (Call::List, request.parameter("prefix").to_owned()),
        ("POST", "") if request.query.contains_key("delete") => {
            (Call::Delete, keys_to_delete(request).join("\n"))
        }
        ("GET", key) => (Call::Get, key.to_owned()),
        ("PUT", key) if !key.is_empty() => (Call::Put, key.to_owned()),
        ("DELETE", key) if !key.is_empty() => (Call::Delete, key.to_owned()),
        _ => return Step::Answer(error(501, "NotImplemented")),
    };
    let rule = state.rules.iter_mut().find(|rule| {
        rule.times > 0 && rule.call.is_none_or(|wanted| wanted == call) && keys.contains(&rule.key_part)
    });
    let fault = rule.map(|rule| {
        rule.times -= 1;
        rule.fault
    });
    state.requests.push((call, keys));
    match (fault, call) {
        (Some(Fault::Deny), Call::Delete) if key.is_empty() => Step::Answer(deletions(request, |key| {
            format!(
                "<Error><Key>{key}</Key><Code>AccessDenied</Code><Message>Access Denied.</Message></Error>"
            )
        })),
        (Some(Fault::Deny), _) => Step::Answer(error(403, "AccessDenied")),
        (Some(Fault::Fail(status, code)), _) => Step::Answer(error(status, code)),
        (Some(Fault::Hang), _) => Step::CloseAfter(state.healed.clone()),
        (Some(Fault::Drop), _) => Step::Close,
        (Some(Fault::CutAnswer), _) => Step::CutAnswer(perform(state, call, key, request)),
        (Some(Fault::Hold), Call::Put) => {
            let (released, is_creation) = (CancellationToken::new(), is_creation(state, request));
            state.held.push(HeldPut {
                key: key.to_owned(),
                bytes: request.body.clone(),
                is_creation,
                released: released.clone(),
            });
            Step::AnswerAfter(released, stored())
        }
        (None, Call::Put) if state.habits.creates_in_two_steps && !state.objects.contains_key(key) => {
            Step::StoreLater(key.to_owned())
        }
        (Some(Fault::Hold) | None, _) => Step::Answer(perform(state, call, key, request)),
    }
}

fn perform(state: &mut State, call: Call, key: &str, request: &Request) -> Answer {
    match call {
        Call::Put if is_creation(state, request) && state.objects.contains_key(key) => {
            error(412, "PreconditionFailed")
        }
        Call::Put => {
            state.store(key.to_owned(), request.body.clone());
            stored()
        }
        Call::Get => match state.objects.get(key) {
            Some(object) => content(&object.bytes, request.header("range")),
            None if state.habits.hides_missing_keys => error(403, "AccessDenied"),
            None => error(404, "NoSuchKey"),
        },
        Call::List => listing(state, request),
        Call::Delete if key.is_empty() => deletions(request, |key| {
            if state.remove(key).is_none() && state.habits.reports_missing_keys {
                return format!(
                    "<Error><Code>NoSuchKey</Code><Key>{key}</Key><Message>Key not found</Message></Error>"
                );
            }
            format!("<Deleted><Key>{key}</Key></Deleted>")
        }),
        // Some stores answer so, where Amazon reports success.
        Call::Delete => match state.remove(key) {
            Some(_) => Answer { status: 204, headers: String::new(), body: Bytes::new() },
            None => error(404, "NoSuchKey"),
        },
    }
}

fn is_creation(state: &State, request: &Request) -> bool {
    request.header("if-none-match") == "*" && !state.ignores_if_none_match
}

fn stored() -> Answer {
    Answer { status: 200, headers: "etag: \"0\"\r\n".to_owned(), body: Bytes::new() }
}

fn xml(status: u16, body: String) -> Answer {
    Answer { status, headers: "content-type: application/xml\r\n".to_owned(), body: body.into() }
}

fn error(status: u16, code: &str) -> Answer {
    xml(status, format!("<Error><Code>{code}</Code><Region>{REGION}</Region></Error>"))
}

fn content(bytes: &Bytes, range: &str) -> Answer {
    let Some((first, last)) = range.strip_prefix("bytes=").and_then(|range| range.split_once('-')) else {
        return Answer { status: 200, headers: String::new(), body: bytes.clone() };
    };
    let size = bytes.len();
    let (start, end) = match (first.parse::<usize>(), last.parse::<usize>()) {
        (Ok(first), last) => (first, last.map_or(size, |last| size.min(last.saturating_add(1)))),
        (Err(_), suffix) => (size.saturating_sub(suffix.unwrap_or(0)), size),
    };
    if start >= end {
        return error(416, "InvalidRange");
    }
    let headers = format!("content-range: bytes {start}-{}/{size}\r\n", end - 1);
    Answer { status: 206, headers, body: bytes.slice(start..end) }
}

/// The token of a page is the last key that the page before has covered.
fn listing(state: &State, request: &Request) -> Answer {
    let parameter =
        |name: &str| if state.habits.ignores_parameter == Some(name) { "" } else { request.parameter(name) };
    let (prefix, delimiter) = (parameter("prefix"), parameter("delimiter"));
    let after = parameter("continuation-token").max(parameter("start-after"));
    let page_keys = state.page_objects.filter(|_| delimiter.is_empty()).or(state.page_keys).unwrap_or(1_000);
    let mut room = request.parameter("max-keys").parse().unwrap_or(usize::MAX).min(page_keys);
    let (mut objects, mut folders, mut token) = (String::new(), String::new(), String::new());
    let mut last_key = after.max(prefix).to_owned();
    while let Some((key, size, modified)) =
        state.entry_after(&last_key).filter(|(key, ..)| key.starts_with(prefix))
    {
        if room == 0 {
            token = format!("<NextContinuationToken>{last_key}</NextContinuationToken>");
            break;
        }
        room -= 1;
        if let Some(at) = key[prefix.len()..].find(delimiter).filter(|_| !delimiter.is_empty()) {
            let folder = &key[..prefix.len() + at + delimiter.len()];
            _ = write!(folders, "<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>");
            // This sorts behind all keys of the folder.
            last_key = format!("{folder}~");
        } else {
            let modified = humantime::format_rfc3339_millis(modified);
            _ = write!(
                objects,
                "<Contents><Key>{key}</Key><LastModified>{modified}</LastModified><Size>{size}</Size></Contents>"
            );
            last_key = key;
        }
    }
    let truncated = format!("<IsTruncated>{}</IsTruncated>", !token.is_empty());
    xml(200, format!("<ListBucketResult>{truncated}{token}{objects}{folders}</ListBucketResult>"))
}

fn keys_to_delete(request: &Request) -> Vec<String> {
    let body = String::from_utf8_lossy(&request.body);
    body.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned())).collect()
}

fn deletions(request: &Request, result_of: impl FnMut(&str) -> String) -> Answer {
    let results: String = keys_to_delete(request).iter().map(String::as_str).map(result_of).collect();
    xml(200, format!("<DeleteResult>{results}</DeleteResult>"))
}

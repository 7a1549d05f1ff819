//! Requests that depend on earlier answers: the life of a group's members, and of a transactional producer. Each server
//! goes through the same script, and the two transcripts are compared afterwards.

mod classic_groups;
mod transactions;

use anyhow::{Context, Result, bail, ensure};
use protocol::{ApiKey, ApiRequest, ErrorCode, Request, Response, decode_response};

use super::all;
use super::fields::{Fields, fields};
use super::server::{PATIENCE, Server, frame};
use crate::eventually::eventually;
use crate::raw::{Answer, RawConnection};

const OK: ErrorCode = ErrorCode::None;
/// The client id of requests that come from no member.
const OBSERVER: &str = "observer";

/// One answer of a transcript.
pub struct Step {
    pub request: &'static str,
    pub case: &'static str,
    pub version: i16,
    pub fields: Fields,
    /// Without it, a wrong script could pass: both servers would refuse each request in the same way.
    pub expected: ErrorCode,
}

impl Step {
    pub fn is_as_expected(&self) -> bool {
        has_outcome(&self.fields, self.expected)
    }
}

/// Whether the first error at any depth of an answer is that one.
fn has_outcome(answer: &Fields, expected: ErrorCode) -> bool {
    let error = answer.iter().find(|(path, value)| path.ends_with("error_code") && *value != "0");
    error.map_or("0", |(_, value)| value.as_str()) == expected.code().to_string()
}

pub async fn transcript(server: &Server) -> Result<Vec<Step>> {
    let mut script = Script { server, round: 0, steps: Vec::new(), generated: Vec::new() };
    let ended = async {
        classic_groups::run(&mut script).await?;
        transactions::run(&mut script).await
    };
    let ended = ended.await;
    // If a script cannot go on, the cause is mostly an earlier answer.
    let surprise = script.steps.iter().find(|step| !step.is_as_expected());
    let surprise =
        surprise.map(|step| format!("{} {}, {}: {:?}", step.request, step.version, step.case, step.fields));
    ended.with_context(|| format!("round {}; the first unexpected answer: {surprise:?}", script.round))?;
    Ok(script.steps)
}

struct Script<'a> {
    server: &'a Server,
    /// Selects the version of each request.
    round: i16,
    steps: Vec<Step>,
    /// The random parts of member ids, in the order in which the server has told them.
    generated: Vec<String>,
}

/// A request whose answer nobody has read yet.
struct Pending {
    connection: RawConnection,
    key: ApiKey,
    version: i16,
}

impl Pending {
    async fn response(mut self) -> Result<Response> {
        match self.connection.answer(PATIENCE).await? {
            Answer::Frame(answer) => Ok(decode_response(self.key, self.version, answer.into())?.1),
            other => bail!("{} {}: {other:?}", self.key.name(), self.version),
        }
    }
}

impl Script<'_> {
    fn version(&self, key: ApiKey) -> i16 {
        // These two have more versions than the requests that they go with.
        let ahead = match key {
            ApiKey::OffsetCommit => 1,
            ApiKey::OffsetFetch => 3,
            _ => 0,
        };
        let spoken = all(key);
        (self.round + ahead).clamp(*spoken.start(), *spoken.end())
    }

    async fn send(&self, client: &str, request: Request) -> Result<Pending> {
        let (key, version) = (request.key(), self.version(request.key()));
        let bytes = frame(&request, version, client)?;
        let mut connection = RawConnection::open(&self.server.address).await?;
        connection.send(&bytes).await;
        Ok(Pending { connection, key, version })
    }

    async fn receive(
        &mut self,
        case: &'static str,
        pending: Pending,
        expected: ErrorCode,
    ) -> Result<Response> {
        let response = pending.response().await.context(case)?;
        self.record(case, response.clone(), expected);
        Ok(response)
    }

    async fn ask(&mut self, case: &'static str, request: Request, expected: ErrorCode) -> Result<()> {
        let pending = self.send(OBSERVER, request).await?;
        self.receive(case, pending, expected).await.map(drop)
    }

    /// Repeats the request until the answer has that outcome. Only the last answer is compared.
    async fn until(&mut self, case: &'static str, request: Request, expected: ErrorCode) -> Result<Response> {
        let (script, request) = (&*self, &request);
        let response = eventually(case, PATIENCE, move || async move {
            let response = script.send(OBSERVER, request.clone()).await?.response().await?;
            ensure!(has_outcome(&fields(&response), expected), "{response:?}");
            Ok(Some(response))
        })
        .await?;
        self.record(case, response.clone(), expected);
        Ok(response)
    }

    fn record(&mut self, case: &'static str, mut response: Response, expected: ErrorCode) {
        // Kafka lists members in the order of a hash table. Each member id begins with the member's name.
        match &mut response {
            Response::JoinGroup(joined) => joined.members.sort_by_key(|member| member.member_id.to_string()),
            Response::DescribeGroups(described) => {
                for group in &mut described.groups {
                    group.members.sort_by_key(|member| member.member_id.to_string());
                }
            }
            _ => {}
        }
        let mut fields = self.server.comparable_fields(fields(&response));
        number_member_ids(&mut fields, &mut self.generated);
        let key = response.key();
        let step = Step { request: key.name(), case, version: self.version(key), fields, expected };
        self.steps.push(step);
    }
}

/// `ann-UUID` becomes `ann-0`. A new id of the same member gets a new number.
fn number_member_ids(answer: &mut Fields, generated: &mut Vec<String>) {
    for (_, value) in answer.iter_mut().filter(|(path, _)| path.ends_with("member_id") || *path == "leader") {
        let Some((name, random)) = value.trim_matches('"').split_once('-') else { continue };
        if !generated.iter().any(|known| known == random) {
            generated.push(random.to_owned());
        }
        let number = generated.iter().take_while(|known| *known != random).count();
        *value = format!("{name}-{number}");
    }
}

fn typed<R: ApiRequest>(response: Response) -> Result<R::Response> {
    R::Response::try_from(response).ok().context("the answer to another request")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(pairs: &[(&str, &str)]) -> Fields {
        pairs.iter().map(|(path, value)| ((*path).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_former_member_id_stays_different_from_the_new_one() {
        let mut told = answer(&[("leader", "\"ann-a-b\""), ("member_id", "\"ann-c-d\""), ("name", "x-y")]);
        number_member_ids(&mut told, &mut vec!["c-d".to_owned()]);
        assert_eq!(told, answer(&[("leader", "ann-1"), ("member_id", "ann-0"), ("name", "x-y")]));
    }

    #[test]
    fn an_error_of_one_element_is_the_outcome() {
        let told = answer(&[("error_code", "0"), ("members[1].error_code", "25")]);
        assert!(has_outcome(&told, ErrorCode::UnknownMemberId));
        assert!(!has_outcome(&told, OK));
    }
}

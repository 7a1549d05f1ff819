//! PURE: whether the leaders have disk space to save the records that a switchover to Kafka truncates when the topics
//! become copies again (ADR 120). Without that space the switchover is refused.

use std::collections::HashSet;

use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::push_plan::{PushAsk, PushQuestion, SalvageQuestion};
use uuid::Uuid;

use super::{Answers, Homeward, Memory, Question, Turn, answer, refusals, require_none};
use crate::operation::kinds;
use crate::operation::salvage_room;
use crate::reason::Refusal;

impl Homeward<'_> {
    /// The leaders read the logs only if they lack the room to save all. `whole`: the topics that are copied whole.
    pub(super) fn lack_of_room(
        &self,
        answers: &Answers,
        memory: &mut Memory,
        whole: &HashSet<Uuid>,
    ) -> Turn<Vec<Refusal>> {
        if self.operation.consent.no_salvage {
            return Ok(Vec::new());
        }
        let request = |compares| {
            let salvage = Some(SalvageQuestion { whole: whole.iter().copied().collect(), compares });
            let push = Some(PushQuestion { ask: PushAsk::Served, force: false, salvage });
            Box::new(PlanMirrorRequest { push, ..self.plan_of(self.topics()) })
        };
        if self.without_room(answer(&answers.room, || Question::Room(request(false)))?)?.is_empty() {
            return Ok(Vec::new());
        }
        let exact = self.without_room(answer(&answers.exact_room, || Question::ExactRoom(request(true)))?);
        if exact.is_err() {
            // After this wait, the push must show again that it is level.
            (memory.awaits_room, memory.mark) = (true, None);
        }
        exact
    }

    fn without_room(&self, plan: &[PlannedTopic]) -> Turn<Vec<Refusal>> {
        require_none(plan.iter().filter_map(|topic| refusals(topic, |_| true)))?;
        Ok(salvage_room::refusals(self.operation.kind, kinds(self.operation), &Vec::from_iter(plan)))
    }
}

//! Each mirror asks its source once a second, over a link that loses, delays and repeats.

use common::metadata::roles::{HeardRole, Role};
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::mirror::history::Asker;
use controller::control::mirror::sides::role::{alter_role, noted};
use controller::control::{ControlError, ControllerResult};
use kagami_mirror::sides::role::exchange::Circumstances;
use kagami_mirror::sides::role::{asking, listener};
use kagami_tests::client::text;
use protocol::mirror::roles::{ListenerState, RoleAction};
use protocol::mirror::{AlterSiteRoleRequest, AlterSiteRoleResponse, ControlMirrorRequest};

use super::oracle::{AT_MOST_ONE, IS_ACCEPTED};
use super::site::NAMES;
use super::{Checked, Mutation, World};

const MOST_LATE: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    Up,
    /// Also delivers messages of earlier episodes.
    Lossy,
    /// Holds each question back.
    Slow,
    Cut,
}

#[derive(Clone)]
pub enum Message {
    /// `asked_on` is `None` if the process that has asked is gone.
    Question {
        from: usize,
        request: AlterSiteRoleRequest,
        asked_on: Option<MetadataImage>,
    },
    Answer {
        to: usize,
        heard: HeardRole,
    },
}

impl World {
    /// One second.
    pub(super) fn round(&mut self) -> Checked {
        self.outcome.simulated_ms += 1_000;
        let (count, first) = (self.sites.len(), self.random.below(self.sites.len()));
        for from in (0..count).map(|step| (first + step) % count) {
            if self.link == Link::Lossy && !self.late.is_empty() && self.random.chance(600) {
                let message = self.late.swap_remove(self.random.below(self.late.len()));
                self.send(message, "late ")?;
            }
            if asking::is_due(&self.sites[from].image, self.sites[from].mirror) {
                self.send(self.question(from, &[]), "")?;
            }
        }
        Ok(())
    }

    pub(super) fn some_rounds(&mut self) -> Checked {
        (0..self.random.below(4)).try_for_each(|_| self.round())
    }

    pub(super) fn set_link(&mut self, link: Link) {
        if self.link != link {
            self.note(|| format!("the link is {link:?}"));
        }
        self.link = link;
    }

    /// An operation asks once more before it adds these topics.
    pub(super) fn ask_before_adding(&mut self, from: usize, joining: &[&str]) -> Checked {
        self.set_link(Link::Up);
        self.send(self.question(from, joining), "")
    }

    /// The connections of a site end with its processes. What it has sent may still arrive.
    pub(super) fn disconnect(&mut self, site: usize) {
        let sites = &self.sites;
        self.late.retain_mut(|message| match message {
            Message::Question { from, asked_on, .. } => {
                if *from == site {
                    *asked_on = None;
                }
                sites[*from].source != site
            }
            Message::Answer { to, .. } => *to != site,
        });
    }

    fn question(&self, from: usize, joining: &[&str]) -> Message {
        let site = &self.sites[from];
        let listeners = std::slice::from_ref(&site.listener);
        let is_listener_open = listener::is_open_for(&site.image, listeners, site.mirror);
        let asker = asking::Asker { address: site.name, is_listener_open, joining };
        let request = asking::request(&site.image, site.mirror, asker);
        Message::Question { from, request, asked_on: Some(site.image.clone()) }
    }

    fn send(&mut self, message: Message, age: &str) -> Checked {
        let (is_held, arrives) = match self.link {
            Link::Up => (false, true),
            Link::Lossy => (self.random.chance(400), self.random.chance(600)),
            Link::Slow => (true, false),
            Link::Cut => (false, false),
        };
        if is_held {
            if self.late.len() == MOST_LATE {
                self.late.swap_remove(self.random.below(MOST_LATE));
            }
            self.late.push(message.clone());
        }
        match message {
            _ if !arrives => Ok(()),
            Message::Question { from, request, asked_on } => self.answer(from, request, asked_on, age),
            Message::Answer { to, heard } => self.hear(to, heard, age),
        }
    }

    pub(super) fn judge(
        &self,
        site: usize,
        request: &AlterSiteRoleRequest,
        is_claimed: bool,
    ) -> Result<ControllerResult<AlterSiteRoleResponse>, ControlError> {
        let circumstances = Circumstances { may: &|_, _| true, is_claimed };
        alter_role(&self.sites[site].image, request, &circumstances, &Asker::default(), 0)
    }

    fn answer(
        &mut self,
        from: usize,
        request: AlterSiteRoleRequest,
        asked_on: Option<MetadataImage>,
        age: &str,
    ) -> Checked {
        let to = self.sites[from].source;
        let is_open = |world: &World| {
            listener::by_role(&world.sites[to].image, &world.sites[to].listener) == ListenerState::Open
        };
        let (request, was_open) = (self.forged_request(to, request), is_open(self));
        let judged = self.judge(to, &request, false);
        let judged = judged.map_err(|error| self.violation(IS_ACCEPTED, &error.to_string()))?;
        self.commit(to, judged.records);
        let (action, generation) = (request.action, request.generation);
        self.step(|| {
            format!("{} gets a {age}{action:?} of generation {generation} from {}", NAMES[to], NAMES[from])
        })?;
        let has_opened = action == RoleAction::Notice && !was_open && is_open(self);
        self.require(!has_opened, AT_MOST_ONE, "a notice has opened a listener")?;
        let Some(image) = asked_on else { return Ok(()) };
        let heard = asking::heard(&image, self.sites[from].mirror, judged.response);
        self.send(Message::Answer { to: from, heard }, "")
    }

    fn hear(&mut self, to: usize, mut heard: HeardRole, age: &str) -> Checked {
        let (role, generation) = (heard.answer.role, heard.answer.generation);
        if self.is(Mutation::CopyIgnoresGeneration) {
            heard.highest_generation = 0;
        }
        let mirror_name = text(self.sites[to].mirror);
        let report = ControlMirrorRequest { mirror_name, heard: Some(heard), ..Default::default() };
        let mut records = noted(&self.sites[to].image, report);
        if self.is(Mutation::RivalOutlivesClaim) && role == Role::Superseded {
            records.retain(|record| !matches!(record, MetadataRecord::SiteRole { .. }));
        }
        if records.is_empty() {
            return Ok(());
        }
        self.commit(to, records);
        self.step(|| format!("{} stores the {age}answer {role:?} of generation {generation}", NAMES[to]))
    }
}

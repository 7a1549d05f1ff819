//! Something answers at the source's address, but all is not well (ADR 161).

use common::client::{ClientError, LoginFailure};
use common::metadata::witness::QUESTION_INTERVAL_MS;
use common::security::sasl::ClientLoginError;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::synchronous::witness::outage::{SourceOutage, lasting_ms};
use kagami_mirror::synchronous::witness::standby::Finding;

use super::super::oracle::{HONEST_STATUS, ONE_SITE_SERVES, PRODUCTION_STAYS};
use super::super::site::Node;
use super::super::{Checked, Mutation, World};

fn foreign_certificate() -> ClientError {
    ClientError::Tls { address: String::new(), reason: String::new(), is_server_trusted: false }
}

impl World {
    /// For longer than a failover takes, each question of the standby ends with this error.
    fn refuse_questions(&mut self, error: &ClientError) -> Checked {
        let is_answer = self.is(Mutation::StrangerIsAnswer)
            || (error.is_sign_of_life() && !self.is(Mutation::RefusedUserIsSilence));
        for _ in 0..self.failover_ms() / QUESTION_INTERVAL_MS + 2 {
            for node in Node::of(self.standby()).into_iter().filter(|_| is_answer) {
                self.take_sign_of_life(node, None);
            }
            self.pass(QUESTION_INTERVAL_MS)?;
        }
        Ok(())
    }

    pub(super) fn stranger_answers(&mut self) -> Checked {
        self.lose_site(self.source);
        self.refuse_questions(&foreign_certificate())?;
        self.expect(ONE_SITE_SERVES, self.has_failed_over())
    }

    pub(super) fn source_has_new_ca(&mut self) -> Checked {
        self.cut_link();
        self.refuse_questions(&foreign_certificate())?;
        self.expect(PRODUCTION_STAYS, !self.has_failed_over())?;
        self.expect_service(self.source, 1_000, ONE_SITE_SERVES)
    }

    /// The source cannot claim, so only its refusals keep the standby from taking over.
    pub(super) fn source_refuses_user(&mut self) -> Checked {
        self.cut_link();
        self.cut_witness(self.source);
        let reason = LoginFailure::Conversation(ClientLoginError::Refused);
        self.refuse_questions(&ClientError::Login { address: String::new(), reason })?;
        self.expect(PRODUCTION_STAYS, !self.has_failed_over())
    }

    pub(super) fn source_loses_witness_and_dies(&mut self) -> Checked {
        self.cut_witness(self.source);
        let (settings, mut outage) = (self.settings(), SourceOutage::default());
        for _ in 0..(lasting_ms(&settings) + self.lift_ms()) / QUESTION_INTERVAL_MS {
            self.pass(QUESTION_INTERVAL_MS)?;
            let broker = &self[self.leader(self.source)];
            let has_trouble =
                broker.image.agreement().is_some_and(|it| !broker.witness.is_reachable(it, broker.clock_ms));
            outage.note_answer("", has_trouble && !self.is(Mutation::SourceOutageIsHidden), self.now_ms);
        }
        self.expect(HONEST_STATUS, outage.is_lasting(&settings, self.now_ms))?;
        if self.is(Mutation::SourceOutageDisarms) {
            self.finding = Some(Finding::Reported(ReasonCode::WitnessUnreachable));
        }
        self.lose_site(self.source);
        self.expect_failover()
    }
}

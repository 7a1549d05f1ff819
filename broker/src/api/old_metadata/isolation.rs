//! PURE: what a broker without an active controller learns from the other brokers. If the whole quorum is down, the
//! brokers must go on serving. So the silence of the controllers alone proves nothing.

use common::ids::MetadataOffset;

/// What another broker has told.
#[derive(Clone, Copy, Debug)]
pub struct Opinion {
    pub offset: MetadataOffset,
    pub lists_this_broker: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    None,
    /// Newer metadata, at this offset, has fenced this broker.
    Fenced(MetadataOffset),
    /// No other broker answers. This broker may be cut off, or may be the only survivor.
    Alone,
}

impl Isolation {
    /// One entry for each broker that was asked. `None`: that broker has not answered.
    pub fn of(own: MetadataOffset, answers: &[Option<Opinion>]) -> Isolation {
        match answers.iter().flatten().find(|other| other.offset > own && !other.lists_this_broker) {
            Some(newer) => Isolation::Fenced(newer.offset),
            None if !answers.is_empty() && answers.iter().all(Option::is_none) => Isolation::Alone,
            None => Isolation::None,
        }
    }

    /// Once the broker has caught up, its own metadata tells whether it is fenced.
    pub fn is_fenced(self, own: MetadataOffset) -> bool {
        matches!(self, Isolation::Fenced(offset) if offset > own)
    }

    /// Consumers can still read from an only survivor. But if producers wait for a failover, they must look elsewhere.
    pub fn sends_clients_away(self, own: MetadataOffset, do_producers_wait: bool) -> bool {
        self.is_fenced(own) || (self == Isolation::Alone && do_producers_wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_metadata_or_waiting_producers_at_a_lonely_broker_send_clients_away() {
        let own = MetadataOffset(10);
        let told =
            |offset, lists_this_broker| Some(Opinion { offset: MetadataOffset(offset), lists_this_broker });
        // Whether clients are sent away, without and with waiting producers.
        for (answers, expected) in [
            (vec![], [false, false]),
            (vec![told(10, true), None], [false, false]),
            (vec![told(11, true)], [false, false]),
            (vec![told(9, false)], [false, false]),
            (vec![None, told(11, false)], [true, true]),
            (vec![None, None], [false, true]),
        ] {
            let isolation = Isolation::of(own, &answers);
            assert_eq!([false, true].map(|wait| isolation.sends_clients_away(own, wait)), expected);
        }
        assert!(!Isolation::of(own, &[told(11, false)]).sends_clients_away(MetadataOffset(11), true));
    }
}

//! PURE: whether a client finds the settings of the source's brokers in this cluster too (ADR 153).
//!
//! One table gives each broker key of Kafka a *class*, which says what a difference means. A key that the table lacks
//! is named, so a difference counts unless the table knows that it is harmless.
//!
//! The mirror's coordinator reads (*surveys*) the settings of one broker of the source, and keeps the *gaps*: the
//! values that a broker of this cluster may lack. When an operator asks whether a failover would work, each broker
//! compares the gaps with its own present settings. So a finding ends with the restart that adds the missing line, also
//! while the source is lost. Each controller does the same for the few keys that it reads.
//!
//! The gaps also hold the configs of the source's groups. The controller copies each change of them, unless an operator
//! has given the group another value in this cluster.

pub mod findings;
pub mod groups;
mod table;
#[cfg(test)]
mod tests;
pub mod values;

/// What a difference in a key means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// No client can fail or get other records because of it.
    Internal,
    /// Each cluster has its own value, which is neither compared nor carried over.
    OfSite,
    /// A broker refuses the requests that are beyond it.
    Limit(Generous),
    /// Clients notice it, but none is refused.
    Behaviour(Generous),
    /// A default for new topics. The mirror sets the source's value on each copy.
    TopicDefault(Generous),
    /// A default for topics that decides which records they delete.
    Retention(Generous),
    /// It can matter to a client, and Kagami does not have it.
    Lacking,
}

/// Which of two values accepts or keeps all that the other value does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Generous {
    /// A negative number means no limit.
    Higher,
    Lower,
    Word(&'static str),
    Neither,
}

impl Class {
    /// `None`: keys of this class are not compared.
    fn generous(self) -> Option<Generous> {
        match self {
            Class::Limit(generous)
            | Class::Behaviour(generous)
            | Class::TopicDefault(generous)
            | Class::Retention(generous) => Some(generous),
            Class::Internal | Class::OfSite | Class::Lacking => None,
        }
    }
}

/// `None`: no version of Kafka that the table covers has this key.
pub fn class_of(key: &str) -> Option<Class> {
    let listed = table::KEYS.iter().find(|(_, keys)| keys.contains(&key)).map(|(class, _)| *class);
    listed.or_else(|| {
        table::PREFIXES_OF_SITE.iter().any(|start| key.starts_with(start)).then_some(Class::OfSite)
    })
}

/// Whether a standby should get the source's value. These are the keys that the mirror compares.
pub fn carried_over(key: &str) -> bool {
    class_of(key).and_then(Class::generous).is_some()
}

/// The active controller creates the topics, and checks the configs of a group against the bounds and the defaults.
fn is_read_by_controllers(key: &str) -> bool {
    let is_number = |class: Class| matches!(class, Class::Behaviour(it) if !matches!(it, Generous::Word(_)));
    key == "num.partitions" || (key.starts_with("group.") && class_of(key).is_some_and(is_number))
}

pub fn carried_keys() -> impl Iterator<Item = &'static str> {
    let compared = table::KEYS.iter().filter(|(class, _)| class.generous().is_some());
    compared.flat_map(|(_, keys)| keys.iter().copied())
}

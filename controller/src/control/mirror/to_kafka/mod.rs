//! The records of what this cluster changes at an Apache Kafka source, which cannot mirror. In a failback, this
//! cluster's leaders *push* (produce) their records to Kafka. A mirror also *borrows* topic configs there: it changes
//! them for a time, for example as a *fence* that stops writes. Brokers do this work, and report it here.

pub mod borrowed_configs;
pub mod pushes;

//! PURE: the status of tiered storage: local bytes, bytes in the bucket and upload lag, joined from all brokers.

use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::words::{bytes, clock, count, duration_ms, number, total_if_known};
use kagami_mirror::reason::ReasonCode;
use protocol::mirror::failover_report::Names;
use protocol::mirror::tier::{DescribedTier, TierFigures};

use super::command::Command;
use super::finding::Finding;
use super::report::{ClusterReport, Role};

const NOT_KNOWN: &str = "not known";
/// So many names are in the text and in the command of the note on topics that are not tiered.
const SHOWN_TOPICS: usize = 10;

/// `None`: not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    pub local_bytes: Option<i64>,
    pub remote_bytes: Option<i64>,
    pub lag_bytes: Option<i64>,
    pub lag_ms: Option<i64>,
}

fn known(figure: i64) -> Option<i64> {
    (figure >= 0).then_some(figure)
}

fn size(figure: Option<i64>) -> String {
    figure.map_or(NOT_KNOWN.to_owned(), |size| bytes(size.unsigned_abs()))
}

impl Figures {
    pub fn of(told: &TierFigures) -> Figures {
        Figures {
            local_bytes: known(told.local_bytes),
            remote_bytes: known(told.remote_bytes),
            lag_bytes: known(told.lag_bytes),
            lag_ms: known(told.lag_ms),
        }
    }

    pub fn described(self) -> TierFigures {
        TierFigures {
            local_bytes: self.local_bytes.unwrap_or(-1),
            remote_bytes: self.remote_bytes.unwrap_or(-1),
            lag_bytes: self.lag_bytes.unwrap_or(-1),
            lag_ms: self.lag_ms.unwrap_or(-1),
        }
    }

    /// The sums, and the longest wait. One part that is not known makes the result unknown.
    pub fn joined(parts: &[Figures]) -> Figures {
        Figures {
            local_bytes: total_if_known(parts.iter().map(|part| part.local_bytes)),
            remote_bytes: total_if_known(parts.iter().map(|part| part.remote_bytes)),
            lag_bytes: total_if_known(parts.iter().map(|part| part.lag_bytes)),
            lag_ms: parts.iter().try_fold(0, |longest: i64, part| Some(longest.max(part.lag_ms?))),
        }
    }

    /// For logs that do not upload.
    pub fn without_lag(self) -> Figures {
        Figures { lag_bytes: None, lag_ms: None, ..self }
    }

    /// The local bytes, the remote bytes and the upload lag.
    pub fn words(self) -> [String; 3] {
        let lag = match (self.lag_ms, self.lag_bytes) {
            (None, _) => NOT_KNOWN.to_owned(),
            (Some(_), Some(0)) => "none".to_owned(),
            (Some(ms), None) => duration_ms(ms),
            (Some(ms), waiting) => format!("{} ({})", duration_ms(ms), size(waiting)),
        };
        [size(self.local_bytes), size(self.remote_bytes), lag]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierStatus {
    pub(crate) partitions: Option<i64>,
    /// So many of them have records in the bucket, but do not upload.
    pub(crate) not_uploading: i64,
    pub(crate) figures: Figures,
    /// 0: there is no restore point.
    pub(crate) newest_point_ms: Option<i64>,
}

impl TierStatus {
    pub fn line(&self, now_ms: i64) -> String {
        let [local, remote, lag] = self.figures.words();
        let point = match self.newest_point_ms {
            None => format!("newest restore point {NOT_KNOWN}"),
            Some(0) => "no restore point yet".to_owned(),
            Some(at_ms) => format!("newest restore point {}", clock(at_ms, now_ms)),
        };
        let uploads = match self.not_uploading {
            ..=0 => format!("upload lag {lag}"),
            off if Some(off) == self.partitions => "uploads are off".to_owned(),
            off => format!("uploads are off for {} · lag of the others {lag}", count(off, "partition")),
        };
        format!("Tiered storage: local {local} · remote {remote} · {uploads} · {point}")
    }
}

impl ClusterReport {
    /// `None`: no broker has told of a tiered log.
    pub fn tier(&self) -> Option<TierStatus> {
        let told: Vec<&DescribedTier> = self.nodes.iter().filter_map(|node| node.tier.as_deref()).collect();
        let partitions = known(told.iter().map(|part| i64::from(part.partitions)).max()?);
        let mut figures =
            Figures::joined(&Vec::from_iter(told.iter().map(|part| Figures::of(&part.figures))));
        // A partition without a leader, or with two, would make the sums wrong.
        if total_if_known(told.iter().map(|part| known(i64::from(part.led)))) != partitions {
            figures = Figures { local_bytes: figures.local_bytes, ..Figures::default() };
        }
        if self.nodes.iter().any(|node| node.role == Role::Broker && !node.is_fenced && node.tier.is_none()) {
            figures.local_bytes = None;
        }
        let newest_point_ms = told.iter().filter_map(|part| known(part.newest_point_ms)).max();
        let not_uploading = told.iter().map(|part| i64::from(part.not_uploading)).max()?;
        Some(TierStatus { partitions, not_uploading, figures, newest_point_ms })
    }

    /// Each broker tells the same from its metadata, so one answer is enough.
    pub(super) fn not_tiered(&self) -> Option<Finding> {
        let Names { named, more } = self.nodes.iter().find_map(|node| node.not_tiered.as_deref())?;
        let names = || named.iter().map(|name| name.as_str());
        let all = named.len().saturating_add(usize::try_from(*more).unwrap_or(0));
        let shown = Vec::from_iter(names().take(SHOWN_TOPICS));
        let (rest, purpose) = match all - shown.len() {
            0 => (String::new(), "uploads all their records".to_owned()),
            rest => (
                format!(" and {} more", number(rest)),
                format!("tiers the first {}. --topic also takes a regular expression", shown.len()),
            ),
        };
        let command =
            shown.iter().fold(Command::kagami("topic alter"), |it, name| it.option("--topic", name));
        let problem = format!("{} {} not tiered", count(all, "topic"), if all == 1 { "is" } else { "are" });
        let note = Finding::of(ReasonCode::NotTiered)
            .saying(problem)
            .of_topics(names())
            .detail(shown.join(", ") + &rest)
            .run(command.option("--config", &format!("{REMOTE_STORAGE_ENABLE}=true")).to(purpose));
        Some(note)
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::Node;
    use super::*;

    /// Each broker leads one of two partitions, and tells these remote bytes.
    fn line(brokers: &[Option<i64>]) -> Option<String> {
        let nodes = (1..).zip(brokers).map(|(id, remote_bytes)| {
            let tier = remote_bytes.map(|remote_bytes| DescribedTier {
                partitions: 2,
                led: 1,
                figures: TierFigures {
                    local_bytes: 1_000,
                    remote_bytes,
                    lag_bytes: 10,
                    lag_ms: i64::from(id) * 20_000,
                },
                newest_point_ms: 0,
                ..DescribedTier::default()
            });
            Node { tier: tier.map(Box::new), ..Node::new(id, Role::Broker, String::new()) }
        });
        let report = ClusterReport { nodes: nodes.collect(), ..ClusterReport::default() };
        report.tier().map(|tier| tier.line(0))
    }

    #[test]
    fn a_sum_is_shown_only_if_all_its_parts_are_known() {
        assert_eq!(line(&[None, None]), None);
        for (brokers, figures) in [
            ([Some(3_000), Some(4_000)], "local 2.0 kB · remote 7.0 kB · upload lag 40 s (20 bytes)"),
            ([Some(3_000), Some(-1)], "local 2.0 kB · remote not known · upload lag 40 s (20 bytes)"),
            ([Some(3_000), None], "local not known · remote not known · upload lag not known"),
        ] {
            assert_eq!(line(&brokers), Some(format!("Tiered storage: {figures} · no restore point yet")));
        }
    }
}

//! PURE: the cluster's sentences for some codes advise flags of the command. The API advises its own fields.

use kagami_mirror::reason::{ReasonCode, SEPARATOR};

fn advice(code: ReasonCode) -> Option<&'static str> {
    use ReasonCode::*;
    Some(match code {
        NeedsConsent => {
            "see `loss`. A `cut` needs `consent.delete_local_records`. `older_records` and `stricter_configs` need \
             `consent.delete_older_records`. To allow no more than you have seen, give that `loss` as `consent.up_to`"
        }
        NeedsRecopy | SourceDiffers => {
            "this cluster keeps its records. To replace them, fail the topic over, and start an `add` that names it, \
             with `consent.recopy` and `consent.delete_local_records`"
        }
        SourceShorter => {
            "the source may have lost records, and this cluster keeps them. To truncate them, start an `add` that \
             names the topic, with `consent.delete_local_records`. If a partition never had a record at the source, \
             write one there"
        }
        SourceDeleted | SourceReplaced | ContinuityUnproven => {
            "this cluster keeps its records, which stay read-only. A `failover` of the topic starts its retention, so \
             first restore the topic under another name, or raise that retention"
        }
        GapBeforeSource => {
            "this cluster keeps its older records. To save and delete them, start a `failover` of the topic, and then \
             an `undo` with `consent.delete_older_records`"
        }
        ReadOnlySource => {
            "if the source is itself a copy, leave the topic out of `topics`. Otherwise try again"
        }
        CopiedFromHere => {
            "the source copies it from this cluster, or is only in a drill. Check that you asked the right cluster. To \
             change sides without loss, use a switchover"
        }
        Settling => {
            "if the coordinator of the mirror or of a group stays unavailable, start a `failover` with `no_settle`. It \
             can abort transactions that the source has committed"
        }
        OnlyAtSource => "it gets no copy here. To copy it, name it in `topics`, or start an `add` afterwards",
        Paused => "a `resume` ends the pause",
        Drill => "an `undo` ends the drill, and a `failover` makes it final",
        _ => return None,
    })
}

/// The text for `codes`. `None`: the cluster's own sentence fits.
pub fn text_for(codes: &[ReasonCode]) -> Option<String> {
    codes.iter().find_map(|code| advice(*code))?;
    let text = |code: &ReasonCode| match advice(*code) {
        Some(advice) => format!("{}: {advice}", code.text()),
        None => code.text().to_owned(),
    };
    Some(Vec::from_iter(codes.iter().map(text)).join(SEPARATOR))
}

/// `sentence` is the cluster's own. It stays where it names brokers.
pub fn text_for_name(name: &str, sentence: &str) -> Option<String> {
    match ReasonCode::from_name(name)? {
        ReasonCode::TooFewReplicas => Some(format!(
            "{sentence}. Bring these brokers back. If you cannot, start a `failover` with `consent.fewer_replicas`"
        )),
        code => text_for(&[code]),
    }
}

//! PURE: rewrites the advice of findings for a cluster that `kagami standby` has built from a TOML file: edit that
//! file. `kagami standby apply` would undo or refuse a change made at a node, or in the ACLs of the mirror's user.

use kagami_mirror::reason::ReasonCode;

use super::command::{Access, Command};
use super::finding::Finding;

impl Finding {
    pub fn for_standby_file(self, here: &Access) -> Finding {
        use ReasonCode::*;
        // Without a command, the cause is no missing permission.
        let lacks_permission = !self.remedy.is_empty();
        let (advice, flags) = match ReasonCode::from_name(&self.code).filter(|_| here.has_standby_file) {
            Some(LimitNarrower | SettingDiffers | SettingMayDiffer) => (
                "add each KEY=VALUE above to [broker] in the standby's file, as \"KEY\" = \"VALUE\". Add num.partitions \
                 and group.* also to [controller]. To accept a difference, name its key in mirror.settings.exclude.",
                "",
            ),
            Some(MechanismMissing) => (
                "add [authentication.plain] or [authentication.oauth] to the standby's file, or move these clients to \
                 another mechanism.",
                "",
            ),
            Some(CannotFence) if lacks_permission => ("add \"fence\" to `allow` in the standby's file.", ""),
            Some(KafkaRightMissing) => (
                "add \"failback\" to `allow` in the standby's file, and \"padding\" for ALTER on the cluster. Grant \
                 other permissions at Kafka yourself.",
                "",
            ),
            Some(CertificateExpires) => ("renew the certificates.", "--renew"),
            _ => return self,
        };
        let apply = Command::parse(&format!("kagami standby apply {}.toml {flags}", here.name));
        Finding { remedy: vec![apply.to("in the directory of the standby's file; it asks first")], ..self }
            .fix(advice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_standby_with_a_file_is_sent_to_that_file() {
        let found = Finding::of(ReasonCode::CannotFence).run(Command::parse("kafka-acls.sh --add"));
        assert_eq!(found.clone().for_standby_file(&Access::default()), found);
        let berlin = Access { name: "berlin".into(), has_standby_file: true, ..Access::default() };
        let advised = found.for_standby_file(&berlin);
        assert!(advised.advice.contains("`allow`") && advised.remedy.len() == 1, "{advised:?}");
        assert_eq!(advised.remedy[0].line(&berlin), "kagami standby apply berlin.toml");
    }
}

//! A node's configuration in several files, as Kubernetes mounts them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

use anyhow::{Result, ensure};
use kagami_tests::cluster::binary;

#[test]
fn later_files_win_and_a_group_may_read_the_master_keys_of_root() -> Result<()> {
    let root = tempfile::tempdir()?;
    let run = |program: &str, line: &str| -> Result<(bool, String)> {
        let output =
            Command::new(binary(program)?).args(line.split(' ')).current_dir(root.path()).output()?;
        Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
    };
    let data = root.path().join("data");
    let shared = "node.id=1\nlog.dirs=unused\nlisteners=PLAINTEXT://127.0.0.1:9092\n\
                  controller.quorum.voters=101@127.0.0.1:9093\n";
    fs::write(root.path().join("shared"), shared)?;
    fs::write(root.path().join("own"), format!("node.id=2\nlog.dirs={}\n", data.display()))?;
    let files = "--config shared --config own --override node.id=3";
    let (is_ok, said) =
        run("kagami", &format!("storage format {files} --cluster-id MkU3OEVBNTcwNTJENDM2Qg"))?;
    ensure!(is_ok && said.contains(&format!("{} for node 3", data.display())), "{said}");
    let (is_ok, said) = run("kagami-broker", &format!("{files} --check"))?;
    ensure!(is_ok && said.contains("node.id=3"), "{said}");

    let (is_ok, said) = run("kagami", "master-key new --file master.keys")?;
    ensure!(is_ok, "{said}");
    let keys = root.path().join("master.keys");
    let is_of_root = fs::metadata(&keys)?.uid() == 0;
    for (mode, is_accepted) in [(0o400, true), (0o440, is_of_root), (0o460, false), (0o444, false)] {
        fs::set_permissions(&keys, Permissions::from_mode(mode))?;
        let (is_ok, said) =
            run("kagami-broker", &format!("{files} --override secret.keys.file=master.keys --check"))?;
        ensure!(is_ok == is_accepted && said.contains("chmod 600") != is_accepted, "{mode:o}: {said}");
    }
    Ok(())
}

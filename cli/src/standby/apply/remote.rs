//! Runs a script as root on a node's machine, through the system's `ssh` and `sudo`.

use std::process::Stdio;
use std::time::Duration;

use cli_support::failure::Failure;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::timeout;

use crate::standby::changes::Plan;
use crate::standby::configs::PACKAGE;
use crate::standby::nodes::{Node, is_loopback};

/// The script that runs a node's install.sh.
pub fn installation(rendered: &Plan, node: &Node, options: &str) -> String {
    format!("{}sh \"$copy/install.sh\" {options}", copy_of_folder(rendered, node))
}

/// The script that checks a broker's new files, and so tries its stores from its own machine. It installs nothing. The
/// broker gets an empty log directory for that, because a new machine has none yet.
pub fn trial_of_broker(rendered: &Plan, node: &Node) -> String {
    let (copy, etc) = (copy_of_folder(rendered, node), PACKAGE.config);
    format!(
        r#"umask 077; {copy}cd "$copy"
sed -E -e '/^[[:space:]]*(metadata\.)?log\.dirs?[[:space:]=:]/d' \
    -e 's#={etc}/(ca\.pem|broker\.pem|master\.keys)$#='"$copy"'/\1#' broker.properties >trial.properties
printf '\nlog.dirs=%s/data\n' "$copy" >>trial.properties
kagami storage format --cluster-id="$(cat cluster.id)" --config trial.properties >/dev/null
kagami-broker --config trial.properties --check >/dev/null"#
    )
}

/// A script brings the node's folder along, because a dry run writes none.
fn copy_of_folder(rendered: &Plan, node: &Node) -> String {
    let mut script =
        "copy=$(mktemp -d); trap 'find \"$copy\" -delete' EXIT; trap exit HUP PIPE TERM\n".to_owned();
    for (name, text) in rendered.files_in(&node.name().to_string()) {
        // The shell has `printf` built in, so no secret appears in the list of processes.
        script += &format!("printf %s '{}' >\"$copy/{name}\"\n", text.replace('\'', r"'\''"));
    }
    script
}

/// The script that starts a node which the plan has found stopped or starting. It does not wait, because the node may
/// be ready only when the others run too. If the node has come up meanwhile, a restart without a check is not safe.
pub fn start(node: &Node) -> String {
    let unit = format!("kagami-{}", node.role.name());
    format!(
        "[ \"$(systemctl show --value --property ActiveState {unit})\" != active ] ||\n\
         {{ echo 'The node has started since the plan was made.' >&2; exit 1; }}\n\
         systemctl enable {unit}; systemctl restart --no-block {unit}"
    )
}

/// The script that fails if the node could not load its files. It binds no port of the node and takes no lock.
pub fn check(node: &Node) -> String {
    let role = node.role.name();
    format!(
        "cd /; runuser -u kagami -- kagami-{role} --config /etc/kagami/{role}.properties --check >/dev/null"
    )
}

/// Gives the script's output.
pub async fn run(node: &Node, script: &str, limit: Duration) -> Result<String, Failure> {
    let place = format!("{} at {}", node.name(), node.host);
    let (program, arguments) = match is_loopback(&node.host) {
        true => ("sudo", ["sh", "-s"]),
        false => ("ssh", [node.host.as_str(), "sudo -n sh -s"]),
    };
    let cannot_run =
        |error: std::io::Error| Failure::refused(format!("{place}: cannot run {program}: {error}"));
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().map_err(cannot_run)?;
    // The shell reads the whole group before it begins, so a broken connection cannot run half of it.
    let (input, group) =
        (child.stdin.take(), format!("# {}\nset -e; {{\n{script}\n}} </dev/null\n", node.name()));
    let send = async move {
        if let Some(mut input) = input {
            // If the program has ended, its own output says why.
            let _ = input.write_all(group.as_bytes()).await;
        }
    };
    let ended = timeout(limit, async move { tokio::join!(send, child.wait_with_output()).1 }).await;
    let output =
        ended.map_err(|_| Failure::timed_out(format!("{place} has not finished")))?.map_err(cannot_run)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(Failure::refused(format!("{place} ({}):\n{}", output.status, said.trim_end().trim_end_matches('.'))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standby::file::Standby;
    use crate::standby::nodes::{self, Role};

    /// Runs the script that starts a broker whose unit is in this state. A shell function stands in for systemctl, and
    /// prints each call that would change something.
    fn start_in(state: &str) -> std::process::Output {
        let text = "name = 'b'\n[nodes]\ncontrollers = ['c1', 'c2', 'c3']\nbrokers = ['b1', 'b2', 'b3']\n\
                    [source]\nname = 'p'\nadmin = 'a'\nallow = []\n[mirrors.dr]\nsource = 'p'";
        let nodes = nodes::of(&Standby::parse(text).unwrap());
        let broker = nodes.iter().find(|node| node.role == Role::Broker).unwrap();
        let systemctl = format!("systemctl() {{ case $1 in show) echo {state};; *) echo \"$*\";; esac; }}");
        let script = format!("set -e\n{systemctl}\n{}", start(broker));
        std::process::Command::new("sh").arg("-c").arg(script).output().unwrap()
    }

    #[test]
    fn a_node_that_has_come_up_since_the_plan_is_not_restarted() {
        for state in ["inactive", "failed", "activating"] {
            let started = start_in(state);
            assert!(started.status.success(), "{state}: {started:?}");
            assert_eq!(
                started.stdout, b"enable kagami-broker\nrestart --no-block kagami-broker\n",
                "{started:?}"
            );
        }
        let refused = start_in("active");
        assert!(!refused.status.success() && refused.stdout.is_empty(), "{refused:?}");
        assert!(String::from_utf8_lossy(&refused.stderr).contains("has started since"), "{refused:?}");
    }
}

# shellcheck shell=bash
# A standby of the last release gets the new package, and `apply` restarts its nodes.

begin ipv4 "$OLD_PACKAGE"
new_machines "$OLD_PACKAGE" b1 b2 b3 b4
hosts=berlin-b1.example.com,berlin-b2.example.com,berlin-b3.example.com
describe_standby --controllers $hosts --brokers $hosts,berlin-b4.example.com
render_and_install() { kagami standby render berlin.toml && sh berlin/install.sh; } >>install.log

step "a standby of the last release"
render_and_install
kagami standby connect berlin.toml --kafka-metadata __cluster_metadata-0 --yes >connect.log
await_ready
add_wide_topic orders-wide

step "an unattended upgrade"
on b1 'echo "# Edited." | tee -a /etc/default/kagami >>/etc/kagami/clusters/local.properties'
files_of() { on "$1" 'find /etc/kagami /etc/default/kagami -type f -printf "%p %u %m " -exec sha256sum {} \; | sort'; }
files=$(files_of b1) runs=$(runs_of b1 b2 b3 b4)
install_package "$PACKAGE" b1 b2 b3 b4
# The manual lets an operator go back to the old package.
install_package "$OLD_PACKAGE" b1
install_package "$PACKAGE" b1
diff <(echo "$files") <(files_of b1)
[ "$(runs_of b1 b2 b3 b4)" = "$runs" ]
dpkg-deb --extract "$PACKAGE" "$WORK/workstation"

step "apply"
apply_change
for name in b1 b2 b3 b4; do
    # shellcheck disable=SC2016 # The machine expands this.
    on $name 'for pid in $(pgrep --uid kagami); do [ /proc/$pid/exe -ef "$(readlink /proc/$pid/exe)" ]; done'
    if journal_of $name --grep daemon.stop_unsafe --quiet; then false; fi
done
check_broker_works b4 orders-wide

check_copy_is_complete

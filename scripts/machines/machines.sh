# shellcheck shell=bash
# The network and the machines of a case. The case's own shell is the workstation, and also runs Kafka and MinIO.

MACHINE_NAMES=(c1 c2 c3 b1 b2 b3 b4)
declare -A number_of outer_process
for index in "${!MACHINE_NAMES[@]}"; do number_of[${MACHINE_NAMES[index]}]=$((index + 2)); done

# lay_network ipv4|ipv6: no machine gets an address of the other family.
lay_network() {
    local name
    case $1 in
        ipv4) prefix=192.0.2. address_flags=(/24) ;;
        ipv6) prefix=2001:db8:: address_flags=(/64 nodad) ;;
    esac
    ip link set lo up
    # Without any other IPv4 address, kcat would not connect to 127.0.0.1.
    ip address add 198.51.100.1/32 dev lo
    ip link add site address 02:00:00:00:00:01 up type bridge
    ip address add "${prefix}1${address_flags[0]}" dev site "${address_flags[@]:1}"

    # Each machine sees this folder above its Debian.
    mkdir -p "$WORK"/site/etc/ssh
    {
        echo "127.0.0.1 localhost $HOSTNAME"
        echo "${prefix}1 kafka-1.example.com kafka-2.example.com store.example.com"
        for name in "${MACHINE_NAMES[@]}"; do echo "$prefix${number_of[$name]} berlin-$name.example.com $name"; done
    } >"$WORK/site/etc/hosts"
    mount --bind "$WORK/site/etc/hosts" /etc/hosts

    ssh-keygen -q -t ed25519 -N '' -f "$WORK/ssh-key"
    cp "$WORK/ssh-key.pub" "$WORK/site/etc/ssh/authorized_keys"
    echo "* $(cat "$DEBIAN/etc/ssh/ssh_host_ed25519_key.pub")" >"$WORK/known-hosts"
    printf '%s\n' 'User anna' "IdentityFile $WORK/ssh-key" "UserKnownHostsFile $WORK/known-hosts" 'BatchMode yes' \
        'KexAlgorithms curve25519-sha256' >"$WORK/ssh-config"
    mount --bind "$WORK/ssh-config" /etc/ssh/ssh_config
    # ssh would prefer the settings of the person who runs this test.
    [ ! -d ~root/.ssh ] || mount -t tmpfs tmpfs ~root/.ssh
}

first_process() { pgrep --parent "${outer_process[$1]}"; }

# on NAME COMMAND: runs a line of shell as root, through ssh and sudo.
on() { ssh "$1" sudo -n sh -es <<<"$2"; }

power_on() {
    local name number pid group
    for name; do
        number=${number_of[$name]} group=$CGROUPS/$name-$EPOCHREALTIME
        mkdir -p "$group" "$WORK/machines/$name"
        (
            echo $BASHPID >"$group/cgroup.procs"
            exec unshare --mount --uts --ipc --net --pid --cgroup --kill-child "$HERE/boot.sh" "$WORK/machines/$name"
        ) >"$WORK/machines/$name/console.log" 2>&1 &
        outer_process[$name]=$!
        # The page's `kill %1` and the scenario's traps must not meet the machines.
        disown
        eventually first_process "$name"
        pid=$(first_process "$name")
        ip link add "to-$pid" master site up type veth peer eth0 address "02:00:00:00:00:0$number" netns "$pid"
        nsenter --target "$pid" --net ip -batch - <<<"link set eth0 up
            address add $prefix$number${address_flags[0]} dev eth0 ${address_flags[*]:1}"
    done
    for name; do eventually on "$name" true; done
}

cut_power() {
    local pid
    pid=$(first_process "$1")
    ip link delete "to-$pid"
    kill -KILL "$pid"
    eventually test ! -e "/proc/$pid"
}

lose_machine() {
    cut_power "$1"
    rm -rf "${WORK:?}/machines/$1"
}

# install_package FILE NAME...: as an unattended upgrade does it. A question of dpkg finds no answer, and fails.
install_package() {
    local name pid pids=()
    for name in "${@:2}"; do
        ssh "$name" 'cat >/tmp/kagami.deb && sudo -n DEBIAN_FRONTEND=noninteractive dpkg --install /tmp/kagami.deb &&
            rm /tmp/kagami.deb' <"$1" >>dpkg.log &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid"; done
}

# new_machines PACKAGE NAME...
new_machines() {
    power_on "${@:2}"
    install_package "$@"
}

# Each start of a unit has its own id.
runs_of() {
    local name
    for name; do on "$name" 'systemctl show --property=InvocationID --value kagami-controller kagami-broker'; done
}

# journal_of NAME ARGUMENTS...: also of a machine that ssh does not reach.
journal_of() { nsenter --target "$(first_process "$1")" --all journalctl --no-pager "${@:2}"; }

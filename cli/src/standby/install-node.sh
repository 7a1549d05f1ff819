#!/bin/sh
# install.sh [--overwrite | --files-only]: installs the node of this folder. Run it as root on a machine with the package.
# The first run formats the node's directories, and starts the node. Later runs only copy files, and restart nothing.
#   --overwrite    also replace files that were changed on this machine
#   --files-only   neither format nor start the node, for example before a rebuild from the bucket
set -eu
user=kagami
etc=/etc/kagami
folder=$(cd "$(dirname "$0")" && pwd)
option=$*

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

case $option in
    '' | --overwrite | --files-only) ;;
    *) echo "usage: install.sh [--overwrite | --files-only]" >&2 && exit 2 ;;
esac
[ -d $etc ] || fail "$etc does not exist. Install the package first."
[ -w $etc ] || fail "this user cannot write to $etc. Run the script with sudo."
role=broker
[ ! -f "$folder/controller.properties" ] || role=controller
files="ca.pem master.keys $role.pem $role.properties"
record=$etc/.installed
cluster_id=$(cat "$folder/cluster.id")
set -- storage format --cluster-id "$cluster_id" --ignore-formatted
# The node's user may not be allowed to enter the folder.
cd /

kagami "$@" --config "$folder/$role.properties" --dry-run >/dev/null ||
    fail "the data directories of this machine do not fit this node. Nothing was changed."

# With other log.dirs or another role, that check does not see the data that needs this machine's keys.
if [ -f $record/cluster.id ] && [ "$(cat $record/cluster.id)" != "$cluster_id" ]; then
    fail "this machine has the keys of the cluster $(cat $record/cluster.id), but the folder is for $cluster_id." \
        "Nothing was changed. Render with the keys/ of that cluster. If it is gone for good, remove $record."
fi

# An empty directory of a node that has run may be a disk that is not mounted, so only the first run formats.
if [ -f $record/$role.started ] && [ "$option" != --files-only ]; then
    directories=$(sed -n 's/^log\.dirs *= *//p' "$folder/$role.properties" | tail -n 1)
    printf '%s\n' "$directories" | tr , '\n' | while read -r directory; do
        quoted=$(printf %s "$directory" | sed "s/'/'\\\\''/g")
        [ -z "$directory" ] || [ -f "$directory/meta.properties" ] ||
            fail "$directory is not formatted. Nothing was changed. Mount its disk, or move the node's data there." \
                "If it is meant to be empty, format it, and install again:" \
                "sudo runuser -u $user -- kagami $* --config $etc/$role.properties --override 'log.dirs=$quoted'"
    done
fi

may_replace() {
    if [ ! -e "$etc/$1" ] || cmp -s "$folder/$1" "$etc/$1" || [ "$option" = --overwrite ]; then
        true
    elif [ -f "$record/$1" ]; then
        sha256sum <"$etc/$1" | cmp -s - "$record/$1"
    else
        # The package brings an example of this file.
        [ "$1" = $role.properties ]
    fi
}

for file in $files; do
    may_replace "$file" || fail "$etc/$file was edited on this machine, or belongs to another cluster." \
        "Nothing was changed. To replace the file and keep a copy of it, add --overwrite."
done

umask 077
mkdir -p $record
echo "$cluster_id" >$record/cluster.id
for file in $files; do
    if ! cmp -s "$folder/$file" "$etc/$file"; then
        install --verbose --backup=numbered -o $user -m 600 "$folder/$file" "$etc/$file"
        rm -f $record/*/"$file"
    fi
    sha256sum <"$etc/$file" >"$record/$file"
done
[ "$option" != --files-only ] || exit 0

# Two nodes on one machine share files, so each has its own mark for a file whose change it has reported.
mkdir -p $record/$role
changed=
for file in $files; do
    [ -f "$record/$role/$file" ] || changed="$changed $file"
    touch "$record/$role/$file"
done

if [ -f $record/$role.started ]; then
    case $changed in
        '') echo "Nothing to change." ;;
        *.properties* | *.keys*) echo "Restart the nodes one at a time. For this one: systemctl restart kagami-$role" ;;
        *) echo "The node reloads its certificates by itself." ;;
    esac
    exit 0
fi

if [ $role = controller ]; then
    users=$(mktemp $etc/users.XXXXXX)
    trap 'rm "$users"' EXIT
    install -o $user -m 600 "$folder/users" "$users"
    set -- "$@" --add-scram-file "$users"
fi
runuser -u $user -- kagami "$@" --config $etc/$role.properties
runuser -u $user -- kagami-$role --config $etc/$role.properties --check >/dev/null
# A new node is ready only when the others run too.
systemctl enable --now --no-block kagami-$role
touch $record/$role.started
echo "kagami-$role is starting."

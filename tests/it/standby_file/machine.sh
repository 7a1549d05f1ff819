#!/bin/sh
# Makes the current directory a machine with the package. The scripts in bin stand for sudo, runuser and systemd.
set -eu
mkdir -p bin etc/kagami var/lib/kagami/salvage

cat >bin/sudo <<END
#!/bin/sh
sed -E 's#/(etc|var/lib)/kagami#$PWD&#g; s/^user=kagami/user=$(id -u)/' | "\$@"
END

cat >bin/runuser <<'END'
#!/bin/sh
shift 3
exec "$@"
END

cat >bin/systemctl <<'END'
#!/bin/sh
cd "$(dirname "$0")/.."
for unit; do :; done
pid=$(cat "$unit.pid" 2>/dev/null || echo 0)
case $* in
    *MainPID*) echo "$pid" ;;
    *ActiveState*) echo active ;;
    *Timestamp*) date -r "$unit.pid" ;;
    *)
        echo "$*" >>units
        [ ! -e "$unit.fails" ] || exit 1
        [ "$pid" = 0 ] || kill "$pid"
        flock "$unit.lock" true
        setsid flock -F "$unit.lock" "$unit" --config "etc/kagami/${unit#kagami-}.properties" >>"$unit.log" 2>&1 &
        echo $! >"$unit.pid"
        ;;
esac
END
chmod +x bin/*

#!/usr/bin/env bash
# glibc.sh PROGRAM...: fails if a program needs a newer glibc than RHEL 9 has. Ubuntu 22.04 and Debian 12 have more.
set -euo pipefail
allowed=GLIBC_2.34
for program; do
  needed=$(objdump -p "$program" | grep -o 'GLIBC_[0-9.]\+' | sort -V | tail -n 1)
  if ! printf '%s\n' "$needed" "$allowed" | sort -V -C; then
    echo "$program needs $needed, and allowed is $allowed. Build on Debian 12, or avoid these symbols:" >&2
    objdump -T "$program" | grep -F "$needed" >&2
    exit 1
  fi
done

#!/usr/bin/env bash
# neighbours.sh [--smoke] [--work DIR] [--port-base N] [PART...]     what mirrors cost the rest of a cluster
#
#   idle      CPU of 10,000 idle mirrored partitions, here and at the source, and their memory here
#   memory    resident memory for ten sources with 1,000 partitions each
#   hung      p99 from producer to consumer of a replicated topic, while a source hangs
#   flood     the same while a source floods
#   lossy     a mirror beside plain TCP on one link with 100 ms round trip and 1 % loss in each direction;
#             needs `unshare`, `ip` and /dev/net/tun
#
# Without a PART all parts run. Each figure is printed with its goal. --smoke runs in small, and only shows that the
# script works. KAGAMI_BIN as in cluster.sh.
exec python3 "$(dirname -- "${BASH_SOURCE[0]}")/neighbours.py" "$@"

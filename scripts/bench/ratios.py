#!/usr/bin/env python3
"""ratios.py OUT.jsonl [BASE OTHER]: the medians of two labels (default: kafka and kagami), and their ratios."""
import json, math, statistics, sys

base, other = sys.argv[2:4] or ("kafka", "kagami")
rows = {}
for line in open(sys.argv[1]):
    r = json.loads(line)
    if r["label"] not in (base, other): continue
    bench, size, rf = r["bench"], r.get("size"), f" RF {r['rf']}" if r.get("rf", -1) > 1 else ""
    name = f"{bench}{rf} {size} B" if bench in ("produce", "consume") else f"{bench}{rf} {r['rate']}/s" if bench in ("e2e", "lag") else bench
    if r.get("compression", "none") != "none": name += f" {r['compression']}"
    if r.get("variant"): name += f", {r['variant']}"
    put = lambda what, value: rows.setdefault((name, what), {}).setdefault(r["label"], []).append(value)
    # With controllers in processes of their own, the brokers alone are meant where there are three of them.
    brokers = {k: v for k, v in r.get("cpu_s", {}).items() if not rf or not k.startswith("controller")}
    cpu = sum(brokers.values())
    if "foreign_cores" in r: put("foreign cores", r["foreign_cores"])
    if r.get("rss_peak_MB"): put("peak RSS MB", sum(v or 0 for v in r["rss_peak_MB"].values()))
    if bench in ("produce", "consume"):
        put("MB/s", r["MB_s"]); put("CPU s/GB", cpu / (r["records"] * size / 1e9))
    elif bench == "drain":
        put("MB/s", r["MB_s"]); put("CPU s/GB", cpu / (r.get("metered_bytes", r["bytes"]) / 1e9))
    elif bench in ("e2e", "lag"):
        for q in ("p50", "p99"): put(f"{q} ms", r["lat_ms"][q])
        if cpu: put("CPU s per million records", cpu / r["sent"] * 1e6)
    elif bench in ("failover", "pause"):
        put("first partition s", r["first_s"] or 60); put("all partitions s", r["all_s"] or 60)
    elif bench == "start":
        put("20,000 partitions led s", r["ready_s"])
    elif bench == "controller":
        put("topic created s", r["create_ok_s"])
    elif bench == "shutdown":
        put("process gone s", r["ended_s"]); put("produces failed", r["failed"]); put("longest end to end ms", r["lat_ms"]["max"])
print(f"| measurement | figure | {base.title()} | {other.title()} | {other.title()} / {base.title()} | runs |\n| --- | --- | --- | --- | --- | --- |")
for (name, what), by in rows.items():
    k, g = by.get(base), by.get(other)
    m = lambda x: f"{statistics.median(x):.3g}" if x else "-"
    ratio = f"{statistics.median(g) / statistics.median(k):.2f}" if k and g and statistics.median(k) else "-"
    print(f"| {name} | {what} | {m(k)} | {m(g)} | {ratio} | {len(k or [])}, {len(g or [])} |")

# Two runs that follow each other meet nearly the same machine. The interval tells how small a difference the pairs can show.
paired = [(name, by[base], by[other]) for (name, what), by in rows.items() if what == "CPU s/GB" and len(by.get(base, [])) == len(by.get(other, [])) >= 30]
if paired: print(f"\n| CPU s/GB, pair by pair | pairs | {other.title()} / {base.title()} | 95 % interval |\n| --- | --- | --- | --- |")
for name, k, g in paired:
    logs = [math.log(b / a) for a, b in zip(k, g)]
    mean, error = statistics.mean(logs), 2 * statistics.stdev(logs) / math.sqrt(len(logs))
    print(f"| {name} | {len(logs)} | {math.exp(mean):.3f} | {math.exp(mean - error):.3f} to {math.exp(mean + error):.3f} |")

# A variant (TLS, ACLs) beside the same system without the variant.
variants = [(name, what, by, rows.get((name.split(", ")[0], what), {})) for (name, what), by in rows.items() if ", " in name and what in ("MB/s", "CPU s/GB")]
if variants: print(f"\n| with / without | figure | {base.title()} | {other.title()} |\n| --- | --- | --- | --- |")
for name, what, by, plain in variants:
    share = lambda x: f"{statistics.median(by[x]) / statistics.median(plain[x]):.2f}" if x in by and x in plain and statistics.median(plain[x]) else "-"
    print(f"| {name} | {what} | {share(base)} | {share(other)} |")

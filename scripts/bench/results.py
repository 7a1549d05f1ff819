"""The tables and the chart, from the JSON lines of the parts."""
import json
import statistics
from pathlib import Path
from xml.sax.saxutils import escape

from stage import KAGAMI, OTHER_BUILD, shown

# The values of all runs, by case and measure, and then by system.
Rows = dict[tuple[str, str], dict[str, list[float | None]]]

CHARTED = {
    "first-copy": "Copy from Kafka",
    "first-copy-zstd": "Copy from Kafka",
    "copy-loopback": "Copy from Kagami",
    "copy-distant": "Copy from Kagami",
    "tier-read": "Read from object storage",
}
WIDTH, BARS_BEGIN, LONGEST_BAR, LINE = 720, 140, 480, 22


def read(file: Path) -> Rows:
    rows: Rows = {}
    for line in map(json.loads, file.read_text().splitlines() if file.exists() else []):
        for measure, value in line["figures"].items():
            rows.setdefault((line["case"], measure), {}).setdefault(line["system"], []).append(value)
    cases = [case for case, _ in rows]
    return dict(sorted(rows.items(), key=lambda row: cases.index(row[0][0])))


def median(values: list[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return statistics.median(known) if known and len(known) == len(values) else None


def cell(values: list[float | None]) -> str:
    middle = median(values)
    if middle is None or len(values) == 1:
        return ", ".join(map(shown, values))
    known = [value for value in values if value is not None]
    return f"{shown(middle)} ({shown(min(known))} to {shown(max(known))})"


def table(rows: Rows) -> str:
    systems = sorted({system for row in rows.values() for system in row}, key=lambda name: (name == KAGAMI, name))
    others = systems[:-1] if KAGAMI in systems else []
    lines = [["case", "measure", *systems, *(f"{KAGAMI} / {other}" for other in others), "runs"]]
    lines.append(["---"] * len(lines[0]))
    last_case = None
    for (case, measure), row in rows.items():
        ours, theirs = median(row.get(KAGAMI, [])), [median(row.get(other, [])) for other in others]
        ratios = [f"{ours / it:.2f}" if ours is not None and it and measure != "foreign cores" else "" for it in theirs]
        lines.append([case if case != last_case else "", measure, *(cell(row.get(system, [])) for system in systems),
                      *ratios, str(min(map(len, row.values())))])
        last_case = case
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def chart(folder: Path) -> str | None:
    """The median rates of each case that has a peer. Each case has its own scale. None without such a case."""
    shapes, top = [], 8
    for part, title in CHARTED.items():
        for (case, measure), row in read(folder / f"{part}.jsonl").items():
            rates = {name: rate for name, values in row.items() if name != OTHER_BUILD and (rate := median(values))}
            if measure != "MB/s" or KAGAMI not in rates or len(rates) < 2:
                continue
            shapes.append(f'<text x="16" y="{top + 22}" font-weight="bold">{escape(f"{title}: {case}")}</text>')
            top += 30
            for name in sorted(rates, key=lambda name: name != KAGAMI):
                length = round(LONGEST_BAR * rates[name] / max(rates.values()))
                colour = "#0969da" if name == KAGAMI else "#afb8c1"
                shapes += [
                    f'<text x="{BARS_BEGIN - 10}" y="{top + 14}" text-anchor="end">{escape(name)}</text>',
                    f'<rect x="{BARS_BEGIN}" y="{top}" width="{length}" height="{LINE - 4}" fill="{colour}"/>',
                    f'<text x="{BARS_BEGIN + length + 8}" y="{top + 14}">{shown(rates[name])} MB/s</text>',
                ]
                top += LINE
    if not shapes:
        return None
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{top + 12}" viewBox="0 0 {WIDTH} {top + 12}"',
        '     font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328" role="img">',
        "<title>Median rates of Kagami and its peers</title>",
        '<rect width="100%" height="100%" rx="6" fill="#ffffff"/>', *shapes, "</svg>", "",
    ])

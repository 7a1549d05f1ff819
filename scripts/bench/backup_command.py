"""`kagami backup run` from Apache Kafka to MinIO, without and with a key."""
import os
import subprocess
import time
from pathlib import Path

from restore import RECORD_BYTES, produce
from stage import Kafka, Stage, until
from tiering import BUCKET, SECRET, USER, Minio


def memory_mib(pid: int, field: str) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) / 1024


def back_up(stage: Stage, paris: Kafka, store: Minio, folder: str, idle_s: int,
            key: Path | None) -> dict[str, float | None]:
    kagami, url = stage.build.folder / "kagami", f"s3://{BUCKET}/{folder}"
    environment = os.environ | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.port}", "AWS_ACCESS_KEY_ID": USER,
                                "AWS_SECRET_ACCESS_KEY": SECRET}
    key_flag = ["--key-file", str(key)] if key else []
    words = [str(kagami), "backup", "run", "--from", paris.bootstrap, "--to", url, "--directory", folder, *key_flag]
    began = time.monotonic()
    with (stage.work / f"{folder}.log").open("w+") as log, \
            subprocess.Popen(words, cwd=stage.work, env=environment, stdout=log, stderr=log) as process:
        def is_checked() -> bool:
            if process.poll() is not None:
                raise RuntimeError(f"backup run has ended: {Path(log.name).read_text()[-2000:]}")
            check = [str(kagami), "backup", "check", url, "--max-age", "15m", *key_flag]
            return subprocess.run(check, env=environment, capture_output=True, check=False).returncode == 0
        try:
            until("a checked backup", is_checked, 0.5, 400)
            seconds, peak = time.monotonic() - began, memory_mib(process.pid, "VmHWM")
            time.sleep(idle_s)
            return {"until `backup check` passes, s": seconds, "peak memory, MiB": peak,
                    "memory when idle, MiB": memory_mib(process.pid, "VmRSS")}
        finally:
            process.terminate()


def measure(stage: Stage) -> None:
    store, (records, partitions, idle_s) = Minio(stage), stage.sized((2_000_000, 100, 20), (2000, 4, 1))
    key = stage.work / "backup.key"
    subprocess.run([stage.build.folder / "kagami", "master-key", "new", "--file", key], capture_output=True, check=True)
    with Kafka(stage, stage.build, "paris", 0) as paris:
        paris.create("orders", partitions)
        produce(paris.bootstrap, "orders", records, "compression.type=none")
        for turn in range(stage.runs):
            case = f"{records * RECORD_BYTES // 10**6:,} MB in {partitions} partitions"
            stage.record(case, stage.build.name, back_up(stage, paris, store, f"run-{turn}", idle_s, None))
            stage.record(f"{case}, with a key", stage.build.name,
                         back_up(stage, paris, store, f"encrypted-{turn}", idle_s, key))

"""What else uses the disk while a row is measured."""
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness.node import binary

from .brokers import Broker
from .rows import Row

#: Each step is 10 MB, so the writer keeps to 200 MB/s and deletes a file of 500 MB at a time.
STEP_BYTES, STEP_SECONDS, FILE_STEPS = 10_000_000, 0.05, 50
COLD_RECORDS = 100_000


def _write_and_delete(folder: Path, stop: threading.Event) -> None:
    block = os.urandom(STEP_BYTES)
    while not stop.is_set():
        with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
            began = time.monotonic()
            for step in range(FILE_STEPS):
                if stop.wait(began + step * STEP_SECONDS - time.monotonic()):
                    break
                file.write(block)
            os.fdatasync(file)


def _read_cold(broker: Broker, data: Path, topic: str, stop: threading.Event) -> None:
    """Reads the oldest records from the disk, again and again."""
    while not stop.wait(0.5):
        for path in data.glob(f"{topic}-*/{0:020}.log"):
            with path.open("rb") as segment:
                os.posix_fadvise(segment.fileno(), 0, COLD_RECORDS << 10, os.POSIX_FADV_DONTNEED)
        subprocess.run([binary(), "consumer-perf-test", "--bootstrap-server", broker.bootstrap, "--topic", topic,
                        "--num-records", str(COLD_RECORDS)], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def beside(row: Row, broker: Broker) -> Iterator[None]:
    if not row.neighbor or not broker.data:
        yield
        return
    # Dirty pages cannot be evicted.
    os.sync()
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        if row.neighbor == "writer":
            running = pool.submit(_write_and_delete, broker.data.parent, stop)
        else:
            running = pool.submit(_read_cold, broker, broker.data, row.name, stop)
        try:
            yield
        finally:
            stop.set()
        running.result()

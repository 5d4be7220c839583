"""Commands, waiting and background load for the trials."""

import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")
SEED = int(os.environ.get("INFRAKIT_BENCH_SEED", "1"))
RANDOM = random.Random(SEED)
HOST_SETTINGS = ["kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"]
HOST_SETTINGS += ["vm/overcommit_memory", "vm/panic_on_oom", "net/netfilter/nf_conntrack_max"]


class Failed(Exception):
    pass


def say(text: str) -> None:
    print(f"   {time.strftime('%T')} {text}", file=sys.stderr, flush=True)


def check(condition: object, what: str) -> None:
    if not condition:
        raise Failed(what)


def run(*command: str, text: str = "", timeout: float = 60, codes: Sequence[int] = (0,)) -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=timeout, check=False)
    check(done.returncode in codes, f"{' '.join(command)} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout if done.returncode == 0 else done.stdout + done.stderr


def until(what: str, condition: Callable[[], T | None], timeout: float = 600, interval: float = 1) -> T:
    """Returns the first true result. A condition that fails is tried again."""
    deadline = time.monotonic() + timeout
    next_report = time.monotonic() + 60
    last: object = None
    while time.monotonic() < deadline:
        if time.monotonic() > next_report:
            say(f"still waiting until {what}: {str(last)[:300]}")
            next_report += 60
        try:
            last = result = condition()
            if result:
                return result
        except (Failed, OSError, subprocess.TimeoutExpired) as error:
            last = error
        time.sleep(interval)
    raise Failed(f"timed out waiting until {what}: {last}")


@contextmanager
def repeating(action: Callable[[], object], interval: float) -> Iterator[None]:
    stopped = threading.Event()

    def loop() -> None:
        while not stopped.wait(interval):
            try:
                action()
            except (Failed, subprocess.TimeoutExpired):
                pass

    with ThreadPoolExecutor() as pool:
        background = pool.submit(loop)
        try:
            yield
        finally:
            stopped.set()
    background.result()


@contextmanager
def host_unchanged() -> Iterator[None]:
    paths = [path for path in (Path("/proc/sys", it) for it in HOST_SETTINGS) if path.exists()]
    before = [it.read_text() for it in paths]
    yield
    check([it.read_text() for it in paths] == before, "the machines changed settings of the host's kernel")


def replaced(text: str, old: str, new: str) -> str:
    """Replaces the first occurrence."""
    check(old in text, f"the starter no longer has {old!r}")
    return text.replace(old, new, 1)


class Writer:
    """Remembers which writes were acknowledged, and when. `create` returns the name of a new object, and `stored` all names."""

    def __init__(self, create, stored):
        self.create, self.stored, self.names, self.times = create, stored, [], [time.monotonic()]

    def write(self):
        self.names.append(self.create())
        self.times.append(time.monotonic())

    def check_none_lost(self):
        lost = set(self.names) - set(until("the writes are listed", self.stored, timeout=60))
        check(self.names and not lost, f"acknowledged writes were lost: {lost}")

    @contextmanager
    def running(self, interval=1):
        with repeating(self.write, interval):
            yield self
        until("a last write is acknowledged", lambda: not self.write(), timeout=60)
        self.check_none_lost()

    def __str__(self):
        return f"none of {len(self.names)} writes lost, longest gap {max(b - a for a, b in pairwise(self.times)):.1f} s"

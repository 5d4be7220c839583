"""The operator's two machines."""

import shutil
import subprocess
import threading
from contextlib import contextmanager
from pathlib import Path

from support import check, run, say
from topology import STATE

LAB = str(Path(__file__).parents[1] / "lab")
KEY = "~/.ssh/id_ed25519"
# A refused connection has passed the firewall too.
PROBE = """for it; do
    { error=$(timeout 4 bash -c ": </dev/tcp/$it" 2>&1) || [[ $error = *refused* ]]; } && echo $it &
done; wait"""


class Command(subprocess.Popen):
    """Shows and collects the output while the command runs."""

    def __init__(self, arguments):
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        super().__init__(arguments, text=True, errors="replace", start_new_session=True, **pipes)
        self.lines, self.reader = [], threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        for line in self.stdout:
            self.lines.append(line)
            say(f"  {line.rstrip()}")

    def output(self, timeout=1800, succeeds=True):
        status = self.wait(timeout)
        # A child, such as a master connection of ssh, may keep the pipe open.
        self.reader.join(0.5)
        check((status == 0) == succeeds, f"{' '.join(self.args[1:])} exited with {status}: {''.join(self.lines[-10:])}")
        return "".join(self.lines)


class Laptop:
    def __init__(self, number):
        self.home, self.range, self.prefix = STATE / f"laptop-{number}", f"198.51.100.{number}/32", [LAB, "laptop", str(number)]

    def run(self, *command, **options):
        return run(*self.prefix, *command, **options)

    @contextmanager
    def running(self, *command):
        say(f"$ {' '.join(command)}")
        process = Command([*self.prefix, *command])
        try:
            yield process
        finally:
            process.terminate()
            process.wait(30)

    def show(self, *command, **options):
        with self.running(*command) as process:
            return process.output(**options)

    def reachable(self, addresses, ports):
        found = self.run("bash", "-c", PROBE, "probe", *(f"{address}/{port}" for address in addresses for port in ports))
        return {(address, int(port)) for address, port in (it.split("/") for it in found.split())}

    def wipe(self):
        """Only the SSH key and the clusters' files stay."""
        for it in [*self.home.iterdir(), *(self.home / ".ssh").iterdir()]:
            if it.name != ".ssh" and it.stem != "id_ed25519" and it.suffix != ".yaml":
                shutil.rmtree(it) if it.is_dir() else it.unlink()


LAPTOP, OTHER_LAPTOP = Laptop(1), Laptop(2)

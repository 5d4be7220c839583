"""Reads the examples on the providers' pages. Each example is run by `test_pages.py`, or is listed in `EXEMPT`."""

import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path

PAGES = Path(__file__).parents[2] / "docs/plugins"
BLOCK = re.compile(r"^( *)(```+|~~~+)[^\n]*\n(.*?)^ *\2", re.MULTILINE | re.DOTALL)
SPAN = re.compile(r"`([^`]+)`")
# Inline code is an example if it has an `infrakit` command, or flags with values.
INLINE_EXAMPLE = re.compile(r"(^|[ /])infrakit |^--(set|flavor|provider) ")
# The configuration files that the pages print, by their first characters.
FILES = {"clouds:": "clouds.yaml", "- name:": "machines.yaml"}

# The examples that are not run, by page and text, each with the reason.
EXEMPT = {
    ("azure", "az login"): "The vendor's CLI. A service principal replaces the login.",
    ("google", "gcloud auth application-default login"): "The vendor's CLI. The test writes the credentials file.",
    ("aws", "sudo ./infrakit bootstrap prod.yaml"): "Installs services on a machine. The suite machines bootstraps this starter.",
    ("aws", "--set interruption-queue=QUEUE"): "The fake has no SQS. The suite aws tests the option against moto.",
    ("providers", "--set namespace=KEY=VALUE"): "Shows the syntax. The page's first example sets the option.",
    ("providers", "infrakit instance provision"): "Names a command, without the arguments that it requires.",
    ("providers", "cargo build --release --package infrakit-cli --no-default-features --features hetzner"): "Compiles for minutes.",
}

# The whole command for each part of a command that a sentence prints.
COMPLETED = {
    "infrakit plan": "{} web.yaml",
    "infrakit apply": "{} --wait web.yaml",
    "infrakit why": "{} web",
    "--flavor kubernetes": "infrakit init kubernetes.yaml --provider aws {}",
    "--set types=ec2-instance,ec2-volume": "infrakit plugin start aws vanilla {}",
    "--set store=google --set project=PROJECT": "infrakit plugin start image {} --set container=my-images --set image-dir=images",
}


def examples(markdown):
    """Yields each YAML block, each line of the other blocks, and each inline example, in the order of the page."""

    def inline(text):
        assert "```" not in text and "~~~" not in text, "a code block is not closed"
        assert not re.search(r"\n\n(    |\t)", text), "put the indented code block between ``` lines"
        return filter(INLINE_EXAMPLE.search, (" ".join(it.split()) for it in SPAN.findall(text)))

    end = 0
    for block in BLOCK.finditer(markdown):
        yield from inline(markdown[end : block.start()])
        text, end = re.sub(f"(?m)^{block[1]}", "", block[3]), block.end()
        if re.match(r"[- ]*\w+:\s", text):
            yield text
        else:
            yield from (it.strip() for it in text.replace("\\\n", "").splitlines() if shlex.split(it, comments=True))
    yield from inline(markdown[end:])


@dataclass
class Section:
    """The examples that follow one `infrakit plugin start`. `start` is None for the command that the starter prints."""

    start: list | None = None
    # The words of a command, or the text of a spec.
    steps: list = field(default_factory=list)


class Page:
    """Sorts a page's examples by the test that runs them."""

    def __init__(self, name, markdown=None):
        self.name, self.examples = name, list(examples(markdown or (PAGES / f"{name}.md").read_text()))
        self.files, self.setup, self.dev, self.conformance, self.unknown = {}, [], [], [], []
        self.sections = [Section()]
        for text in self.examples:
            if (name, text) not in EXEMPT:
                (self.add_document if "\n" in text else self.add_command)(text)

    def add_document(self, text):
        file = next((name for start, name in FILES.items() if text.startswith(start)), None)
        if file and file not in self.files:
            self.files[file] = text
        elif re.match(r"kind:|  (Allocation|Instance|Flavor|Updating|Healing):", text):
            self.sections[-1].steps.append(text)
        else:
            self.unknown.append(text)

    def add_command(self, text):
        section = self.sections[-1]
        match words := shlex.split(COMPLETED.get(text, "{}").format(text), comments=True):
            case ["export", *_] | ["infrakit", "init", "web.yaml", *_]:
                self.setup.append(words)
            case ["infrakit", "dev", "web.yaml", *_]:
                self.dev.append(words)
            case ["infrakit", "plugin", "start", _, *_]:
                # After a variant of the command, the page continues with the original.
                is_variant = text in COMPLETED and section.start is not None
                self.sections.insert(-1 if is_variant else len(self.sections), Section(words))
            case ["infrakit", "plugin", "test", _, *_]:
                self.conformance.append(Section(section.start, [words]))
            case ["infrakit", "doctor" | "plan" | "apply" | "why" | "init" | "validate" | "explain", *_]:
                if words not in section.steps:
                    section.steps.append(words)
            case _:
                self.unknown.append(text)

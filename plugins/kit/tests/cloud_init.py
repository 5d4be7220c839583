"""Prints, as JSON, what cloud-init makes of the user-data or meta-data on the standard input.

It uses cloud-init's parser and part handlers in a temporary directory, and runs no script and no module.
"""

import json
import sys
import tempfile
from pathlib import Path

from cloudinit import handlers, helpers, settings, user_data, util
from cloudinit.handlers.cloud_config import CloudConfigPartHandler
from cloudinit.handlers.jinja_template import JinjaTemplatePartHandler
from cloudinit.handlers.shell_script import ShellScriptPartHandler


def read_user_data(text, directory):
    paths = helpers.Paths({"cloud_dir": directory, "run_dir": directory})
    paths.get_ipath = lambda name=None: f"{directory}/{name}"
    for name in ("instance-data.json", "instance-data-sensitive.json"):
        Path(directory, name).write_text("{}")
    config, scripts = CloudConfigPartHandler(paths), ShellScriptPartHandler(paths)
    every = [config, scripts, JinjaTemplatePartHandler(paths, sub_handlers=[config, scripts])]
    registry = helpers.ContentHandlers()
    for handler in every:
        registry.register(handler)
        handlers.call_begin(handler, None, settings.PER_INSTANCE)
    context = {"handlers": registry, "data": None, "frequency": settings.PER_INSTANCE, "excluded": []}
    handlers.walk(user_data.UserDataProcessor(paths).process(text), handlers.walker_callback, data=context)
    return {
        "config": config.cloud_buf,
        "scripts": [path.read_text() for path in sorted(Path(scripts.script_dir).glob("*"))],
    }


if sys.argv[1] == "meta-data":
    json.dump(util.load_yaml(sys.stdin.buffer.read()), sys.stdout)
else:
    with tempfile.TemporaryDirectory() as temporary:
        json.dump(read_user_data(sys.stdin.buffer.read(), temporary), sys.stdout)

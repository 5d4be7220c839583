"""EC2 (moto), whose instances are lab machines, and the mirror."""

import base64
import logging
import os
import subprocess
import time
from pathlib import Path

from clusters import ADDRESSES
from mirror import STATE, start_mirror

os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"
from moto.core.responses import ActionResult
from moto.ec2 import ec2_backends
from moto.ec2.models.instances import Instance
from moto.ec2.models.subnets import Subnet
from moto.ec2.responses import EC2Response
from moto.server import ThreadedMotoServer

ec2 = ec2_backends["123456789012"]["us-east-1"]
states = {}


def terminate(self, original=Instance.terminate):
    ec2.get_subnet(self.subnet_id)._subnet_ips.pop(self.private_ip, None)  # moto never frees an address
    return original(self)


def assign_address(self, instance, original=Subnet.get_available_subnet_ip):
    """Skips the control plane's fixed addresses, like the subnet CIDR reservations that moto lacks."""
    while (address := original(self, instance)) in ADDRESSES:
        del self._subnet_ips[address]
    return address


def get_console_output(self):
    instance = self._get_param("InstanceId")
    log = STATE / instance / "upper/var/log/cloud-init-output.log"
    output = log.read_bytes()[-65536:] if log.exists() else b""
    return ActionResult({"InstanceId": instance, "Output": base64.b64encode(output).decode()})


EC2Response.get_console_output = get_console_output
Subnet.get_available_subnet_ip = assign_address
Instance.terminate = terminate
Instance.start = lambda self, original=Instance.start: self._state if self.state == "terminated" else original(self)  # moto would revive it
Instance.reboot = lambda self: states.pop(self.id, None)

start_mirror("10.0.0.1")
logging.getLogger("werkzeug").setLevel(logging.ERROR)
ThreadedMotoServer("0.0.0.0", 21000, verbose=False).start()

while not time.sleep(0.2):
    for it in [it for reservation in list(ec2.reservations.values()) for it in reservation.instances]:
        verb = {"running": "start", "stopped": "stop", "terminated": "remove"}.get(it.state)
        if verb and states.get(it.id) != verb:
            states[it.id] = verb
            data = base64.b64decode(str(it.user_data or ""))
            print(time.strftime("%T"), verb, it.id, it.private_ip, len(data), "bytes of user data", flush=True)
            subprocess.run([Path(__file__).with_name("machine"), verb, it.id, it.private_ip or ""], input=data, check=False)

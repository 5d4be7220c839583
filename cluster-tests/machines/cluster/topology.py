"""What an account has declared, in terms that are the same for every provider."""

import os
from dataclasses import dataclass, field
from pathlib import Path

STATE = Path(os.environ["LAB"], os.environ["CLOUD"])
# The router, the resolver, the mirror and the provider's API. Every name resolves to this address.
INTERNET = "192.0.2.10"
# Where the trials inspect the account. Neither a laptop nor a machine can reach it.
CONTROL = ("127.0.0.1", 21001)
# While this file exists, the cloud controller does nothing.
BROKEN_CONTROLLER = STATE / "controller-is-broken"
CLUSTER_TAG, GROUP_TAG = "infrakit.part-of", "infrakit.group"
# Droplets of this size, and EC2 instances of this type, are simulated.
SIMULATED_SIZE, SIMULATED_TYPE = "s-1vcpu-1gb", "t3.small"


def public_address(number):
    return f"198.18.{number // 250}.{number % 250 + 1}"


def metadata_files(instance, address, zone):
    """What cloud-init would read from the provider's metadata service."""
    text = f"instance-id: '{instance}'\nlocal-hostname: ip-{address.replace('.', '-')}\navailability-zone: {zone}\n"
    return {"var/lib/cloud/seed/nocloud/meta-data": text}


@dataclass(frozen=True)
class Rule:
    """Allows inbound connections. Without a protocol or ports, it allows all."""

    source: str = "0.0.0.0/0"
    protocol: str | None = None
    ports: str | None = None


@dataclass
class Server:
    id: str
    private: str
    # Without it, the machine has no access to the internet.
    public: str | None
    # The range behind the second interface. Without it, there is one interface, and the router translates the public address.
    network: str | None
    tags: dict
    user_data: str = ""
    is_running: bool = True
    restarts: int = 0
    private_rules: list = field(default_factory=lambda: [Rule("10.0.0.0/8")])
    public_rules: list = field(default_factory=lambda: [Rule()])
    # What its disk has besides the image, by relative path.
    files: dict = field(default_factory=dict)


@dataclass
class Listener:
    """One port of a load balancer, which connects from `source` to its backends."""

    address: str
    port: int
    source: str
    backends: list
    rules: list = field(default_factory=lambda: [Rule()])

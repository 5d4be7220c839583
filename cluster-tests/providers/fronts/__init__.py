"""One front for each provider."""

from .azure import Azure
from .digitalocean import DigitalOcean
from .google import Google
from .hetzner import Hetzner

FRONTS = [Google, DigitalOcean, Hetzner, Azure]

"""One front for each provider."""

from .digitalocean import DigitalOcean
from .google import Google

FRONTS = [Google, DigitalOcean]

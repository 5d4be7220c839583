"""One front for each provider."""

from .google import Google

FRONTS = [Google]

"""The promises. Importing a file adds its promises to the table."""

from ..promise import TABLE
from . import agent_guards, limits, revocation, routing, server_guards, staff, streams

__all__ = ["TABLE", "agent_guards", "limits", "revocation", "routing", "server_guards", "staff", "streams"]

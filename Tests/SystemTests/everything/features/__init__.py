"""The features that every run has, in the order in which they start."""

from .admin_host import AdminHost
from .agent_guards import AgentGuards
from .api import StoredTenant
from .certificates import Certificates
from .claims import Claims
from .events import Events
from .fleet import Devices
from .login import ForwardAuth, Login
from .ports import Ports
from .protocols import Protocols
from .records import Records
from .routes import Routes
from .rules import Rules
from .secret_link import SecretLink
from .tenants import Tenants
from .tokens import Tokens
from .udp import UDP
from .usage import Usage

FEATURES = [
    Certificates,
    Tenants,
    Protocols,
    Routes,
    Tokens,
    Usage,
    Rules,
    Login,
    ForwardAuth,
    AgentGuards,
    Ports,
    Claims,
    Devices,
    Records,
    StoredTenant,
    UDP,
    SecretLink,
    Events,
    AdminHost,
]

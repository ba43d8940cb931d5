"""What a visitor can bring. A cell of the table combines these with `|`, `&` and `~`."""


class Needs:
    """A condition on a visitor, who is a set of traits."""

    def __init__(self, admits, traits=()):
        self.admits = admits
        self.traits = tuple(traits)

    def __or__(self, other):
        return Needs(lambda visitor: self.admits(visitor) or other.admits(visitor), self.traits + other.traits)

    def __and__(self, other):
        return Needs(lambda visitor: self.admits(visitor) and other.admits(visitor), self.traits + other.traits)

    def __invert__(self):
        return Needs(lambda visitor: not self.admits(visitor), self.traits)


class Trait(Needs):
    def __init__(self, name):
        super().__init__(lambda visitor: self in visitor, [self])
        self.name = name


class Address(Trait):
    def __init__(self, name, source):
        super().__init__(name)
        self.source = source


class Session(Trait):
    def __init__(self, email, groups=()):
        super().__init__(f"the session of {email}")
        self.email = email
        self.groups = list(groups)


class Token(Trait):
    def __init__(self, name, header="Authorization"):
        super().__init__(name)
        self.header = header


def one_of(kind, visitor):
    return next((trait for trait in visitor if isinstance(trait, kind)), None)


def describe(visitor):
    return " and ".join(sorted(trait.name for trait in visitor)) or "nothing"


def source_of(visitor):
    return (one_of(Address, visitor) or STREET).source


ANYONE = Needs(lambda visitor: True)
NOBODY = ~ANYONE
STRANGER = frozenset()

STREET = Address("a stranger's address", "127.0.1.1")
OFFICE = Address("the office's address", "127.0.1.2")
BANNED = Address("a banned address", "127.0.1.3")

# Dana is a user who may reach every endpoint. Eve is a user who may reach none.
DANA = Session("dana@example.com", groups=["staff"])
EVE = Session("eve@example.org")

OPERATORS_TOKEN = Token("the operator's token")
TENANTS_TOKEN = Token("the tenant's token")
NEIGHBOURS_TOKEN = Token("another tenant's token")
DANAS_INVITE = Token("Dana's invite")
DANAS_INVITE_APART = Token("Dana's invite in x-piko-authorization", header="x-piko-authorization")
EVES_INVITE = Token("Eve's invite")
SUSPENDED_INVITE = Token("a suspended user's invite")
INVITES = (DANAS_INVITE, DANAS_INVITE_APART, EVES_INVITE, SUSPENDED_INVITE)
ALL_TOKENS = (OPERATORS_TOKEN, TENANTS_TOKEN, NEIGHBOURS_TOKEN, *INVITES)

ACCESS_TOKEN = Trait("an issuer's access token")
APPROVAL = Trait("what forward auth approves")
PASSWORD = Trait("the password")
LINK = Trait("the secret link")
SIGNATURE = Trait("a webhook's signature")
CERTIFICATE = Trait("a client certificate")
PUBLIC_PATH = Trait("a public path")
PREFLIGHT = Trait("a CORS preflight")
LARGE_BODY = Trait("a large body")

"""Share and reach services through a Piko server.

    with piko.share(3000) as share:
        print(share.url)

    with piko.connect("ada-db") as connection:
        connection.sendall(b"hello")
"""

from ._base import VERSION, Error, Refused
from ._connect import connect
from ._library import Share, share
from ._server import Server

__all__ = ["Error", "Refused", "Server", "Share", "connect", "share"]
__version__ = VERSION

"""What a visitor does at a site, with httpx or niquests. Each case returns a few words that say how it ended.

Each program in the folder Sites serves these paths:

  POST /count          answers with the size of the body; with ?busy=1 it waits a second before it reads
  POST /export         streams four rows; with ?fail=1 it fails after two
  POST /store?job=ID   answers 202, then reads the body, and reports its size
  POST /work?job=ID    answers 202, then works for half a second, and reports "finished" or "cancelled"
  /app/                a start page; /app/account needs the cookie of the form at /app/login

A report is a line on the site's stderr, because a request for it could disturb the job.
"""

import contextlib
import ssl
import time
import uuid

import httpx
import niquests
from programs import SLOW, certificate_folder

TIMEOUT = 20 * SLOW
AUTHORITY = f"{certificate_folder().name}/cert"
CLIENT_ERRORS = (httpx.HTTPError, niquests.RequestException)
PIECE = bytes(250_000)


class Body:
    """A body with a length, sent in pieces. httpx would copy the rest of a single large piece for each frame."""

    def __init__(self, size, pause=0):
        self.size, self.pause = size, pause

    def __len__(self):
        return self.size

    def __iter__(self):
        for _ in range(self.size // len(PIECE)):
            yield PIECE
            time.sleep(self.pause)


class Httpx(contextlib.AbstractContextManager):
    """A visitor that keeps its connection and its cookies. `site` is the program that reports the jobs."""

    def __init__(self, url, headers, site, http2=True):
        self.url, self.site = url, site
        authority = ssl.create_default_context(cafile=AUTHORITY)
        self.session = httpx.Client(http2=http2, verify=authority, headers=headers, timeout=TIMEOUT, follow_redirects=True, trust_env=False)

    def __exit__(self, *_):
        self.session.close()

    def get(self, target):
        return self.session.get(self.url + target)

    def post(self, target, form):
        return self.session.post(self.url + target, data=form)

    def upload(self, target, body):
        return self.session.post(self.url + target, content=body, headers={"Content-Length": str(len(body))})

    def uses_http2(self):
        return self.get("/").http_version == "HTTP/2"


class Niquests(Httpx):
    def __init__(self, url, headers, site):
        self.url, self.site = url, site
        self.session = niquests.Session(headers=headers, timeout=TIMEOUT, disable_http3=True)
        self.session.verify = AUTHORITY
        self.session.trust_env = False

    def upload(self, target, body):
        return self.session.post(self.url + target, data=body)

    def uses_http2(self):
        return self.get("/").http_version == 20


def report_of(visitor, job):
    try:
        return visitor.site.wait_log(job, 10)["result"]
    except AssertionError:
        return "never reported"


def export(visitor):
    """A streamed answer that fails halfway must not look complete."""
    whole = visitor.post("/export", {"rows": "all"})
    if whole.text != "row\n" * 4:
        return f"a whole export got {whole.status_code} with {len(whole.text)} bytes"
    try:
        half = visitor.post("/export?fail=1", {"rows": "all"})
    except CLIENT_ERRORS:
        return "broke off"
    return f"complete {half.status_code}"


def early_answer(visitor):
    """The site answers 202 while the upload is still on its way."""
    job, body = uuid.uuid4().hex, Body(1_000_000, pause=0.05)
    answer = visitor.upload(f"/store?job={job}", body)
    is_stored = report_of(visitor, job) == str(len(body))
    return f"{answer.status_code}, {'stored' if is_stored else 'lost'}"


def work(visitor):
    """Go and Sanic cancel a handler when its connection ends."""
    job = uuid.uuid4().hex
    answer = visitor.post(f"/work?job={job}", {"task": "mail"})
    return f"{answer.status_code}, {report_of(visitor, job)}"


def uploads(visitor):
    """On one connection: an upload fills the first flow-control window, the next makes it grow, and the last fills it again."""
    for turn, target, size in ("first", "/count?busy=1", 3_000_000), ("second", "/count", 3_000_000), ("third", "/count?busy=1", 6_000_000):
        answer = visitor.upload(target, Body(size))
        if answer.text != str(size):
            return f"the {turn} upload got {answer.status_code}"
    return "arrived"


def login(visitor):
    """The visitor's URL stands for the site's /app. Every redirect must stay below it, and the cookie must return."""
    steps = (
        (lambda: visitor.get("/"), "/", "start"),
        (lambda: visitor.get("/account"), "/login", "form"),
        (lambda: visitor.post("/login", {"user": "ada"}), "/account", "account of ada"),
    )
    for step, path, text in steps:
        answer = step()
        if (str(answer.url), answer.text) != (visitor.url + path, text):
            return f"{answer.status_code} at {httpx.URL(str(answer.url)).path}"
    return "logged in"
